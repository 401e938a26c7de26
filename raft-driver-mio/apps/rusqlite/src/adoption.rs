//! Makes a copy of an existing file the initial state.
//!
//! That file was not written under our rules, so it may contain something that would later stop the
//! members or make them differ. Its schema is therefore accepted only if a migration could have
//! created it.

use std::io::{self, BufReader, ErrorKind::InvalidData, ErrorKind::NotFound, Read};
use std::path::{Path, PathBuf};
use std::{fs, fs::File};

use raft_driver_mio::raft_replica::state_in_image;
use rusqlite::{Connection, OptionalExtension, Row};

use crate::session::{self, Guarded, migration, schema};
use crate::store::{self, damage, files, has_progress, select};
use crate::{Error, Procedure, backup::LEAVE_CLUSTER, error::refuse, error::sql_error};

/// A file is incomplete without these, if its writer has crashed.
const SUFFIXES: [&str; 3] = ["", "-wal", "-journal"];
const SQLITE_MAGIC: &[u8] = b"SQLite format 3\0";

/// Until the member has applied an entry, each start copies the file again, because its application
/// may have run in between.
pub(crate) fn adopt<P: Procedure>(file: &Path, dir: &Path) -> Result<(), Error> {
    let current = files::current(dir)?;
    if current.exists() {
        Guarded::<P>::admit(&current)?;
        if has_progress(&Connection::open(&current)?)? {
            tracing::info!(
                event = "sqlite_file_ignored",
                path = %file.display(),
                reason = "this member already has a database"
            );
            return Ok(());
        }
    }
    files::remove_others(&current)?;
    let checked = current.with_file_name("1.import");
    let result = prepare::<P>(file, &current.with_file_name("0.import"), &checked);
    let result = result.and_then(|()| Ok(files::install(&checked, &current)?));
    files::remove_others(&current)?;
    match result {
        Err(Error::Sql(error)) if damage::is_corruption(&error) => {
            let error = Error::Sql(error);
            let remedy = "use another copy of the SQLite database or of the backup";
            Err(sql_error(
                error.code().unwrap_or_default(),
                format!("{}: {remedy}", error.message()),
            )
            .into())
        }
        result => result,
    }
}

/// SQLite takes a single byte for an empty database, and fills an incomplete last page with zeros.
/// No check would notice either.
fn check_length(db: &Connection, copy: &Path) -> Result<(), Error> {
    // The file lacks the pages in its write-ahead log until then.
    db.query_row("PRAGMA wal_checkpoint", [], |_| Ok(()))?;
    let sql = "SELECT max(page_count, 1) * page_size FROM pragma_page_count, pragma_page_size";
    let expected: i64 = db.query_row(sql, [], |row| row.get(0))?;
    if (1..expected as u64).contains(&copy.metadata()?.len()) {
        refuse("this file is incomplete: use another copy")
    } else {
        Ok(())
    }
}

fn prepare<P: Procedure>(file: &Path, copy: &Path, checked: &Path) -> Result<(), Error> {
    copy_unchanged(file, copy)?;
    let db = Connection::open(copy)?;
    P::connect(&db)?;
    check_length(&db, copy)?;
    // A shell that has failed to recover a database leaves such a file.
    if !db.prepare("SELECT 1 FROM sqlite_schema")?.exists([])? {
        let remedy = "if it should have data, stop all members, and start again with the right file and new directories";
        tracing::warn!(event = "sqlite_file_empty", path = %file.display(), remedy);
    }
    check::<P>(&db)?;
    for sql in [
        LEAVE_CLUSTER,
        store::PROGRESS_TABLE,
        session::TABLES,
        "PRAGMA auto_vacuum = FULL",
    ] {
        db.execute_batch(sql)?;
    }
    session::check_versions::<P>(&db)?;
    files::create(checked)?;
    // This turns `auto_vacuum` on. Without `INTO`, it would renumber the rowids of some tables.
    db.execute("VACUUM INTO ?", [files::as_text(checked)?])?;
    Ok(())
}

/// SQLite never opens the original, because even a read-only connection can create files beside it.
fn copy_unchanged(file: &Path, copy: &Path) -> Result<(), Error> {
    let file = fs::canonicalize(file).map_err(|error| match error.kind() {
        NotFound => io::Error::new(
            NotFound,
            "there is no such file: copy it here, or start without one to join a running cluster",
        ),
        _ => error,
    })?;
    match unpack_member_backup(&file, copy) {
        Ok(false) => {}
        Err(Error::Io(error)) if error.kind() == InvalidData => {
            return refuse("this backup is incomplete or damaged: use another copy");
        }
        result => return result.map(drop),
    }
    let parts = SUFFIXES.map(|suffix| files::with_suffix(&file, suffix));
    let stamp = |part: &PathBuf| {
        part.metadata()
            .ok()
            .map(|metadata| (metadata.len(), metadata.modified().ok()))
    };
    let before = parts.each_ref().map(stamp);
    for (part, suffix) in parts.iter().zip(SUFFIXES).filter(|pair| pair.0.exists()) {
        io::copy(
            &mut File::open(part)?,
            &mut files::create(&files::with_suffix(copy, suffix))?,
        )?;
    }
    if before == parts.each_ref().map(stamp) {
        Ok(())
    } else {
        refuse("the file has changed while it was copied: stop the program that writes to it")
    }
}

