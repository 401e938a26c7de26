//! Compacts the log when the application asks for it, instead of when it has grown.
//!
//! A request names a target: the last entry that was committed when it arrived. It needs a snapshot
//! of that entry, and then the deletion of the log files before that snapshot. Every request gets
//! exactly one reply, because its sender waits without a time limit.

use std::collections::VecDeque;

use raft_core::LogIndex;

use super::Snapshots;
use crate::invariants::{Violation, ensure};
use crate::member::admin::{CompactError, MAX_WAITING, Reply, Token};
use crate::member::context::Context;
use crate::member::io::Notice;
use crate::member::markers::Marker;
use crate::member::replication::log::Log;

/// Each request with its target, in ascending order.
#[derive(Default)]
pub(super) struct Demands(VecDeque<(Token, LogIndex)>);

pub(crate) fn reply(cx: &mut Context, token: Token, result: Result<LogIndex, CompactError>) {
    cx.notify(Notice::Reply(token, Reply::Compacted(result)));
}

impl Demands {
    pub(super) fn check(&self) -> Result<(), Violation> {
        let targets = self.0.iter().map(|(_, target)| target);
        ensure(
            targets.is_sorted(),
            "no request to compact waits behind one with a later target",
        )
    }
}

impl Snapshots {
    pub(crate) fn demand(&mut self, cx: &mut Context, token: Token) {
        if self.demands.0.len() >= MAX_WAITING {
            return reply(cx, token, Err(CompactError::Busy));
        }
        let target = cx.state().commit();
        self.demands.0.push_back((token, target));
        self.compaction.demanded = target;
    }

    pub(crate) fn refuse_demands(&mut self, cx: &mut Context, error: CompactError) {
        self.compaction.demanded = LogIndex(0);
        for (token, _) in self.demands.0.drain(..) {
            reply(cx, token, Err(error));
        }
    }

    /// Call this before the log is trimmed.
    pub(super) fn poll_demands(&mut self, cx: &mut Context, log: &Log) {
        while let Some(&(token, target)) = self.demands.0.front() {
            if cx.is_joining() || cx.snapshot_kind.is_missing() || !self.has_state() {
                return self.refuse_demands(cx, CompactError::NoState);
            }
            let snapshot = self.compaction.position();
            let emptied = self.retention.emptied();
            if snapshot.unwrap_or_default().index < target {
                if self.compaction.demanded < target {
                    self.refuse_demands(cx, CompactError::SnapshotFailed);
                }
                return;
            }
            if emptied < target {
                return self.retention.keep_nothing();
            }
            // The log is measured after each deletion, so the files are gone then.
            if !log.is_measured() {
                return;
            }
            cx.mark(Marker::CompactedOnDemand);
            self.demands.0.pop_front();
            reply(cx, token, Ok(emptied));
        }
    }
}
