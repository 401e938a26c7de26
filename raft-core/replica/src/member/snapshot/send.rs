//! Snapshots on their way to followers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{AppendResult, LogIndex, LogPosition, Membership, NodeId, SendMode};

use super::compaction::Compaction;
use crate::member::context::Context;
use crate::member::jobs::{Task, TransferTask};
use crate::member::packet::{Channel, Packet};
use crate::member::replication::frames::{Note, bulk_header};
use crate::member::replication::links::Links;

/// How long a snapshot stays for a follower that is silent.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Uploads {
    by_follower: BTreeMap<NodeId, Loan>,
    /// The members whose latest answer showed that they have a log.
    with_log: BTreeSet<NodeId>,
    attempts: u64,
    /// How many checks of sent snapshots are under way.
    checks: usize,
}

struct Loan {
    position: LogPosition,
    until: Duration,
    upload: Option<Upload>,
    /// Whether a part was sent, but not all.
    is_begun: bool,
    /// How often the follower has asked for the file from its beginning.
    starts: u32,
}

struct Upload {
    attempt: u64,
    offset: u64,
    has_begun: bool,
    is_reading: bool,
}

impl Uploads {
    /// The snapshots that followers are fetching.
    pub(crate) fn positions(&self) -> impl Iterator<Item = LogPosition> {
        self.by_follower.values().map(|loan| loan.position)
    }

    /// The last entry that each follower has, or will have with its snapshot.
    pub(crate) fn reached(&self, cx: &Context) -> Vec<LogIndex> {
        let reached = |id| {
            let progress = cx
                .progress(id)
                .filter(|it| cx.is_in_touch(id) && !it.lost_entries)?;
            match progress.mode {
                SendMode::Stream => Some(progress.matched),
                SendMode::Probe => Some(LogIndex(progress.next.0.saturating_sub(1))),
                SendMode::Snapshot => None,
            }
        };
        let followers = cx.state().membership().peers_of(cx.id).filter_map(reached);
        followers
            .chain(self.positions().map(|position| position.index))
            .collect()
    }

    pub(crate) fn answered(&mut self, cx: &Context, from: NodeId, result: AppendResult) {
        match result != AppendResult::NoBase && cx.progress(from).is_some_and(|it| !it.lost_entries)
        {
            true => self.with_log.insert(from),
            false => self.with_log.remove(&from),
        };
    }

    /// Offers a snapshot, or lets one be written. The follower asks again.
    pub(crate) fn offer(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        compaction: &mut Compaction,
        to: NodeId,
        at_least: LogPosition,
    ) {
        if !cx.leads() || self.checks > 0 {
            return;
        }
        // After a broken link, a follower goes on with the snapshot of which it has a part.
        let begun = self
            .by_follower
            .get(&to)
            .filter(|loan| loan.is_begun && loan.position >= at_least);
        if let Some(&Loan { position, .. }) = begun
            && cx
                .state()
                .members_at(position.index)
                .is_some_and(|members| self.shows_vote(cx, to, members))
        {
            return links.send_note(cx, to, Note::HaveSnapshot { position });
        }
        let newest = compaction
            .newest()
            .filter(|it| it.position >= at_least && self.shows_vote(cx, to, &it.members));
        let Some(position) = newest.map(|newest| newest.position) else {
            return compaction.want();
        };
        // The question may be older than the transfer that is under way.
        if self
            .by_follower
            .get(&to)
            .is_none_or(|loan| loan.upload.is_none())
        {
            self.lend(cx, to, position, None);
        }
        links.send_note(cx, to, Note::HaveSnapshot { position });
    }

    /// A node without a log refuses a snapshot that names it as a voter: it has lost its disk. A snapshot from before its promotion
    /// would let it vote again, without the entries that it had acknowledged.
    fn shows_vote(&self, cx: &Context, id: NodeId, snapshot: &Membership) -> bool {
        let votes = |members: &Membership| members.voters().any(|voter| voter == id);
        let state = cx.state();
        // No snapshot can show a promotion that is not committed, and the commit may need this voter.
        let is_promoted = state.members_at(state.commit()).is_some_and(votes);
        votes(snapshot) || !votes(state.membership()) || !is_promoted && self.with_log.contains(&id)
    }

