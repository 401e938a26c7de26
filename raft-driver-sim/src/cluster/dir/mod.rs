//! An in-memory data directory that distinguishes the page cache from stable storage, so that a
//! power cut loses exactly what was not synced.

mod calls;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::content::Content;
use super::database::{ExportError, Stored};
use crate::random::Random;
use volume::{Names, Renaming, Volume};

/// The texts of the errors that faults cause. The error of a member that exits must contain its
/// cause.
pub(super) const INJECTED: &str = "the simulated disk fails";
pub(super) const FILLED: &str = "another process has filled the simulated disk";

/// The simulated disk of a member. Clones refer to the same disk.
///
/// It is a [`Dir`](raft_replica::files::Dir) in memory, so it also serves the tests of your own
/// driver. Keep a clone, drop the member, call [`cut_power`](Self::cut_power), and open the member
/// again.
///
/// ```
/// use raft_driver_sim::{Random, Stream, cluster::SimDir};
///
/// let dir = SimDir::new(Random::new(42, Stream::Disk { index: 1 }));
/// raft_replica::files::check_dir(&dir).unwrap();
/// ```
#[derive(Clone, Debug)]
pub struct SimDir(Arc<Mutex<Volume>>);

impl SimDir {
    /// Creates an empty disk with unlimited capacity.
    pub fn new(random: Random) -> Self {
        SimDir(Arc::new(Mutex::new(Volume {
            contents: BTreeMap::new(),
            created: 0,
            copies: Some(0),
            names: Names::new(),
            stable_names: Names::new(),
            unsynced: Vec::new(),
            capacity: u64::MAX,
            spare: None,
            is_capacity_hidden: false,
            quota: u64::MAX,
            inodes: u64::MAX,
            calls: 0,
            syncs: 0,
            failing_call: None,
            fatal_call: None,
            database: Stored::default(),
            export_error: None,
            fails_snapshots: false,
            random,
        })))
    }

    /// Copies what a power cut would leave of this disk to a new one of the same size. The copy
    /// inherits flipped bits, but no other faults.
    pub(crate) fn copy(&self) -> SimDir {
        let mut volume = self.volume().clone();
        for (number, content) in &mut volume.contents {
            content.users = volume
                .names
                .values()
                .filter(|named| *named == number)
                .count();
        }
        volume.fatal_call = None;
        let copy = SimDir(Arc::new(Mutex::new(volume)));
        copy.end_faults();
        copy.cut_power(true);
        copy
    }

    /// Gives every file a new birth time, as `cp` does.
    pub(super) fn renew_birth_times(&self) {
        self.volume()
            .copies
            .iter_mut()
            .for_each(|count| *count += 1);
    }

    pub(super) fn was_copied(&self) -> bool {
        self.volume().copies > Some(0)
    }

    /// Simulates a file system that reports no birth times.
    pub fn hide_birth_times(&self) {
        self.volume().copies = None;
    }

    fn volume(&self) -> MutexGuard<'_, Volume> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The contents of the [simulated database](super::database) on this disk.
    pub(super) fn with_database<T>(&self, work: impl FnOnce(&mut Stored) -> T) -> T {
        work(&mut self.volume().database)
    }

    /// Makes the exports of that database fail, until the faults end.
    pub(super) fn fail_exports(&self, error: ExportError) {
        self.volume().export_error = Some(error);
    }

    /// Keeps the member from writing a snapshot of its own state.
    pub(super) fn fail_snapshots(&self, fails: bool) {
        self.volume().fails_snapshots = fails;
    }

    pub(super) fn export_error(&self) -> Option<ExportError> {
        self.volume().export_error
    }

    pub(super) fn is_unlimited(&self) -> bool {
        self.volume().capacity == u64::MAX
    }

    /// The space that is really free, if the capacity is a quota.
    pub(super) fn free_in_quota(&self) -> Option<u64> {
        let volume = self.volume();
        volume.is_capacity_hidden.then(|| volume.free())
    }

    /// Whether another process has [taken the inodes](Self::use_up_inodes).
    pub(super) fn lacks_inodes(&self) -> bool {
        self.volume().inodes < u64::MAX
    }

