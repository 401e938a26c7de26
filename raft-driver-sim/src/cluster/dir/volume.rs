//! The contents of a simulated disk: its files, their names in the page cache and on stable
//! storage, and its limits.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use super::{FILLED, INJECTED};
use crate::cluster::content::Content;
use crate::cluster::database::{ExportError, Stored};
use crate::random::Random;

/// Maps each file name to the number of its content, which acts as an inode number.
pub(super) type Names = BTreeMap<String, u64>;

#[derive(Clone, Debug)]
pub(super) struct Volume {
    pub(super) contents: BTreeMap<u64, Content>,
    pub(super) created: u64,
    /// How often the files have been copied. With its number, this gives the birth time of a file.
    /// `None` if there are no birth times.
    pub(super) copies: Option<u64>,
    pub(super) names: Names,
    pub(super) stable_names: Names,
    pub(super) unsynced: Vec<Renaming>,
    pub(super) capacity: u64,
    /// While another process is filling the disk, the free space that it leaves. It also takes any
    /// space that is freed.
    pub(super) spare: Option<u64>,
    /// Whether the capacity is a quota, which the reported free space does not show.
    pub(super) is_capacity_hidden: bool,
    /// Limits on the bytes and on the number of files, which the reported free space does not show
    /// either.
    pub(super) quota: u64,
    pub(super) inodes: u64,
    /// How many calls have modified or synced something.
    pub(super) calls: u64,
    pub(super) syncs: u64,
    pub(super) failing_call: Option<u64>,
    /// The process is dead from this call on, so later calls have no effect.
    pub(super) fatal_call: Option<u64>,
    pub(super) database: Stored,
    pub(super) export_error: Option<ExportError>,
    pub(super) fails_snapshots: bool,
    pub(super) random: Random,
}

/// An atomic change to the directory: a create, remove or rename.
#[derive(Clone, Debug)]
pub(super) struct Renaming {
    pub(super) removed: Option<String>,
    pub(super) added: Option<(String, u64)>,
}

impl Renaming {
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.removed
            .iter()
            .chain(self.added.iter().map(|file| &file.0))
    }

    pub(super) fn apply(&self, names: &mut Names) {
        if let Some(name) = &self.removed {
            names.remove(name);
        }
        names.extend(self.added.clone());
    }
}

/// Splits a path into its folder and file name.
pub(super) fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('/').unwrap_or(("", name))
}

impl Volume {
    pub(super) fn is_dead(&self) -> bool {
        self.fatal_call.is_some_and(|call| call < self.calls)
    }

    pub(super) fn begin_call(&mut self) -> io::Result<()> {
        let fails = self.failing_call == Some(self.calls);
        self.calls += 1;
        if fails || self.is_dead() {
            return Err(io::Error::other(INJECTED));
        }
        Ok(())
    }

    /// The contents that have a name or are open.
    pub(super) fn live(&self) -> impl Iterator<Item = &Content> {
        self.contents.values().filter(|content| content.users > 0)
    }

    pub(super) fn used(&self) -> u64 {
        self.live().map(Content::length).sum()
    }

    pub(super) fn reported_free(&self) -> u64 {
        let capacity = if self.is_capacity_hidden {
            u64::MAX
        } else {
            self.capacity
        };
        let free = capacity.saturating_sub(self.used());
        free.min(self.spare.unwrap_or(u64::MAX))
    }

    pub(super) fn free(&self) -> u64 {
        let free = self.capacity.min(self.quota).saturating_sub(self.used());
        free.min(self.spare.unwrap_or(u64::MAX))
    }

    /// The error for a file that cannot grow.
    pub(super) fn overflow(&self) -> io::Error {
        if self.free() < self.reported_free() {
            self.shortage(ErrorKind::QuotaExceeded)
        } else {
            self.shortage(ErrorKind::StorageFull)
        }
    }

    fn shortage(&self, kind: ErrorKind) -> io::Error {
        match self.spare {
            Some(_) => io::Error::new(kind, format!("{kind}: {FILLED}")),
            None => kind.into(),
        }
    }

    pub(super) fn find(&self, name: &str) -> io::Result<u64> {
        Ok(*self.names.get(name).ok_or(ErrorKind::NotFound)?)
    }

    pub(super) fn content(&mut self, number: u64) -> &mut Content {
        self.contents.entry(number).or_default()
    }

    pub(super) fn create(&mut self, name: &str) -> io::Result<u64> {
        if self.live().count() as u64 >= self.inodes && !self.names.contains_key(name) {
            return Err(self.shortage(ErrorKind::StorageFull));
        }
        self.created += 1;
        self.rename(None, Some((name, self.created)))?;
        Ok(self.created)
    }

    pub(super) fn rename(
        &mut self,
        removed: Option<&str>,
        added: Option<(&str, u64)>,
    ) -> io::Result<()> {
        if let Some((folder, _)) = added.and_then(|(name, _)| name.rsplit_once('/')) {
            self.find(folder)?;
        }
        self.begin_call()?;
        for name in removed.into_iter().chain(added.map(|(name, _)| name)) {
            if let Some(number) = self.names.remove(name) {
                self.content(number).users -= 1;
            }
        }
        if let Some((name, number)) = added {
            self.names.insert(name.to_owned(), number);
            self.content(number).users += 1;
        }
        self.unsynced.push(Renaming {
            removed: removed.map(str::to_owned),
            added: added.map(|(name, number)| (name.to_owned(), number)),
        });
        Ok(())
    }

    pub(super) fn restore_snapshots(&mut self) {
        for (name, number) in self.names.clone() {
            if let Some(file) = name.strip_prefix("aside/damaged/snapshots.")
                && let former = format!("snapshots/{}", file.split('.').next().unwrap_or(file))
                && self.contents[&number].is_damaged()
                && !self.names.contains_key(&former)
            {
                let renaming = Renaming {
                    removed: Some(name),
                    added: Some((former, number)),
                };
                renaming.apply(&mut self.names);
                self.unsynced.push(renaming);
            }
        }
    }

    /// Frees the contents that are unreachable even after a power cut.
    pub(super) fn sweep(&mut self) {
        let added = self
            .unsynced
            .iter()
            .filter_map(|renaming| Some(&renaming.added.as_ref()?.1));
        let named = added.chain(self.stable_names.values());
        self.contents.retain(|number, content| {
            content.users > 0 || named.clone().any(|content| content == number)
        });
    }
}
