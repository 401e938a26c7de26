//! Checks at startup that a command exists and is executable, instead of failing only after an
//! election.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

/// The search path if PATH is not set, as in execvp(3).
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// A program that cannot be executed.
#[derive(Debug)]
pub(crate) struct ExecError {
    program: OsString,
    error: io::Error,
}

impl ExecError {
    pub(crate) fn new(program: &OsStr, error: io::Error) -> ExecError {
        let program = program.to_owned();
        ExecError { program, error }
    }

    /// The exit status, as in env(1).
    pub(crate) fn status(&self) -> u8 {
        match self.error.kind() {
            io::ErrorKind::NotFound => 127,
            _ => 126,
        }
    }
}

impl fmt::Display for ExecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let program = self.program.display();
        match self.error.kind() {
            io::ErrorKind::NotFound => write!(
                f,
                "{program}: not found: specify the path of an executable, or the name of one in PATH"
            ),
            _ => write!(f, "{program}: cannot be executed: {}", self.error),
        }
    }
}

/// Searches for the command as execvp(3) does.
pub(crate) fn find(command: &[OsString]) -> Result<(), ExecError> {
    let program = command.first().map_or(OsStr::new(""), OsString::as_os_str);
    let mut reason = io::ErrorKind::NotFound.into();
    for path in candidates(program) {
        match executable(&path) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => reason = error,
        }
    }
    Err(ExecError::new(program, reason))
}

fn candidates(program: &OsStr) -> Vec<PathBuf> {
    if program.is_empty() {
        return Vec::new();
    }
    if program.as_bytes().contains(&b'/') {
        return vec![program.into()];
    }
    let path = env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
    env::split_paths(&path)
        .map(|directory| directory.join(program))
        .collect()
}

fn executable(path: &Path) -> io::Result<()> {
    if path.metadata()?.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    Ok(access(path, Access::EXEC_OK)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(program: &str) -> Option<u8> {
        find(&[program.into()]).err().map(|error| error.status())
    }

    #[test]
    fn a_missing_program_and_one_that_is_not_executable_have_different_statuses() {
        assert_eq!(status("sh"), None);
        assert_eq!(status("/bin/sh"), None);
        assert_eq!(status(""), Some(127));
        assert_eq!(status("no-such-program"), Some(127));
        assert_eq!(status("/no/such/program"), Some(127));
        assert_eq!(status("/etc/passwd"), Some(126));
        assert_eq!(status("/tmp"), Some(126));
    }
}
