//! Traces a node as JSON lines: each event and action of the core with its time, and the state
//! after each event. The module `driver::trace` of raft-core describes the format, and
//! `raft-sim view` renders it.
//!
//! A separate thread writes the file, because a slow disk must not stall the node. If that thread
//! falls too far behind, records are dropped, and the trace says how many.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, sync_channel};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raft_core::state::State;
use raft_core::trace::{Header, Record, What};
use raft_core::{Config, Membership, NodeId};
use raft_files::Owner;
use tracing::warn;

use crate::clock::Instant;

/// The capacity of the record queue, enough for a few seconds of heartbeats.
const QUEUE_CAPACITY: usize = 8192;
/// At this size, the file is renamed to FILE.1, replacing any previous one.
pub(crate) const MAX_FILE: u64 = 256 << 20;
/// How long shutdown waits for the last records to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The trace of a running node.
pub(crate) struct Trace {
    node: NodeId,
    began: Instant,
    /// `None` once the node has stopped.
    records: Option<SyncSender<Record>>,
    /// Records dropped since the last written one.
    dropped: u64,
    /// Disconnects when everything is written.
    written: Receiver<()>,
}

impl Trace {
    /// Opens the file, appends to it, and starts the writer.
    pub(crate) fn start(path: &Path, config: &Config, members: &Membership) -> io::Result<Trace> {
        let began = Instant::now();
        let unix_time = SystemTime::now().duration_since(UNIX_EPOCH);
        let header = Header {
            node: Some(config.id()),
            unix_time: Some(nanos(unix_time.unwrap_or_default())),
            ..Header::of_config(config, members.voters())
        };
        let header = serde_json::to_string(&header)?;
        let mut writer = Writer::open(path, header, MAX_FILE)?;
        let (records, waiting) = sync_channel(QUEUE_CAPACITY);
        let (done, written) = sync_channel(0);
        std::thread::Builder::new()
            .name("raft-trace".to_owned())
            .spawn(move || {
                let _done = done;
                if let Err(error) = writer.write_all(&waiting) {
                    let path = writer.path.display();
                    let remedy = "free disk space, and restart the node to resume tracing";
                    warn!(event = "trace_failed", path = %path, error = %error, remedy);
                }
            })?;
        Ok(Trace {
            node: config.id(),
            began,
            records: Some(records),
            dropped: 0,
            written,
        })
    }

    pub(crate) fn push(&mut self, what: What, state: Option<State>) {
        if self.dropped > 0 {
            let count = self.dropped;
            if !self.try_send(What::Dropped { count }, None) {
                self.dropped += 1;
                return;
            }
            self.dropped = 0;
        }
        if !self.try_send(what, state) {
            self.dropped += 1;
        }
    }

    /// Returns false if the queue is full. After the writer has failed, records are silently
    /// discarded.
    fn try_send(&self, what: What, state: Option<State>) -> bool {
        let record = Record {
            t: nanos(Instant::now().saturating_duration_since(self.began)),
            node: self.node,
            what,
            state,
        };
        let Some(records) = &self.records else {
            return true;
        };
        !matches!(records.try_send(record), Err(TrySendError::Full(_)))
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.records = None;
        // The writer never sends; it disconnects the channel when it is done.
        let _ = self.written.recv_timeout(FLUSH_TIMEOUT);
    }
}

/// Writes lines, and rotates the file when it is full.
struct Writer {
    path: PathBuf,
    header: String,
    out: BufWriter<File>,
    size: u64,
    max: u64,
}

impl Writer {
    fn open(path: &Path, header: String, max: u64) -> io::Result<Writer> {
        let existed = path.exists();
        let owner = Owner::of(path);
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        if !existed {
            owner.give(path);
        }
        let size = file.metadata()?.len();
        let mut writer = Writer {
            path: path.to_owned(),
            out: BufWriter::new(file),
            size,
            max,
            header,
        };
        writer.line(&writer.header.clone())?;
        writer.out.flush()?;
        Ok(writer)
    }