    /// The bytes that can be written, whatever the disk reports.
    pub(super) fn available(&self) -> u64 {
        self.volume().free()
    }

    /// The total size of all files, including removed ones that are still open. Files in `aside/`
    /// take space, but are not counted here, because no compaction frees them.
    pub fn used(&self) -> u64 {
        let aside: u64 = self.files("aside/").iter().map(|(_, length)| length).sum();
        self.volume().used().saturating_sub(aside)
    }

    /// The name and the length of each file whose name begins with `prefix`.
    pub fn files(&self, prefix: &str) -> Vec<(String, u64)> {
        let volume = self.volume();
        let names = volume
            .names
            .iter()
            .filter(|(name, _)| name.starts_with(prefix));
        names
            .map(|(name, number)| (name.clone(), volume.contents[number].length()))
            .collect()
    }

    /// Sets the size of the disk in bytes.
    pub fn set_capacity(&self, bytes: u64) {
        self.volume().capacity = bytes;
    }

    /// Simulates another process that takes all but `left` bytes of the free space once.
    pub(super) fn take_free_space(&self, left: u64) {
        let mut volume = self.volume();
        volume.capacity = volume.capacity.min(volume.used().saturating_add(left));
    }

    /// Simulates another process that takes all but `spare` bytes of the free space, and any space
    /// that is freed later.
    pub fn fill(&self, spare: u64) {
        self.volume().spare = Some(spare);
    }

    /// Turns the [capacity](Self::set_capacity) into a quota: writes beyond it fail, although the
    /// disk reports free space.
    pub fn hide_capacity(&self) {
        self.volume().is_capacity_hidden = true;
    }

    /// Simulates a quota of which only `left` bytes remain. The disk still reports its free space.
    pub fn use_up_quota(&self, left: u64) {
        let mut volume = self.volume();
        volume.quota = volume.quota.min(volume.used().saturating_add(left));
    }

    /// Simulates another process that has taken all but `left` inodes. The disk still reports its
    /// free space.
    pub fn use_up_inodes(&self, left: u64) {
        let mut volume = self.volume();
        let live = volume.live().count() as u64;
        volume.inodes = volume.inodes.min(live.saturating_add(left));
    }

    /// Makes one call fail, after this many further calls that modify or sync something.
    pub fn fail_after(&self, calls: u64) {
        let mut volume = self.volume();
        volume.failing_call = Some(volume.calls + calls);
    }

    /// Cancels [`fill`](Self::fill), [`use_up_quota`](Self::use_up_quota),
    /// [`use_up_inodes`](Self::use_up_inodes) and [`fail_after`](Self::fail_after).
    pub fn end_faults(&self) {
        let mut volume = self.volume();
        volume.spare = None;
        volume.quota = u64::MAX;
        volume.inodes = u64::MAX;
        volume.failing_call = None;
        volume.export_error = None;
        volume.fails_snapshots = false;
    }

    /// Flips a bit in a file whose name begins with `prefix`, and returns the name. The last write
    /// to a log segment is never chosen, because corruption there is indistinguishable from a torn
    /// write.
    pub fn flip_bit(&self, prefix: &str) -> Option<String> {
        let files = self.files(prefix);
        let volume = &mut *self.volume();
        let (name, _) = files.get(volume.random.below(files.len() as u64) as usize)?;
        let content = volume.contents.get_mut(&volume.names[name])?;
        content
            .flip(name.starts_with("log/"), &mut volume.random)
            .then(|| name.clone())
    }

    /// Whether a file has a flipped bit.
    pub fn is_damaged(&self) -> bool {
        self.volume().contents.values().any(Content::is_damaged)
    }

    /// Restores the flipped bits. A corrupt snapshot that was set aside is moved back, unless
    /// another one has taken its name.
    pub fn undo_damage(&self) {
        self.volume().restore_snapshots();
        self.volume()
            .contents
            .values_mut()
            .for_each(Content::undo_damage);
    }

