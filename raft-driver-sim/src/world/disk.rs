//! The simulated disk that holds a node's term and vote. Synced writes always survive a crash, and
//! an unsynced write may or may not. After only the process is killed, its successor may read an
//! unsynced write from the page cache.

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::{HardState, LogPosition};

use crate::random::{Chance, Random};
use crate::settings::{DiskOptions, Syncing};
use crate::time::nanos;

/// A disk with the state of one node.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) options: DiskOptions,
    pub(crate) durable: HardState,
    /// The end of the log that the application replicates itself. It is always durable.
    pub(crate) last_log: LogPosition,
    unsynced: Option<HardState>,
    pub(super) random: Random,
}

impl Disk {
    pub(crate) fn new(options: DiskOptions, random: Random) -> Self {
        Disk {
            options,
            durable: HardState::first_boot(),
            last_log: LogPosition::default(),
            unsynced: None,
            random,
        }
    }

    /// Starts a write. Returns the duration of its sync, which is zero if the write is durable
    /// already.
    pub(crate) fn write(&mut self, hard_state: HardState) -> Duration {
        if self.options.sync_max.is_zero() {
            self.durable = hard_state;
            return Duration::ZERO;
        }
        self.unsynced = Some(hard_state);
        self.sync_time()
    }

    /// A duration for a sync.
    pub(crate) fn sync_time(&mut self) -> Duration {
        self.draw(&(self.options.sync_min..=self.options.sync_max))
    }

    pub(crate) fn draw(&mut self, range: &RangeInclusive<Duration>) -> Duration {
        let least = nanos(*range.start());
        let most = nanos(*range.end());
        Duration::from_nanos(self.random.between(least, most))
    }

    pub(crate) fn is_syncing(&self) -> bool {
        self.unsynced.is_some()
    }

    /// Whether actions must wait for the sync.
    pub(crate) fn holds_actions(&self) -> bool {
        self.is_syncing() && self.options.syncing != Syncing::IsIgnored
    }

    /// Whether events must wait for the sync.
    pub(crate) fn holds_events(&self) -> bool {
        self.is_syncing() && self.options.syncing == Syncing::Blocks
    }

    /// Simulates killing the process. An unsynced write either stays in the page cache or was never
    /// issued.
    pub(crate) fn kill(&mut self) {
        if self.random.chance(Chance::percent(50)) {
            self.unsynced = None;
        }
    }

    /// Reads the state for a new process. It syncs first, because the last write of the previous
    /// process may be in the page cache only.
    pub(crate) fn open(&mut self) -> HardState {
        self.synced();
        self.durable
    }

    pub(crate) fn synced(&mut self) {
        if let Some(hard_state) = self.unsynced.take() {
            self.durable = hard_state;
        }
    }

    /// Simulates a power loss. An unsynced write is either lost or complete, because the file is
    /// replaced atomically.
    pub(crate) fn crash(&mut self) {
        if let Some(hard_state) = self.unsynced.take()
            && self.random.chance(Chance::percent(50))
        {
            self.durable = hard_state;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Stream;
    use raft_core::Term;

    fn state(term: u64) -> HardState {
        HardState {
            current_term: Term(term),
            ..HardState::first_boot()
        }
    }

    /// What the disk holds after a write of term 2 over term 1 that is under way, and these steps.
    fn terms_after(steps: impl Fn(&mut Disk)) -> Vec<u64> {
        let options = DiskOptions {
            sync_max: Duration::from_millis(1),
            ..DiskOptions::default()
        };
        let mut terms: Vec<u64> = (0..40)
            .map(|seed| {
                let mut disk = Disk::new(options, Random::new(seed, Stream::Disk { index: 0 }));
                disk.write(state(1));
                disk.synced();
                disk.write(state(2));
                steps(&mut disk);
                disk.durable.current_term.0
            })
            .collect();
        terms.sort_unstable();
        terms.dedup();
        terms
    }

    #[test]
    fn an_unsynced_write_may_or_may_not_survive_a_crash() {
        assert_eq!(terms_after(Disk::crash), [1, 2]);
    }

    #[test]
    fn a_write_of_a_killed_process_is_durable_only_once_its_successor_has_synced_it() {
        let killed_late = |disk: &mut Disk| {
            disk.kill();
            assert_eq!(disk.durable, state(1));
            disk.is_syncing()
        };
        let lost = terms_after(|disk| {
            let visible = killed_late(disk);
            disk.crash();
            assert!(visible || disk.durable == state(1));
        });
        assert_eq!(lost, [1, 2]);
        let kept = terms_after(|disk| {
            let visible = killed_late(disk);
            let read = disk.open();
            assert_eq!(read, state(if visible { 2 } else { 1 }));
            disk.crash();
            assert_eq!(disk.durable, read);
        });
        assert_eq!(kept, [1, 2]);
    }
}
