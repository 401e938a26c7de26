//! Writes a backup as an ordinary SQLite file.

use std::fs::File;
use std::io::{self, ErrorKind::AlreadyExists};
use std::path::{Path, absolute};

use rusqlite::backup::{Backup, StepResult};
use tempfile::NamedTempFile;

use crate::store::{Readers, damage, files};
use crate::{Connection, Error, Procedure, adoption};

/// These tables describe the cluster and not its data. The migrations and the versions stay,
/// because a new cluster continues them.
pub(crate) const LEAVE_CLUSTER: &str =
    "DROP TABLE IF EXISTS raft_progress; DROP TABLE IF EXISTS raft_engines";

/// Copies the committed state. The copy gets its name only if a new cluster would accept it.
pub(crate) fn write<P: Procedure>(readers: &Readers<P>, file: &Path) -> Result<(), Error> {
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
        .tempfile_in(&dir)?;
    // SQLite keeps its journal if it cannot roll a failed write back.
    fill(readers, &partial).inspect_err(|_| _ = files::remove(partial.path()))?;
    partial.as_file().sync_all()?;
    partial.persist_noclobber(file).map_err(io::Error::from)?;
    Ok(files::sync_dir(&dir)?)
}

fn fill<P: Procedure>(readers: &Readers<P>, partial: &NamedTempFile) -> Result<(), Error> {
    let mut copy = Connection::open(partial)?;
    // The pin ends before the check, because it makes the write-ahead log grow.
    let copied = copy_pages(readers.take()?.db(), &mut copy, partial.as_file());
    let finding = match copied.and_then(|()| complete::<P>(&copy)) {
        Err(Error::Sql(error)) => damage::or_corruption(Err(error))?,
        result => result?,
    };
    if let Some(finding) = finding {
        readers.take()?.verify()?;
        let reason = format!(
            "the copy is damaged ({finding}), but the database is not: check the disk of the backup"
        );
        return Err(io::Error::other(reason).into());
    }
    Ok(copy.close().map_err(|failed| failed.1)?)
}

fn copy_pages(from: &Connection, to: &mut Connection, file: &File) -> Result<(), Error> {
    let page_size: i32 = from.query_row("PRAGMA page_size", [], |row| row.get(0))?;
    // A backup that succeeds must show that the file is intact, and the cache may have a page that
    // the file has lost.
    from.release_memory()?;
    let backup = Backup::new(from, to)?;
    loop {
        match backup.step(files::SYNC_STEP as i32 / page_size)? {
            StepResult::Done => return Ok(()),
            StepResult::More => file.sync_data()?,
            _ => {
                return Err(
                    io::Error::other("another program has locked the copy: try again").into(),
                );
            }
        }
    }
}

/// Returns the damage that the copy has.
fn complete<P: Procedure>(copy: &Connection) -> Result<Option<String>, Error> {
    P::connect(copy)?;
    // Without a write-ahead log, the file can be read in a read-only directory.
    copy.execute_batch("PRAGMA journal_mode = DELETE; PRAGMA ignore_check_constraints = ON")?;
    let finding = damage::find(copy)?;
    if finding.is_none() {
        // This drops the free pages, which still hold deleted rows.
        copy.execute_batch("PRAGMA auto_vacuum = FULL")?;
        copy.execute_batch(LEAVE_CLUSTER)?;
        adoption::check_definitions::<P>(copy)?;
        adoption::check_rowids(copy)?;
    }
    Ok(finding)
}
