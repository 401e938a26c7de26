//! Moves files that a member must not use any more to `aside/`, where an operator may still need
//! their data.
//!
//! A member that is short of space deletes the log and the snapshots there, but only those of the
//! cluster that has admitted it. That cluster holds every entry that they have committed. The files
//! of any other cluster may be the only copy.

use std::io::{self, ErrorKind};

use super::dir::{Dir, Reader, Writer, length, read_part, remove_durably};
use super::{disk_record, founding, log_end, own, segments, snapshots, state_file};

const ASIDE: &str = "aside";
const DAMAGED: &str = "aside/damaged";
const FOLDERS: [&str; 2] = [segments::FOLDER, snapshots::FOLDER];
/// How much of a file is searched for the cluster id. It covers the header of a snapshot.
const SEARCHED: u64 = 1 << 20;

/// The files of the log and of the snapshots.
fn data(dir: &dyn Dir) -> io::Result<Vec<String>> {
    let mut names = dir.list("")?;
    names.retain(|name| name == log_end::NAME);
    for folder in FOLDERS {
        names.extend(own::paths(dir, "", folder)?);
    }
    Ok(names)
}

/// Whether a member has left files here, beside its state file.
pub(crate) fn was_used(dir: &dyn Dir) -> io::Result<bool> {
    let is_own =
        |name: &String| name.parse::<u32>().is_ok() || format!("{ASIDE}/{name}") == DAMAGED;
    Ok(!data(dir)?.is_empty() || dir.list(ASIDE)?.iter().any(is_own))
}

/// Moves the files of a lost disk to a numbered folder, and returns it unless there was nothing to
/// move. A member that `may_bootstrap` keeps its initial state.
///
/// The state file is only copied, so that the directory never looks new. That copy comes last, and
/// completes the folder.
pub(crate) fn set_aside(dir: &dyn Dir, may_bootstrap: bool) -> io::Result<Option<String>> {
    let mut names = data(dir)?;
    if may_bootstrap && names.is_empty() {
        return Ok(None);
    }
    names.extend(
        dir.list("")?
            .into_iter()
            .filter(|name| name == founding::NAME && !may_bootstrap || name == disk_record::NAME),
    );
    let target = choose_folder(dir, &names)?;
    let folders = [
        ASIDE.to_owned(),
        target.clone(),
        format!("{target}/{}", FOLDERS[0]),
        format!("{target}/{}", FOLDERS[1]),
    ];
    // The new names become durable before the old ones go.
    let all = || folders.iter().map(String::as_str).chain(FOLDERS);
    let sync = || all().chain([""]).try_for_each(|folder| dir.sync(folder));
    all().try_for_each(|folder| dir.create_folder(folder))?;
    sync()?;
    // `log-end` moves last. Without it, a partly moved log would pass as complete after a crash.
    for is_end in [false, true] {
        for name in names
            .iter()
            .filter(|name| (*name == log_end::NAME) == is_end)
        {
            dir.rename(name, &format!("{target}/{name}"))?;
        }
        sync()?;
    }
    let copy = format!("{target}/{}", state_file::NAME);
    // Without the copy, the next attempt continues in the same folder.
    copy_state(dir, &copy).inspect_err(|_| drop(dir.remove(&copy)))?;
    dir.sync(&target)?;
    Ok(Some(target))
}