    /// Loses the unsynced changes to contents and names: all of them if `loses_all` is set, and
    /// otherwise a random part.
    pub fn cut_power(&self, loses_all: bool) {
        let volume = &mut *self.volume();
        // A file system makes a removal durable before it reuses the blocks for another file.
        let is_stable = |number: &u64| volume.stable_names.values().any(|named| named == number);
        let removed = volume
            .contents
            .iter()
            .filter(|(number, content)| content.users == 0 && is_stable(number));
        let removed: u64 = removed.map(|(_, content)| content.length()).sum();
        let capacity = volume.capacity.min(volume.quota);
        let has_reused_inode = volume.contents.len() as u64 > volume.inodes;
        let is_reused = removed > capacity.saturating_sub(volume.used()) || has_reused_inode;
        for renaming in std::mem::take(&mut volume.unsynced) {
            if is_reused || !loses_all && volume.random.below(2) == 0 {
                renaming.apply(&mut volume.stable_names);
            }
        }
        let mut names = volume.stable_names.clone();
        names.retain(|name, _| {
            name.match_indices('/')
                .all(|(end, _)| volume.stable_names.contains_key(&name[..end]))
        });
        for (number, content) in &mut volume.contents {
            let count = |names: &Names| names.values().filter(|named| *named == number).count();
            content.users = content.users + count(&names) - count(&volume.names);
            content.cut_power((!loses_all).then_some(&mut volume.random));
        }
        volume
            .database
            .cut_power((!loses_all).then_some(&mut volume.random));
        volume.stable_names = names.clone();
        volume.names = names;
        volume.sweep();
    }

    /// Simulates the death of the process after this many further calls. Returns the number of
    /// calls so far.
    pub(crate) fn die_after(&self, calls: Option<u64>) -> u64 {
        let mut volume = self.volume();
        volume.fatal_call = calls.map(|calls| volume.calls + calls);
        volume.calls
    }

    /// Whether the process has reached the call in which it [dies](Self::die_after).
    pub(crate) fn is_dead(&self) -> bool {
        self.volume().is_dead()
    }

    /// Whether the call that was to [fail](Self::fail_after) has done so since this was last asked.
    pub(crate) fn take_failure(&self) -> bool {
        let volume = &mut *self.volume();
        volume
            .failing_call
            .take_if(|call| *call < volume.calls)
            .is_some()
    }

    /// Whether a power cut could lose anything.
    pub(crate) fn has_unsynced(&self) -> bool {
        let volume = self.volume();
        !volume.unsynced.is_empty() || volume.contents.values().any(Content::is_unsynced)
    }

    /// Describes what a power cut could lose.
    pub(crate) fn describe_unsynced(&self) -> Vec<String> {
        let volume = self.volume();
        let names: BTreeSet<&String> = volume.unsynced.iter().flat_map(Renaming::names).collect();
        let names = names
            .into_iter()
            .map(|name| format!("the directory entry `{name}`"));
        let files = volume
            .names
            .iter()
            .filter(|(_, number)| volume.contents[number].is_unsynced());
        names
            .chain(files.map(|(name, _)| format!("the content of `{name}`")))
            .collect()
    }

    pub(crate) fn syncs(&self) -> u64 {
        self.volume().syncs
    }

    /// How many calls have modified or synced something.
    pub(crate) fn calls(&self) -> u64 {
        self.volume().calls
    }

    pub(super) fn files_created(&self) -> u64 {
        self.volume().created
    }

    /// The present names of the files that were created after this many others.
    pub(super) fn files_created_after(&self, count: u64) -> Vec<String> {
        let volume = self.volume();
        let names = volume.names.iter().filter(|(_, number)| **number > count);
        names.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn is_filled(&self) -> bool {
        self.volume().spare.is_some()
    }

    /// The names of the files that have a flipped bit.
    pub(super) fn damaged_files(&self) -> Vec<String> {
        let volume = self.volume();
        let names = volume.names.iter();
        let damaged = names.filter(|(_, number)| volume.contents[number].is_damaged());
        damaged.map(|(name, _)| name.clone()).collect()
    }

    /// What a power cut would leave of a file.
    pub(super) fn stable_content(&self, name: &str) -> Option<Vec<u8>> {
        let volume = self.volume();
        let number = volume.stable_names.get(name)?;
        Some(volume.contents[number].stable().to_vec())
    }
}
