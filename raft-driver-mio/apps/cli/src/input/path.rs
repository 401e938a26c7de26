//! Paths in options, in which `~` and `$NAME` are expanded.

use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use raft_driver_mio::input::path::{self, variable};

/// A value parser that expands the path while the options are parsed.
pub(crate) fn parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| path::expand(&path))
}

/// Expands the path that was given for `option`.
pub(crate) fn expand(option: &str, path: &Path) -> Result<PathBuf, String> {
    path::expand(path).map_err(|error| format!("{option}: {}: {error}", path.display()))
}

/// A value parser with the stricter rules of a data directory.
pub(crate) fn data_parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| path::data_directory(&path))
}

pub(crate) fn state_dir(path: &Path) -> Result<PathBuf, String> {
    path::data_directory(path).map_err(|error| format!("state-dir: {error}"))
}

/// Whether the path starts with a variable that systemd sets for services, and that is not set in
/// this process.
pub(crate) fn requires_systemd(path: &Path) -> bool {
    ["CREDENTIALS", "STATE", "LOGS", "RUNTIME", "CONFIGURATION"]
        .iter()
        .any(|kind| {
            let name = format!("{kind}_DIRECTORY");
            (path.starts_with(format!("${name}")) || path.starts_with(format!("${{{name}}}")))
                && variable(&name).is_err()
        })
}