    /// A follower has the bytes before `offset`, and asks for the rest.
    pub(crate) fn begin(
        &mut self,
        cx: &Context,
        compaction: &Compaction,
        to: NodeId,
        position: LogPosition,
        offset: u64,
    ) {
        let newest = compaction.newest().map(|newest| newest.position);
        if self.positions().chain(newest).any(|kept| kept == position) {
            self.attempts += 1;
            let upload = Some(Upload {
                attempt: self.attempts,
                offset,
                has_begun: false,
                is_reading: false,
            });
            self.lend(cx, to, position, upload);
        }
    }

    /// Reads the next piece for each channel that has room.
    pub(crate) fn serve(&mut self, cx: &mut Context, links: &mut Links) {
        let base = cx.state().log().map_or(LogIndex(0), |log| log.base().index);
        self.by_follower.retain(|id, loan| {
            let progress = cx.progress(*id).filter(|it| !it.lost_entries);
            if progress.is_some() && cx.is_in_touch(*id) {
                loan.until = cx.now + PATIENCE;
            }
            let has_arrived = progress
                .is_some_and(|it| it.mode == SendMode::Stream && it.matched >= loan.position.index);
            // Without the entries after it, the follower needs a newer snapshot anyway.
            loan.until > cx.now && !has_arrived && loan.position.index >= base
        });
        for (to, loan) in &mut self.by_follower {
            if let Some(upload) = loan.upload.as_mut().filter(|upload| !upload.is_reading)
                && links.request_credit(cx, *to, Channel::Bulk)
            {
                let (position, offset, limit) = (
                    loan.position,
                    upload.offset,
                    cx.settings.limits.packet as u64,
                );
                if !std::mem::replace(&mut upload.has_begun, true) {
                    links.send(cx, *to, Packet::BulkBegan(bulk_header(position, offset)));
                }
                upload.is_reading = true;
                cx.run(Task::Transfer(
                    upload.attempt,
                    TransferTask::Read {
                        position,
                        offset,
                        limit,
                    },
                ));
            }
        }
    }

    pub(crate) fn read(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        attempt: u64,
        piece: io::Result<Bytes>,
    ) {
        let piece = piece.unwrap_or_default();
        for (to, loan) in &mut self.by_follower {
            let Some(upload) = loan
                .upload
                .as_mut()
                .filter(|upload| upload.attempt == attempt)
            else {
                continue;
            };
            loan.until = cx.now + PATIENCE;
            (upload.offset, upload.is_reading) = (upload.offset + piece.len() as u64, false);
            loan.is_begun = !piece.is_empty();
            if piece.is_empty() {
                // After an error too: the follower checks the file.
                loan.upload = None;
                // A damaged file must not be sent over and over.
                self.checks += 1;
                cx.run(Task::Transfer(attempt, TransferTask::Check(loan.position)));
                return links.send(cx, *to, Packet::BulkEnded { complete: true });
            }
            return links.send(cx, *to, Packet::Bulk(piece));
        }
    }

    fn lend(&mut self, cx: &Context, to: NodeId, position: LogPosition, upload: Option<Upload>) {
        let earlier = self
            .by_follower
            .get(&to)
            .filter(|loan| loan.position == position);
        let is_start = upload.as_ref().is_some_and(|upload| upload.offset == 0);
        let loan = Loan {
            position,
            until: cx.now + PATIENCE,
            is_begun: false,
            starts: earlier.map_or(0, |loan| loan.starts) + u32::from(is_start),
            upload,
        };
        self.by_follower.insert(to, loan);
    }

    /// Whether a follower could not store its snapshot.
    pub(crate) fn is_stuck(&self) -> bool {
        self.by_follower.values().any(|loan| loan.starts > 1)
    }

    pub(crate) fn checked(&mut self) {
        self.checks = self.checks.saturating_sub(1);
    }

    pub(crate) fn broken(&mut self, peer: NodeId) {
        if let Some(loan) = self.by_follower.get_mut(&peer) {
            loan.upload.take_if(|upload| upload.has_begun);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.by_follower.clear();
        self.with_log.clear();
    }
}
