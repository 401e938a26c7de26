//! Follows an export that is being written, and notices if it hangs. A large export may take hours,
//! so only silence counts.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_core::LogPosition;
use tracing::warn;

use crate::files::snapshots::Snapshot;
use crate::medium::{CheckImage, checked};
use crate::member::context::Context;
use crate::member::jobs::{ImageTask, Task};
use crate::member::markers::Marker;
use crate::member::times;
use crate::storage::WriteImage;

pub(super) struct Writing {
    export: Snapshot,
    began: Duration,
    stage: Stage,
    /// How many bytes the job has tried to write. It cannot return a result before it ends.
    bytes: Arc<AtomicU64>,
}

enum Stage {
    /// The state machine syncs the database, and pins its state.
    Pinning,
    /// The checkpoint is being written.
    Pinned(WriteImage, CheckImage),
    /// `seen` is the number of bytes at the latest tick. The silence grows with each tick, not with
    /// the clock, so that a process that was suspended raises no alarm.
    Running {
        seen: u64,
        silence: Duration,
    },
    Hanging {
        seen: u64,
    },
}

struct Counted<'a>(&'a mut dyn Write, &'a AtomicU64);

impl Write for Counted<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.0.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Stage {
    fn running(seen: u64) -> Stage {
        let silence = Duration::ZERO;
        Stage::Running { seen, silence }
    }
}

impl Writing {
    pub(super) fn new(cx: &Context, export: Snapshot) -> Writing {
        Writing {
            export,
            began: cx.now,
            stage: Stage::Pinning,
            bytes: Arc::default(),
        }
    }

    pub(super) fn position(&self) -> LogPosition {
        self.export.position
    }

    pub(super) fn duration(&self, cx: &Context) -> Duration {
        cx.since(self.began)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.stage, Stage::Running { .. } | Stage::Hanging { .. })
    }

    pub(super) fn hangs(&self) -> bool {
        matches!(self.stage, Stage::Hanging { .. })
    }

    pub(super) fn pinned(&mut self, image: WriteImage, check: CheckImage) {
        self.stage = Stage::Pinned(image, check);
    }

    pub(super) fn run(&mut self, cx: &mut Context) {
        if let Stage::Pinned(image, check) = std::mem::replace(&mut self.stage, Stage::running(0)) {
            let export = self.export.clone();
            let bytes = Arc::clone(&self.bytes);
            let counted: WriteImage = Box::new(move |to| image(&mut Counted(to, &bytes)));
            cx.run(Task::Image(ImageTask::Write(
                export,
                checked(counted, check),
            )));
        }
    }

    /// Called once per election timeout.
    pub(super) fn tick(&mut self, cx: &Context) {
        let bytes = self.bytes();
        let timeout = cx.election_timeout();
        match &mut self.stage {
            Stage::Running { seen, .. } | Stage::Hanging { seen } if *seen != bytes => {
                self.stage = Stage::running(bytes)
            }
            Stage::Running { silence, .. }
                if *silence < times::MIN_EXPORT_HANG.max(times::HANG_TIMEOUTS * timeout) =>
            {
                *silence += timeout
            }
            Stage::Running { silence, .. } => {
                let node = cx.id.0;
                let seconds = silence.as_secs();
                let remedy = "find out what the export waits for, and restart the node; until then it cannot serve other members";
                warn!(event = "export_hangs", node, bytes, seconds, remedy);
                cx.mark(Marker::ExportHangs);
                self.stage = Stage::Hanging { seen: bytes };
            }
            Stage::Pinning | Stage::Pinned(..) | Stage::Hanging { .. } => {}
        }
    }
}
