//! File handling for the command line: expands `~` and variables in paths, and accepts text files
//! with a byte order mark.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use serde::de::DeserializeOwned;

/// The parser of every option that names a file.
pub(crate) fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(|path| expanded(&path))
}

/// Expands `~` and `$NAME`, which a shell leaves unexpanded in `--html=~/out.html` and inside
/// quotes. A `$NAME` that is not set stays.
fn expanded(path: &Path) -> PathBuf {
    let Some(text) = path.to_str() else {
        return path.to_owned();
    };
    let variable = |name: &str| std::env::var(name).ok();
    let text = shellexpand::full_with_context_no_errors(text, || variable("HOME"), variable);
    text.as_ref().into()
}

/// Quotes a path so that a printed command can be pasted into a shell, and is not expanded again.
pub(crate) fn quoted(path: &Path) -> String {
    let mut text = path.display().to_string().replace('$', "$$");
    if text.starts_with(['-', '~']) {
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
    let problem =
        "the file is not valid UTF-8: if it is text in another encoding, save a copy as UTF-8";
    let text = str::from_utf8(&bytes).map_err(|_| in_file(file, &problem))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

pub(crate) fn read_json<T: DeserializeOwned>(file: &Path) -> Result<T, String> {
    serde_json::from_str(&read_text(file)?).map_err(|error| {
        let remedy = "use a file written by this version of raft-sim";
        in_file(file, &format!("{error}: {remedy}"))
    })
}
