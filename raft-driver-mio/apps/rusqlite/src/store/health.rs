//! Confirms suspected damage, and turns it and a lack of space into conditions of the member.
//!
//! Only the upkeep of the current file reports, so a late finding in a file that an import has
//! replaced changes nothing.

use std::sync::{Arc, OnceLock, atomic::Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fs, io::Write, path::PathBuf};

use raft_driver_mio::status::Condition;
use rusqlite::InterruptHandle;

use super::{damage, files, pool::OpenFile, schedule::Sizes};
use crate::{Procedure, session::Guarded};

/// The pause after a check, as a multiple of its duration. A query on a mismatched index raises the
/// suspicion each time that it runs.
const PAUSE_FACTOR: u32 = 20;

/// Adds a condition to the member's status, or ends it.
pub(crate) type SetCondition = Box<dyn Fn(Condition, bool) + Send + Sync>;

pub(super) struct Monitor<P> {
    file: Arc<OpenFile<P>>,
    check: Check,
    is_damaged: bool,
    is_crowded: bool,
}

enum Check {
    NotBefore(Instant),
    /// It has a thread of its own, because checkpoints must continue meanwhile. The thread returns
    /// its duration.
    Running(JoinHandle<Duration>, Arc<OnceLock<InterruptHandle>>),
}

impl<P: Procedure> Monitor<P> {
    /// After a restart, a member that was damaged counts as such until a check finds it intact. It
    /// could otherwise be elected.
    pub(super) fn new(file: Arc<OpenFile<P>>) -> Self {
        let mut monitor = Monitor {
            file,
            check: Check::NotBefore(Instant::now()),
            is_damaged: false,
            is_crowded: false,
        };
        if let Ok(finding) = fs::read_to_string(monitor.mark()) {
            monitor.file.damage.checked(Instant::now(), Some(finding));
            monitor.record_damage();
            monitor.start_check();
        }
        monitor
    }

    fn mark(&self) -> PathBuf {
        files::with_suffix(&self.file.path, files::DAMAGED)
    }

    pub(super) fn poll(&mut self, sizes: Option<Sizes>) {
        self.record_damage();
        self.poll_check();
        if let Some(sizes) = sizes {
            let is_crowded = !sizes.rebuild_fits(self.is_crowded);
            if is_crowded && !self.is_crowded {
                let path = self.file.path.display();
                let remedy = "enlarge the disk to four times the database before a migration rebuilds a large table, and update or delete rows in parts";
                tracing::warn!(
                    event = "sqlite_rebuild_would_not_fit",
                    %path,
                    bytes = sizes.database,
                    free = sizes.free,
                    remedy
                );
            }
            self.is_crowded = is_crowded;
        }
        if let Some(set) = self.file.owner.set_condition.get() {
            set(Condition::DatabaseDamaged, self.is_damaged);
            set(Condition::RebuildWouldNotFit, self.is_crowded);
        }
    }

    /// If the mark cannot be written or is lost, the comparison after the next start finds the
    /// damage again.
    fn record_damage(&mut self) {
        let finding = self.file.damage.finding();
        let path = self.file.path.display();
        match (self.is_damaged, &finding) {
            (false, Some(reason)) => {
                let _ = files::create(&self.mark())
                    .and_then(|mut mark| mark.write_all(reason.as_bytes()));
                tracing::error!(event = "sqlite_damaged", %path, reason, remedy = damage::REMEDY);
            }
            (true, None) => {
                let _ = fs::remove_file(self.mark());
                tracing::info!(event = "sqlite_intact", %path);
            }
            _ => {}
        }
        self.is_damaged = finding.is_some();
    }

    fn poll_check(&mut self) {
        let now = Instant::now();
        self.check = match std::mem::replace(&mut self.check, Check::NotBefore(now)) {
            Check::Running(thread, _) if thread.is_finished() => {
                Check::NotBefore(now + PAUSE_FACTOR * thread.join().unwrap_or_default())
            }
            check => check,
        };
        if matches!(self.check, Check::NotBefore(due) if due <= now)
            && self.file.damage.is_suspected.swap(false, Relaxed)
            && !self.is_damaged
        {
            self.start_check();
        }
    }

    fn start_check(&mut self) {
        let interrupt = Arc::new(OnceLock::new());
        let file = Arc::clone(&self.file);
        let handle = Arc::clone(&interrupt);
        let check = move || {
            let began = Instant::now();
            let result = Guarded::<P>::open(&file.path, false).and_then(|session| {
                handle.get_or_init(|| session.db().get_interrupt_handle());
                damage::find(session.db())
            });
            match damage::or_corruption(result) {
                Ok(finding) => file.checked(began, finding),
                Err(_) => file.damage.is_suspected.store(true, Relaxed),
            }
            began.elapsed()
        };
        match thread::Builder::new()
            .name("raft-check".into())
            .spawn(check)
        {
            Ok(thread) => self.check = Check::Running(thread, interrupt),
            Err(_) => self.file.damage.is_suspected.store(true, Relaxed),
        }
    }

    /// A running check would keep the directory locked.
    pub(super) fn stop(mut self) {
        while let Check::Running(thread, interrupt) = &self.check
            && !thread.is_finished()
        {
            interrupt.get().inspect(|handle| handle.interrupt());
            thread::sleep(damage::INTERRUPT_INTERVAL);
        }
        self.record_damage();
    }
}
