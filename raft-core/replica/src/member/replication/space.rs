//! Full disks: which requests are refused, and when a leader gives way.

use std::time::Duration;

use raft_core::NodeId;
use tracing::info;

use super::frames::Note;
use super::links::Links;
use super::log::Log;
use crate::member::context::Context;
use crate::member::handover::Handover;
use crate::member::io::{News, Notice};

/// How long a leader that gave way for lack of room does not do so again, unless it had room in between. A preferred voter
/// leads again soon.
const REST: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Space {
    is_full: bool,
    /// How many requests were refused for lack of room.
    refused: u64,
    gave_way: Option<Duration>,
}

impl Space {
    pub(super) fn has_room(&self) -> bool {
        !self.is_full
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused
    }

    pub(super) fn measure(&mut self, cx: &Context, log: &Log) {
        self.is_full = log.free() < cx.settings.limits.segment();
        self.gave_way = self
            .gave_way
            .filter(|at| self.is_full && cx.since(*at) < REST);
    }

    /// If this member leads, all members refuse new commands for a while, and if not, only this one does.
    pub(super) fn refuse(&mut self, cx: &mut Context, links: &mut Links) {
        self.refused += 1;
        cx.notify(Notice::Caller(News::Full));
        if cx.leads() {
            for follower in cx.state().membership().peers_of(cx.id).collect::<Vec<_>>() {
                links.send_note(cx, follower, Note::Full);
            }
        }
    }

    /// A follower that has room offers to take over.
    pub(super) fn leader_is_full(&self, cx: &mut Context, links: &mut Links, leader: NodeId) {
        cx.notify(Notice::Caller(News::Full));
        if self.has_room() {
            links.send_note(cx, leader, Note::HasRoom);
        }
    }

    /// Gives way to a follower that has room, if this leader still has none.
    pub(super) fn give_way(&mut self, cx: &mut Context, handover: &mut Handover, to: NodeId) {
        if self.is_full && self.gave_way.is_none() && handover.transfer(cx, Some(to)).is_ok() {
            self.gave_way = Some(cx.now);
            info!(event = "giving_way", node = cx.id.0, to = to.0);
        }
    }
}
