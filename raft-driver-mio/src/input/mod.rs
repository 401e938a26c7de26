//! The [`Values`] and parsers of [`Settings::from_env`](crate::Settings::from_env), for an
//! application that also reads a command line or a file. They tolerate the variations that people
//! and editors produce. Each error is a sentence with the cause and the remedy.

pub mod address;
pub mod path;
pub mod peers;
pub(crate) mod values;

use std::path::Path;

use crate::Keyring;

pub use crate::setting::Values;

/// Parses a boolean from an environment variable or the configuration file.
pub fn switch(text: &str) -> Result<bool, String> {
    match &*text.trim().to_ascii_lowercase() {
        "true" | "1" | "yes" | "on" => Ok(true),
        "false" | "0" | "no" | "off" => Ok(false),
        _ => Err("expected true or false (or 1, yes, on; 0, no, off)".to_owned()),
    }
}

/// Parses a value, ignoring surrounding whitespace. An environment file with CRLF line endings
/// leaves a CR in each value.
pub fn trimmed<T: std::str::FromStr>(text: &str) -> Result<T, T::Err> {
    text.trim().parse()
}

/// Parses a list separated by commas or spaces. Spaces around `=` are not separators.
pub fn list<T>(text: &str, item: fn(&str) -> Result<T, String>) -> Result<Box<[T]>, String> {
    let text = text.split('=').map(str::trim).collect::<Vec<_>>().join("=");
    let items = text.split(|c: char| c == ',' || c.is_whitespace());
    items.filter(|text| !text.is_empty()).map(item).collect()
}

/// Parses a node id.
pub fn parse_id(text: &str) -> Result<u64, String> {
    let error = |_| format!("`{text}` is not a valid node id: use a number, such as 2");
    text.trim().parse().map_err(error)
}

/// Reads a key file, which may be a systemd credential.
pub fn read_keys(path: &Path) -> Result<Keyring, String> {
    let directory = std::env::var_os("CREDENTIALS_DIRECTORY");
    let is_credential = directory.is_some_and(|directory| path.starts_with(directory));
    let keys = if is_credential {
        Keyring::read_credential(path)
    } else {
        Keyring::read(path)
    };
    keys.map_err(|error| error.to_string())
}
