//! Errors in a configuration file.

use std::io;
use std::path::PathBuf;

/// An invalid option. The message says how to fix it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct OptionError {
    line: Option<usize>,
    message: String,
}

impl OptionError {
    pub(super) fn of(message: String) -> OptionError {
        OptionError {
            line: None,
            message,
        }
    }

    pub(super) fn of_toml(error: &toml::de::Error, text: &str) -> OptionError {
        let before = error.span().and_then(|span| text.get(..span.start));
        OptionError {
            line: before.map(|before| before.matches('\n').count() + 1),
            message: error.to_string(),
        }
    }

    /// The line number of the error, starting at 1, if it can be attributed to one line.
    pub fn line(&self) -> Option<usize> {
        self.line
    }
}

/// Why a [`File`](super::File) cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The file cannot be read, or is not UTF-8.
    #[error("config: {path}: {source}: specify a readable UTF-8 file")]
    Unreadable { path: PathBuf, source: io::Error },
    /// The file's content is invalid.
    #[error("{path}: {error}")]
    Content {
        path: PathBuf,
        #[source]
        error: OptionError,
    },
}
