//! Turns an export into a database file. The file is checked before it gets its name, because a
//! page can be damaged after the sender has checked it.

use std::io::{self, BufReader, ErrorKind::InvalidData, Read};
use std::path::Path;

use raft_driver_mio::DamagedExport;
use rusqlite::Connection;

use super::{Progress, damage, errors::failure, files, script, store};
use crate::{Procedure, session::Guarded};

pub(super) fn write<P: Procedure>(
    database: &Path,
    export: &mut dyn Read,
    progress: &Progress,
) -> io::Result<()> {
    let path = database.with_extension("import");
    let mut export = BufReader::with_capacity(1 << 16, export);
    let mut file = files::create(&path)?;
    while io::copy(&mut export.by_ref().take(files::SYNC_STEP), &mut file)? > 0 {
        file.sync_data()?;
    }
    drop(file);
    let checked = Guarded::<P>::open(&path, false).and_then(|session| damage::find(session.db()));
    if let Some(finding) = damage::or_corruption(checked).map_err(failure)? {
        return Err(io::Error::new(InvalidData, DamagedExport(finding)));
    }
    let db = Connection::open(&path).map_err(failure)?;
    script(&db, "BEGIN; DELETE FROM raft_progress")?;
    progress
        .iter()
        .try_for_each(|(key, record)| store(&db, *key, Some(record)))?;
    // Unlike closing, this reports a failure to move the WAL into the file.
    script(&db, "COMMIT; PRAGMA wal_checkpoint(TRUNCATE)")?;
    drop(db);
    files::install(&path, database)
}