    /// Writes records until the node has stopped.
    fn write_all(&mut self, records: &Receiver<Record>) -> io::Result<()> {
        loop {
            let record = match records.try_recv() {
                Ok(record) => record,
                Err(TryRecvError::Disconnected) => return self.out.flush(),
                Err(TryRecvError::Empty) => {
                    // Flush before waiting, so that readers see all records.
                    self.out.flush()?;
                    match records.recv() {
                        Ok(record) => record,
                        Err(_) => return Ok(()),
                    }
                }
            };
            self.line(&serde_json::to_string(&record)?)?;
            if self.size >= self.max {
                self.rotate()?;
            }
        }
    }

    fn line(&mut self, line: &str) -> io::Result<()> {
        self.size += line.len() as u64 + 1;
        self.out.write_all(line.as_bytes())?;
        self.out.write_all(b"\n")
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.out.flush()?;
        let mut aside = self.path.clone().into_os_string();
        aside.push(".1");
        let owner = Owner::of(&self.path);
        raft_files::rename(&self.path, aside.as_ref())?;
        *self = Writer::open(&self.path, std::mem::take(&mut self.header), self.max)?;
        owner.give(&self.path);
        Ok(())
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use getrandom::SysRng;
    use raft_core::{Event, HardState, LogPosition, Options, Raft};
    use rand_core::UnwrapErr;

    use super::*;

    fn config() -> Config {
        Config::new(NodeId(7), Options::default()).expect("a configuration")
    }

    fn members() -> Membership {
        Membership::new(&[NodeId(7)]).expect("a voter")
    }

    fn lines(path: &Path) -> Vec<serde_json::Value> {
        let text = std::fs::read_to_string(path).expect("a trace");
        let parse = |line| serde_json::from_str(line).expect("a JSON object a line");
        text.lines().map(parse).collect()
    }

    #[test]
    fn a_start_appends_to_the_trace() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("trace");
        for _ in 0..2 {
            let mut trace = Trace::start(&path, &config(), &members()).expect("a trace");
            trace.push(
                What::Event(Event::Pause),
                Some(
                    Raft::restore(
                        config(),
                        members(),
                        HardState::first_boot(),
                        LogPosition::default(),
                        UnwrapErr(SysRng),
                    )
                    .expect("a node")
                    .0
                    .state()
                    .clone(),
                ),
            );
            trace.push(What::Stopped {}, None);
        }
        let lines = lines(&path);
        assert_eq!(lines.len(), 6);
        for first in [&lines[0], &lines[3]] {
            assert_eq!(
                (&first["raft_trace"], &first["node"]),
                (&1.into(), &7.into())
            );
            assert_eq!(first["voters"], serde_json::json!([7]));
        }
        assert_eq!(lines[1]["event"], "Pause");
        assert_eq!(lines[1]["state"]["hard"]["current_term"], 0);
        assert!(lines[5]["stopped"].is_object());
    }

    #[test]
    fn a_full_trace_is_renamed_and_the_next_one_has_a_header() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("trace");
        let mut writer = Writer::open(&path, "{}".to_owned(), 500).expect("a writer");
        let (sender, receiver) = sync_channel(100);
        for t in 0..30 {
            let record = Record {
                t,
                node: NodeId(1),
                what: What::Synced {},
                state: None,
            };
            sender.send(record).expect("capacity");
        }
        drop(sender);
        writer.write_all(&receiver).expect("free space");
        let now = lines(&path);
        let aside = lines(&dir.path().join("trace.1"));
        assert_eq!(now[0], serde_json::json!({}));
        assert_eq!(aside[0], serde_json::json!({}));
        assert_eq!(now.last().map(|line| &line["t"]), Some(&29.into()));
        let size = |path: &Path| std::fs::metadata(path).expect("a file").len();
        assert!(size(&path) < 600 && size(&dir.path().join("trace.1")) < 600);
    }

    #[test]
    fn dropped_records_are_counted_in_the_trace() {
        let (records, waiting) = sync_channel(1);
        let (done, written) = sync_channel(0);
        let mut trace = Trace {
            node: NodeId(1),
            began: Instant::now(),
            records: Some(records),
            dropped: 0,
            written,
        };
        for _ in 0..4 {
            trace.push(What::Synced {}, None);
        }
        assert_matches!(
            waiting.recv(),
            Ok(Record {
                what: What::Synced {},
                ..
            })
        );
        trace.push(What::Synced {}, None);
        let next = waiting.recv().expect("a record");
        assert_matches!(next.what, What::Dropped { count: 3 });
        drop(done);
    }
}
