//! Expands `~` and `$NAME` in paths, because no shell does so in a configuration file or in `--state-dir=~/raft`. For the same
//! reason, a path may still have its quotes or a comment, with which a node would store its data in an unintended directory.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub fn expand(path: &Path) -> Result<PathBuf, String> {
    expand_with(path, &variable).and_then(refuse_stray_text)
}

/// Accepts whatever exists, because it may hold a node's state.
fn refuse_stray_text(path: PathBuf) -> Result<PathBuf, String> {
    let is_hidden = |error: std::io::Error| error.kind() == ErrorKind::PermissionDenied;
    let exists = |it: &&Path| it.symlink_metadata().map_or_else(is_hidden, |_| true);
    let existing = path.ancestors().find(exists).unwrap_or(Path::new(""));
    let text = path.to_string_lossy();
    let new = &text[existing.to_string_lossy().len()..];
    let is_at_an_end = |test: fn(char) -> bool| text.starts_with(test) || text.ends_with(test);
    let problem = match new {
        "" => return Ok(path),
        _ if [" #", "\t#", "# "].iter().any(|it| new.contains(it)) => "ends in a comment",
        _ if is_at_an_end(|it| it == '"' || it == '\'') => "begins or ends with a quote",
        _ if is_at_an_end(char::is_whitespace) => "begins or ends with white space",
        _ => return Ok(path),
    };
    Err(format!(
        "the path {problem}, which would become part of its name: remove that from `{text}`"
    ))
}

/// Treats an empty variable as unset, so that `$NAME/raft` does not become `/raft`.
pub fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

fn expand_with(path: &Path, variable: Variables) -> Result<PathBuf, String> {
    let Some(text) = path.to_str() else {
        return Ok(path.to_owned());
    };
    let mut expanded = OsString::new();
    for (index, part) in text.split('/').enumerate() {
        if index > 0 {
            expanded.push("/");
        }
        let mut literal = expanded.clone();
        literal.push(part);
        // Prefer an existing file or directory with this literal name, because it may hold a node's state.
        let found = Path::new(&literal).symlink_metadata();
        let is_hidden =
            |error: std::io::Error| index > 0 && error.kind() == ErrorKind::PermissionDenied;
        if found.map_or_else(is_hidden, |_| true) {
            expanded = literal;
            continue;
        }
        match part.trim_end_matches('\r') {
            "~" if index == 0 => expanded.push(variable("HOME").ok_or_else(|| unset("HOME"))?),
            part if index == 0 && part.starts_with('~') && text.contains('/') => {
                return Err(format!(
                    "`{part}` cannot be expanded: use the full path of that home directory"
                ));
            }
            part => expanded.push(substitute(part, variable)?),
        }
    }
    Ok(expanded.into())
}

/// Replaces the variables in one path component.
fn substitute(part: &str, variable: Variables) -> Result<OsString, String> {
    let mut pieces = part.split('$');
    let mut result = OsString::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let braced = piece
            .strip_prefix('{')
            .and_then(|rest| rest.split_once('}'));
        let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let (name, rest) = braced.unwrap_or(piece.split_at(end.unwrap_or(piece.len())));
        let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
        match is_name.then(|| variable(name)) {
            Some(Some(value)) => result.extend([value, rest.into()]),
            Some(None) if braced.is_some() || result.is_empty() => return Err(unset(name)),
            // In `cost$5` or `a$b`, the dollar sign is literal.
            _ => result.push(format!("${piece}")),
        }
    }
    Ok(result)
}

fn unset(name: &str) -> String {
    let remedy = match name {
        "CREDENTIALS_DIRECTORY" => "let systemd set it with LoadCredential=",
        _ => "set it",
    };
    format!("{name} is not set: {remedy}, or use the full path")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(text: &str) -> Result<OsString, String> {
        let variable = |name: &str| match name {
            "HOME" => Some("/home/a b".into()),
            "ID" => Some("7".into()),
            "ODD" => Some("$ID".into()),
            _ => None,
        };
        expand_with(Path::new(text), &variable).map(PathBuf::into_os_string)
    }

    #[test]
    fn the_home_directory_and_variables_are_expanded_once() {
        for (text, path) in [
            ("~", "/home/a b"),
            ("~/raft\r", "/home/a b/raft"),
            ("$HOME/raft-$ID.d/", "/home/a b/raft-7.d/"),
            ("/none/${ID}th", "/none/7th"),
            ("$ODD", "$ID"),
        ] {
            assert_eq!(expanded(text), Ok(path.into()));
        }
    }

    #[test]
    fn other_text_stays_text() {
        for text in [
            "a/~/b", "~old", "old~", "cost$5", "a$b", "a$$", "${", "./é//x",
        ] {
            assert_eq!(expanded(text), Ok(text.into()));
        }
    }

    #[test]
    fn quotes_white_space_and_comments_are_refused() {
        for (text, problem) in [
            ("\"/none\"", "quote"),
            ("'none'\r", "quote"),
            ("\"/none\"/raft", "quote"),
            ("/none\"", "quote"),
            (" /none", "white space"),
            ("/none\t", "white space"),
            ("/none \r", "white space"),
            ("/none # the volume", "comment"),
            ("/none\t#was /old", "comment"),
            ("\"/none\" # the volume", "comment"),
        ] {
            let error = expand(text.as_ref()).expect_err(text);
            assert!(error.contains(problem), "{error}");
        }
        for text in ["/none/it's here", "/none/a#1", "/none/\"a\"/b", "none\r"] {
            assert_eq!(expand(text.as_ref()), Ok(text.trim_end().into()));
        }
    }

    #[test]
    #[cfg(unix)]
    fn an_existing_path_may_have_any_name() {
        let root = tempfile::tempdir().unwrap();
        for (existing, rest) in [("a\"", ""), ("b ", "\r"), ("c # d", ""), ("e #2", "/new")] {
            let dir = root.path().join(existing);
            let text = format!("{}{rest}", dir.display());
            expand(text.as_ref()).unwrap_err();
            std::fs::create_dir(dir).unwrap();
            assert_eq!(
                expand(text.as_ref()),
                Ok(text.trim_end_matches('\r').into())
            );
        }
    }

    #[test]
    fn an_unknown_variable_or_user_is_refused() {
        for text in ["$NONE/raft", "/none/$NONE", "raft-${NONE}", "~NONE/raft"] {
            assert!(expanded(text).expect_err(text).contains("NONE"));
        }
    }
}
