//! The logger, which writes one line of logfmt or JSON per event to standard error.
//!
//! A separate thread writes the lines, so that a blocked reader cannot stall the node. If the queue
//! overflows, lines are dropped, and a `lines_dropped` event says how many.

mod line;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::Write as _;
use std::mem::take;
use std::panic::PanicHookInfo;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::output::{FLUSH_TIMEOUT, print_or_give_up};
use line::Style;

pub(crate) use line::Format;

/// The capacity of the queue, in lines.
const QUEUE_CAPACITY: usize = 1024;

/// Logs all events of `level` and above from now on.
pub(crate) fn start(level: Level, format: Format) -> std::io::Result<Log> {
    let style = Style::of_stderr(format);
    let queue = Arc::<Queue>::default();
    let log = Log(Arc::clone(&queue));
    let writer = Arc::clone(&queue);
    thread::Builder::new()
        .name("raft-stderr".to_owned())
        .spawn(move || writer.write_all(style))?;
    // This fails if a logger is already installed, which then stays in use.
    let _ = tracing::subscriber::set_global_default(Logger {
        level,
        style,
        queue,
    });
    std::panic::set_hook(Box::new(report_panic));
    Ok(log)
}

/// Replaces the default hook, in which a thread would hang on a blocked standard error, so that the
/// node neither worked nor exited.
fn report_panic(panic: &PanicHookInfo<'_>) {
    let thread = thread::current();
    let backtrace = Backtrace::capture();
    let mut text = format!(
        "thread '{}' {panic}\n",
        thread.name().unwrap_or("<unnamed>")
    );
    if backtrace.status() == BacktraceStatus::Captured {
        text += &backtrace.to_string();
    }
    print_or_give_up(&text);
}

/// A guard that flushes the queued lines when it is dropped.
#[must_use]
pub(crate) struct Log(Arc<Queue>);

impl Drop for Log {
    fn drop(&mut self) {
        let busy = |waiting: &mut Waiting| waiting.writing || !waiting.lines.is_empty();
        let queue = &self.0;
        let _ = queue
            .changed
            .wait_timeout_while(queue.lock(), FLUSH_TIMEOUT, busy);
    }
}

#[derive(Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    lines: Vec<String>,
    /// Number of lines dropped after `lines`.
    dropped: u64,
    /// Whether the thread is still writing lines that it has dequeued.
    writing: bool,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, line: String) {
        let mut waiting = self.lock();
        if waiting.dropped == 0 && waiting.lines.len() < QUEUE_CAPACITY {
            waiting.lines.push(line);
        } else {
            waiting.dropped += 1;
        }
        self.changed.notify_all();
    }

    fn write_all(&self, style: Style) {
        loop {
            let mut waiting = self.lock();
            waiting.writing = false;
            self.changed.notify_all();
            let idle = |waiting: &mut Waiting| waiting.lines.is_empty();
            let woken = self.changed.wait_while(waiting, idle);
            let mut waiting = woken.unwrap_or_else(PoisonError::into_inner);
            let mut lines = take(&mut waiting.lines);
            let dropped = take(&mut waiting.dropped);
            waiting.writing = true;
            drop(waiting);
            if dropped > 0 {
                let mut line = style.begin(Level::WARN);
                line.add("event", "lines_dropped".into());
                line.add("count", dropped.into());
                lines.push(line.end());
            }
            for line in lines {
                // Use one write per line, so that the output of several processes does not
                // interleave. An error must not stop the node.
                let _ = std::io::stderr().write_all(line.as_bytes());
            }
        }
    }
}

struct Logger {
    level: Level,
    style: Style,
    queue: Arc<Queue>,
}

impl Subscriber for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // Filter by target, because other libraries log every packet.
        *metadata.level() <= self.level && metadata.target().starts_with("raft")
    }

    fn max_level_hint(&self) -> Option<tracing::level_filters::LevelFilter> {
        Some(self.level.into())
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = self.style.begin(*event.metadata().level());
        event.record(&mut line);
        self.queue.push(line.end());
    }

    // The node has no spans.
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