/// `Replicated::backup` and `Replay::backup` wrap the database in checksummed chunks. Returns false
/// for any other file.
fn unpack_member_backup(file: &Path, copy: &Path) -> Result<bool, Error> {
    let Some(mut state) = state_in_image(BufReader::new(File::open(file)?))? else {
        return Ok(false);
    };
    let mut magic = Vec::new();
    state
        .by_ref()
        .take(SQLITE_MAGIC.len() as u64)
        .read_to_end(&mut magic)?;
    if magic != SQLITE_MAGIC {
        return refuse(
            "this is a backup of another state machine than SQLite: restore it with the program that wrote it",
        );
    }
    io::copy(&mut SQLITE_MAGIC.chain(state), &mut files::create(copy)?)?;
    Ok(true)
}

fn check<P: Procedure>(db: &Connection) -> Result<(), Error> {
    check_definitions::<P>(db)?;
    // A violated CHECK constraint can only fail a statement.
    db.execute_batch("PRAGMA ignore_check_constraints = ON")?;
    let is_from_cluster = db.table_exists(None, "raft_versions")?;
    for table in schema::stored_tables(db)? {
        check_table(db, &table.name, is_from_cluster)
            .map_err(|error| error.within(format_args!("the table {}", table.name)))?;
    }
    check_rowids(db)
}

pub(crate) fn check_definitions<P: Procedure>(db: &Connection) -> Result<(), Error> {
    let empty = Guarded::<P>::scratch()?;
    let ours: Vec<String> = select(empty.db(), "SELECT sql FROM sqlite_schema", |row| {
        row.get(0)
    })?;
    migration::check_virtual_tables(db)?;
    check_schema(db, |sql| {
        if ours.iter().any(|own| own == sql) {
            Ok(())
        } else {
            empty.try_script(sql)
        }
    })
}

/// Another version of SQLite may have computed an index differently, so one that does not match is
/// rebuilt in the copy.
///
/// A cluster has already run with whatever constraint its data violates, so only structural damage
/// counts against its backup.
fn check_table(db: &Connection, table: &str, is_from_cluster: bool) -> Result<(), Error> {
    let problem = || {
        let sql = format!("PRAGMA integrity_check({table})");
        let report = damage::unless_sql_fails(db.query_row(&sql, [], |row| row.get(0)));
        damage::or_corruption(report).map(|report| report.filter(|report| report != "ok"))
    };
    let Some(reason) = problem()? else {
        return Ok(());
    };
    tracing::warn!(event = "sqlite_reindex", table, reason);
    match damage::unless_sql_fails(db.execute_batch(&format!("REINDEX main.{table}"))) {
        Ok(Some(())) if problem()?.is_none() => Ok(()),
        Ok(_) if is_from_cluster && damage::in_table(db, table)?.is_none() => Ok(()),
        Err(error) if !damage::is_corruption(&error) => Err(error.into()),
        _ => refuse(format!(
            "it is damaged ({reason}): use a backup, or `.recover` in the SQLite shell"
        )),
    }
}

/// Passes the definition of each table, index, view and trigger to `create`, and names the first
/// for which that fails.
fn check_schema(
    db: &Connection,
    mut create: impl FnMut(&str) -> Result<(), Error>,
) -> Result<(), Error> {
    let read = |row: &Row| {
        Ok((
            row.get(0)?,
            String::from_utf8_lossy(row.get_ref(1)?.as_bytes()?).into(),
            row.get(2).ok(),
        ))
    };
    for (kind, name, sql) in select::<(String, String, Option<String>)>(db, schema::OBJECTS, read)?
    {
        if let Err(error) =
            sql.map_or_else(|| refuse("its definition is not UTF-8"), |sql| create(&sql))
        {
            return refuse(format!(
                "the {kind} {name} cannot be replicated, so change or drop it: {}",
                error.message()
            ));
        }
    }
    Ok(())
}

/// Refuses a table that has the largest rowid, because SQLite would choose later ones at random.
pub(crate) fn check_rowids(db: &Connection) -> Result<(), Error> {
    for table in schema::stored_tables(db)? {
        let Some(rowid) = table.rowid else { continue };
        let sql = format!("SELECT 1 FROM {} WHERE {rowid} = ?", table.name);
        if db
            .query_row(&sql, [i64::MAX], |_| Ok(()))
            .optional()?
            .is_some()
        {
            return refuse(format!(
                "the table {} has the rowid {}, after which SQLite chooses at random: change it",
                table.name,
                i64::MAX
            ));
        }
    }
    Ok(())
}
