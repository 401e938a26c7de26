//! Paths as people type them, and files as editors save them.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use serde::de::DeserializeOwned;

/// The parser of every option that names a file.
pub(crate) fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(|path| expanded(&path))
}

/// Expands `~` and `$NAME`, which a shell leaves in `--html=~/out.html` and in quotes. The longest beginning of the
/// path that exists is taken literally, and so is a name that is no variable.
fn expanded(path: &Path) -> PathBuf {
    let existing = path
        .ancestors()
        .find(|start| start.symlink_metadata().is_ok());
    let literal = existing.unwrap_or(Path::new(""));
    let rest = path.strip_prefix(literal).ok().and_then(Path::to_str);
    let Some((whole, rest)) = path.to_str().zip(rest) else {
        return path.to_owned();
    };
    let (start, rest) = whole.split_at(whole.rfind(rest).unwrap_or(0));
    let variable = |name: &str| std::env::var(name).ok();
    let home = || variable("HOME").filter(|_| start.is_empty());
    let rest = shellexpand::full_with_context_no_errors(rest, home, variable);
    format!("{start}{rest}").into()
}

/// The path as one argument of a printed command.
pub(crate) fn quoted(path: &Path) -> String {
    let mut text = path.display().to_string();
    if text.starts_with('-') {
        text.insert_str(0, "./");
    }
    // Only a zero byte cannot be quoted, and no argument has one.
    shlex::try_quote(&text).map_or_else(|_| text.clone(), String::from)
}

pub(crate) fn in_file(file: &Path, error: &dyn Display) -> String {
    format!("{}: {error}", file.display())
}

/// The text of a file, without its byte order mark.
pub(crate) fn read_text(file: &Path) -> Result<String, String> {
    let bytes = std::fs::read(file).map_err(|error| in_file(file, &error))?;
    let text = str::from_utf8(&bytes)
        .map_err(|_| in_file(file, &"this is no text in UTF-8: save it in that encoding"))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

pub(crate) fn read_json<T: DeserializeOwned>(file: &Path) -> Result<T, String> {
    serde_json::from_str(&read_text(file)?).map_err(|error| {
        let remedy = "name a file that this release of raft-sim wrote";
        in_file(file, &format!("{error}: {remedy}"))
    })
}
