//! Writes a backup as an ordinary SQLite file.

use std::io::{self, ErrorKind::AlreadyExists};
use std::path::{Path, absolute};

use rusqlite::backup::{Backup, StepResult};

use crate::{Connection, Error, store::files};

/// These tables describe the cluster and not its data. The migrations and the versions stay, because a new cluster continues them.
pub(crate) const LEAVE_CLUSTER: &str =
    "DROP TABLE IF EXISTS raft_progress; DROP TABLE IF EXISTS raft_engines";

/// Copies the state that `reader` has pinned.
pub(crate) fn write(reader: &Connection, file: &Path) -> Result<(), Error> {
    if file.exists() {
        return Err(io::Error::new(
            AlreadyExists,
            "the file exists: put the date into the name of a backup",
        )
        .into());
    }
    let dir = absolute(file)?.with_file_name("");
    let partial = tempfile::Builder::new()
        .prefix("partial-backup-")
        .tempfile_in(&dir)?
        .into_temp_path();
    let mut copy = Connection::open(&partial)?;
    if Backup::new(reader, &mut copy)?.step(-1)? != StepResult::Done {
        return Err(io::Error::other("another program has locked the copy: try again").into());
    }
    // Without a write-ahead log, the file can be read in a read-only directory.
    copy.execute_batch("PRAGMA journal_mode = DELETE")?;
    copy.execute_batch(LEAVE_CLUSTER)?;
    copy.close().map_err(|it| it.1)?;
    files::sync(&partial)?;
    partial.persist_noclobber(file).map_err(io::Error::from)?;
    Ok(files::sync_dir(&dir)?)
}
