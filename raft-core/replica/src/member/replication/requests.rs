//! The requests of callers: a follower forwards them, and a leader stamps and proposes them.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::applier::Applier;
use super::frames::Frame;
use super::links::Links;
use super::log::Log;
use crate::member::context::Context;
use crate::member::invariants::{MAX_RECOUNTED, Violation, ensure};
use crate::member::packet::Channel;
use crate::member::space::{Admission, Space};
use crate::member::startup::contents::RequestChecks;
use crate::stamp::{Clock, Stamp};

/// How many requests share a proposal at most.
const MAX_PROPOSED: usize = 256;

pub(crate) struct Requests {
    /// Each with whether it is known to be readable.
    waiting: VecDeque<(Bytes, bool)>,
    bytes: usize,
    /// The size of this leader's entries that are not committed yet.
    uncommitted: usize,
    /// The cluster's time, as this leader continues it.
    clock: Clock,
    seed: u64,
    checks: RequestChecks,
}

impl Requests {
    pub(crate) fn new(checks: RequestChecks, seed: u64) -> Requests {
        Requests {
            waiting: VecDeque::new(),
            bytes: 0,
            uncommitted: 0,
            clock: Clock::new(Duration::ZERO),
            seed,
            checks,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let sizes = self.waiting.iter().map(|(request, _)| request.len());
        ensure(
            self.waiting.len() > MAX_RECOUNTED || sizes.sum::<usize>() == self.bytes,
            "the byte counter of the requests matches their queue",
        )
    }

    pub(crate) fn push(&mut self, cx: &Context, request: Bytes, is_checked: bool) {
        // The caller repeats a request that finds no room.
        if self.bytes < cx.settings.limits.backlog && !request.is_empty() {
            self.bytes += request.len();
            self.waiting.push_back((request, is_checked));
        }
    }

    fn pop(&mut self) -> Option<(Bytes, bool)> {
        let request = self.waiting.pop_front()?;
        self.bytes -= request.0.len();
        Some(request)
    }

    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
        self.bytes = 0;
    }

    pub(crate) fn begin_to_lead(&mut self, cx: &Context, applier: &Applier) {
        self.clock = Clock::new(cx.now);
        self.uncommitted = 0;
        self.follow_time(cx, applier);
    }

    /// Entries of earlier leaders may show a later time.
    pub(crate) fn follow_time(&mut self, cx: &Context, applier: &Applier) -> Duration {
        self.clock.time(applier.applied().time, cx.now)
    }

    pub(crate) fn uncommitted(&self, cx: &Context) -> usize {
        if cx.leads() { self.uncommitted } else { 0 }
    }

    pub(crate) fn committed(&mut self, bytes: usize) {
        self.uncommitted = self.uncommitted.saturating_sub(bytes);
    }

    pub(crate) fn forward(&mut self, cx: &mut Context, links: &mut Links) {
        let Some(leader) = cx.state().leader().filter(|leader| *leader != cx.id) else {
            // The callers repeat them to the next leader.
            return self.clear();
        };
        while !self.waiting.is_empty()
            && links.request_credit(cx, leader, Channel::Ordered)
            && let Some((request, _)) = self.pop()
        {
            links.send_frame(cx, leader, &Frame::Request(request));
        }
    }

    pub(crate) fn propose(
        &mut self,
        cx: &mut Context,
        applier: &Applier,
        links: &mut Links,
        log: &Log,
        space: &mut Space,
    ) {
        if cx.node.raft().proposal_refusal().is_some() {
            return;
        }
        let (mut contents, before) = (Vec::new(), self.uncommitted);
        while contents.len() < MAX_PROPOSED
            && self.uncommitted.max(applier.backlog()) < cx.settings.limits.uncommitted
            && let Some((request, is_checked)) = self.pop()
        {
            let bytes = (self.uncommitted - before + request.len()) as u64;
            match space.admit(cx, links, log, bytes, contents.is_empty(), || {
                (self.checks.shrinks)(&request)
            }) {
                Admission::Take => {}
                Admission::Refuse => continue,
                Admission::Wait => {
                    self.bytes += request.len();
                    self.waiting.push_front((request, is_checked));
                    break;
                }
            }
            if !is_checked && !(self.checks.can_read)(&request) {
                // As an entry, it would stop all members.
                cx.warn_of_drop("request_unreadable", None);
                continue;
            }
            let stamp = Stamp {
                time: self.follow_time(cx, applier),
                seed: self.next_seed(),
                version: applier.applied().version,
            };
            let entry = stamp.entry(&request);
            self.uncommitted += entry.len();
            contents.push(Some(entry.into()));
        }
        if !contents.is_empty() {
            // Only a log without a next index refuses them now.
            let _ = cx.propose(contents);
        }
    }

    /// SplitMix64.
    fn next_seed(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.seed ^ (self.seed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }
}
