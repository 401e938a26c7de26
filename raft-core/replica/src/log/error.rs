//! Why a log cannot be opened.

use std::io;

use super::frame::Damage;

/// Why a log cannot be opened.
#[derive(Debug)]
pub enum OpenError {
    /// There is no log.
    Absent,
    /// An I/O error occurred.
    Io(io::Error),
    /// The log is damaged.
    Damaged(Damage),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        OpenError::Io(error)
    }
}

impl From<Damage> for OpenError {
    fn from(damage: Damage) -> Self {
        OpenError::Damaged(damage)
    }
}
