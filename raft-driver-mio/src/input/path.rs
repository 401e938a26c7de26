//! Expands `~` and `$NAME` in paths, because no shell does so in a configuration file or in
//! `--state-dir=~/raft`.

use std::env::{self, VarError};
use std::path::{Path, PathBuf};

use shellexpand::LookupError;

/// Expands a path. An unset variable is an error.
pub fn expand(path: &Path) -> Result<PathBuf, String> {
    let Some(text) = path.to_str() else {
        return Ok(path.to_owned());
    };
    // An environment file with CRLF line endings leaves a CR in each variable.
    let text = text.trim_end_matches('\r');
    let expanded = shellexpand::full_with_context(text, || variable("HOME").ok()?, variable);
    Ok(expanded.map_err(unset)?.as_ref().into())
}

/// Expands the path of a data directory. A wrong path there would open an empty directory instead
/// of failing, so a name that exists is taken literally, and a doubtful one that does not exist is
/// refused.
pub fn data_directory(path: &Path) -> Result<PathBuf, String> {
    let Some(text) = path.to_str() else {
        return Ok(path.to_owned());
    };
    let exists = |path: &str| Path::new(path).symlink_metadata().is_ok();
    let mut dir = String::new();
    for name in text.split_inclusive('/') {
        dir += &match name {
            _ if exists(&format!("{dir}{name}")) => name.into(),
            "~" | "~/" if dir.is_empty() => substitute(&name.replace('~', "$HOME"))?,
            _ if dir.is_empty() && name.starts_with('~')
                || name.contains("$$")
                || name.contains("${") && name.contains(":-") =>
            {
                return Err(format!(
                    "{name:?} cannot be expanded: use the full path, or create it if that is its name"
                ));
            }
            _ if name.replace('\t', " ").contains(" #") => {
                return Err(format!(
                    "a comment would become part of the name: remove it from {text:?}, or create that path"
                ));
            }
            _ => substitute(name)?,
        };
    }
    // Docker's `--env-file` keeps quotes and spaces, and a file with CRLF line endings leaves a CR
    // in each variable.
    let is_stray = |c: char| c == '"' || c == '\'' || c.is_whitespace();
    if (dir.trim_matches(is_stray) != dir || dir.contains('\r')) && !exists(&dir) {
        return Err(format!(
            "the path has quotes or white space that would become part of its name: remove them from {dir:?}"
        ));
    }
    Ok(dir.into())
}

fn substitute(text: &str) -> Result<String, String> {
    let expanded = shellexpand::env_with_context(text, variable);
    expanded.map(String::from).map_err(unset)
}

/// Treats an empty variable as unset, so that `$NAME/raft` does not become `/raft`.
pub fn variable(name: &str) -> Result<Option<String>, VarError> {
    match env::var(name)? {
        value if value.is_empty() => Err(VarError::NotPresent),
        value => Ok(Some(value)),
    }
}

fn unset(LookupError { var_name, cause }: LookupError<VarError>) -> String {
    let problem = match (cause, &*var_name) {
        (VarError::NotUnicode(_), _) => "is not UTF-8: change it",
        (_, "CREDENTIALS_DIRECTORY") => "is not set: let systemd set it with LoadCredential=",
        _ => "is not set, or is empty: set it",
    };
    format!("the variable {var_name} {problem}, or use the full path")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_data_directory_is_refused_for_its_name() {
        for text in ["\"/none\"", "'none'", " /none", "/none\r", "/none\r/a"] {
            let error = data_directory(text.as_ref()).expect_err(text);
            assert!(error.contains("quotes or white space"), "{error}");
            assert_eq!(expand(text.as_ref()), Ok(text.trim_end().into()));
        }
        for text in ["/none # the volume", "none\t#see /a"] {
            let error = data_directory(text.as_ref()).expect_err(text);
            assert!(error.contains("a comment"), "{error}");
            assert_eq!(expand(text.as_ref()), Ok(text.into()));
        }
        for text in [
            "~none/raft",
            "/none/a$$b",
            "$NONE/raft",
            "raft-$NONE",
            "${NONE:-}/raft",
            "${PATH:-/var/raft}",
        ] {
            let error = data_directory(text.as_ref()).expect_err(text);
            assert!(error.contains("use the full path"), "{error}");
        }
        for text in ["/none/it's no#1", "/none/~/a", "./é//x/"] {
            assert_eq!(data_directory(text.as_ref()), Ok(text.into()));
        }
    }

    #[test]
    #[cfg(unix)]
    fn an_existing_name_is_literal_in_a_data_directory() {
        let root = tempfile::tempdir().unwrap();
        for name in ["a\"", "b ", "c\r", "d$$", "e #1", "$NONE", "$PATH"] {
            let dir = root.path().join(name);
            assert_ne!(data_directory(&dir).as_ref(), Ok(&dir));
            std::fs::create_dir(&dir).unwrap();
            assert_eq!(data_directory(&dir).as_ref(), Ok(&dir));
        }
        let mixed = data_directory(&root.path().join("$NONE/a${PATH}")).unwrap();
        let value = env::var("PATH").unwrap();
        assert_eq!(mixed, root.path().join(format!("$NONE/a{value}")));
    }
}
