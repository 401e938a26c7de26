//! Tells a member's own files from those of other programs.
//!
//! A data directory may be shared, or be the wrong one, and `log/` and `snapshots/` are common
//! names. So a member moves and deletes only files with names that it would have chosen itself. The
//! content cannot decide that, because it may be damaged.

use std::io;

use super::dir::{Dir, read_part};
use super::snapshots::{RECEIVING_SUFFIX, WRITING_SUFFIX};
use super::{disk_record, founding, log_end, segments, snapshots, state_file};

/// Segments, snapshots, the initial state and the disk record begin with these bytes.
const MAGIC_PREFIX: &[u8] = b"raft";

/// Whether a member writes a file of this name in the folder of the log or of the snapshots.
pub(super) fn is_own(folder: &str, file: &str) -> bool {
    let is_snapshot = |suffix| snapshots::position(file, suffix).is_some();
    match folder {
        segments::FOLDER => {
            segments::number(file).is_some() || format!("{folder}/{file}") == segments::TEMPORARY
        }
        snapshots::FOLDER => ["", WRITING_SUFFIX, RECEIVING_SUFFIX]
            .into_iter()
            .any(is_snapshot),
        _ => false,
    }
}

/// The paths of a member's own files in one of those folders. `prefix` is empty, or a folder in
/// `aside/` with a final slash.
pub(crate) fn paths(dir: &dyn Dir, prefix: &str, folder: &str) -> io::Result<Vec<String>> {
    let path = format!("{prefix}{folder}");
    let files = dir.list(&path)?.into_iter();
    let own = files.filter(|file| is_own(folder, file));
    Ok(own.map(|file| format!("{path}/{file}")).collect())
}

/// A file of another program that has one of a member's names, such as `snapshots/2024-10`. It can
/// be told from a damaged file only in a directory without any sign of a member.
pub(crate) fn foreign_namesake(dir: &dyn Dir) -> io::Result<Option<String>> {
    let mut names = dir.list("")?;
    let is_sign = |name: &String| name == state_file::NAME || name == log_end::NAME;
    if names.iter().any(is_sign) {
        return Ok(None);
    }
    names.retain(|name| name == disk_record::NAME || name == founding::NAME);
    for folder in [segments::FOLDER, snapshots::FOLDER] {
        names.extend(paths(dir, "", folder)?);
    }
    let has_magic = |name: &String| {
        let length = MAGIC_PREFIX.len() as u64;
        let start = dir.open(name).and_then(|file| read_part(file, 0, length));
        start.is_ok_and(|start| start == MAGIC_PREFIX)
    };
    Ok(if names.iter().any(has_magic) {
        None
    } else {
        names.pop()
    })
}