fn copy_state(dir: &dyn Dir, to: &str) -> io::Result<()> {
    let mut copy = Writer::new(dir.create(to)?, 0);
    match dir.open(state_file::NAME) {
        Ok(file) => _ = io::copy(&mut Reader { file, offset: 0 }, &mut copy)?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    copy.file.sync()
}

/// The folder of an attempt that a crash has interrupted, or a new one.
fn choose_folder(dir: &dyn Dir, names: &[String]) -> io::Result<String> {
    let last = dir
        .list(ASIDE)?
        .iter()
        .filter_map(|name| name.parse::<u32>().ok())
        .max()
        .unwrap_or(1);
    let is_free = |name: &str| {
        dir.open(&format!("{ASIDE}/{last}/{name}"))
            .is_err_and(|error| error.kind() == ErrorKind::NotFound)
    };
    let resumes = is_free(state_file::NAME) && names.iter().all(|name| is_free(name));
    Ok(format!("{ASIDE}/{}", u64::from(last) + u64::from(!resumes)))
}

/// Moves one damaged file, such as `log/0000000001` to `aside/damaged/log.0000000001.1`. The last
/// number counts files of the same name.
pub(super) fn set_aside_damaged(dir: &dyn Dir, name: &str) -> io::Result<()> {
    for (around, folder) in [("", ASIDE), (ASIDE, DAMAGED)] {
        dir.create_folder(folder)?;
        dir.sync(around)?;
    }
    let (folder, file) = name.rsplit_once('/').unwrap_or(("", name));
    let taken = dir.list(DAMAGED)?;
    let mut count = 1;
    while taken.contains(&format!("{folder}.{file}.{count}")) {
        count += 1;
    }
    dir.rename(name, &format!("{DAMAGED}/{folder}.{file}.{count}"))?;
    [DAMAGED, folder]
        .into_iter()
        .try_for_each(|folder| dir.sync(folder))
}

/// The files that [`set_aside_damaged`] has moved.
fn damaged(dir: &dyn Dir) -> io::Result<Vec<String>> {
    let is_own = |name: &String| {
        let original = name
            .rsplit_once('.')
            .and_then(|parts| parts.0.split_once('.'));
        original.is_some_and(|(folder, file)| own::is_own(folder, file))
    };
    let names = dir.list(DAMAGED)?.into_iter().filter(is_own);
    Ok(names.map(|name| format!("{DAMAGED}/{name}")).collect())
}

/// The snapshots and the log in a folder, if they belong to this cluster. The file that proves it
/// comes last.
///
/// The state file is no proof: it may be the damaged file, or come from elsewhere. But each
/// snapshot has the random cluster id in its header, and a log without a snapshot has it in an
/// early entry. A search for its bytes works on damaged files too.
fn data_of_cluster(dir: &dyn Dir, prefix: &str, cluster_id: u64) -> io::Result<Vec<String>> {
    let mut names = own::paths(dir, prefix, snapshots::FOLDER)?;
    names.extend(own::paths(dir, prefix, segments::FOLDER)?);
    let id = postcard::to_vec(&cluster_id).map_err(io::Error::other)?;
    let has_id = |name: &String| {
        let start = dir.open(name).and_then(|file| read_part(file, 0, SEARCHED));
        start.is_ok_and(|bytes| bytes.windows(id.len()).any(|window| window == id))
    };
    let Some(proof) = names.iter().position(has_id) else {
        return Ok(Vec::new());
    };
    names.rotate_left(proof + 1);
    Ok(names)
}

/// The files that a member of this cluster may delete. Those in `aside/damaged/` were replaced by a
/// snapshot of its own.
fn obsolete(dir: &dyn Dir, cluster_id: u64) -> io::Result<Vec<String>> {
    let mut names = damaged(dir)?;
    for folder in dir.list(ASIDE)? {
        if folder.parse::<u32>().is_ok() {
            names.extend(data_of_cluster(
                dir,
                &format!("{ASIDE}/{folder}/"),
                cluster_id,
            )?);
        }
    }
    Ok(names)
}

/// Deletes what a member of this cluster does not need, and returns the number of files.
pub(crate) fn delete_obsolete(dir: &dyn Dir, cluster_id: u64) -> io::Result<usize> {
    let names = obsolete(dir, cluster_id)?;
    // One by one, so that a crash leaves no file without the proof of its origin.
    for name in &names {
        remove_durably(dir, name)?;
    }
    Ok(names.len())
}

/// The space that a directory would have for a log and snapshots after this cluster has admitted it
/// as a new disk.
pub(crate) fn capacity(dir: &dyn Dir, cluster_id: u64) -> io::Result<u64> {
    let names = [
        obsolete(dir, cluster_id)?,
        data_of_cluster(dir, "", cluster_id)?,
    ]
    .concat();
    let deletable = names.iter().map(|name| length(dir, name)).sum();
    Ok(dir.free()?.saturating_add(deletable))
}
