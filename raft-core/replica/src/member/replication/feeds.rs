//! A leader's entries on their way to the followers.

use std::collections::{BTreeMap, VecDeque};

use raft_core::{
    AppendEntries, AppendEntriesResponse, AppendResult, Entries, LogIndex, LogPosition, Message,
    NodeId,
};

use super::frames::{Frame, MAX_ENTRIES};
use super::links::Links;
use super::log::{Log, size};
use crate::member::context::{Contents, Context};
use crate::member::packet::{Channel, Packet};

/// How many messages may wait for a follower. They hold positions only. Raft repairs the loss of further ones.
const MAX_WAITING: usize = 64;

#[derive(Default)]
pub(super) struct Feeds(BTreeMap<NodeId, Feed>);

#[derive(Default)]
struct Feed {
    waiting: VecDeque<AppendEntries>,
}

impl Feeds {
    pub(super) fn send(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        log: &Log,
        to: NodeId,
        message: AppendEntries,
    ) {
        let feed = self.0.entry(to).or_default();
        feed.push(message);
        feed.serve(cx, links, log, to);
    }

    pub(super) fn serve(&mut self, cx: &mut Context, links: &mut Links, log: &Log) {
        for (to, feed) in &mut self.0 {
            feed.serve(cx, links, log, *to);
        }
    }

    /// A member that no longer leads sends no entries under its old term.
    pub(super) fn clear(&mut self, cx: &mut Context, links: &mut Links) {
        for follower in std::mem::take(&mut self.0).into_keys() {
            links.reset(cx, follower);
        }
    }
}

/// A leader gives up if no majority answers about its log. A follower that still receives a large entry, or makes room for it, gives
/// the answer that is always true and promises nothing: both logs are equal up to entry 0.
pub(super) fn show_life(cx: &mut Context, leader: NodeId) {
    if cx.state().leader() == Some(leader) && !cx.is_joining() && !cx.node.is_stalled(cx.now) {
        let (term, round) = (cx.state().current_term(), cx.state().round());
        let response = AppendEntriesResponse {
            term,
            round,
            result: AppendResult::Matched {
                through: LogIndex(0),
            },
        };
        cx.send(
            leader,
            Packet::Message(Message::AppendEntriesResponse(response)),
        );
    }
}

fn end(message: &AppendEntries) -> u64 {
    message.prev_log.index.0 + u64::from(message.entries.count)
}

impl Feed {
    fn push(&mut self, message: AppendEntries) {
        // After a repair, the core repeats entries that still wait.
        let first = message.prev_log.index.0;
        while message.entries.count > 0
            && let Some(last) = self.waiting.back_mut()
            && end(last) > first
        {
            match first.saturating_sub(last.prev_log.index.0) {
                0 => _ = self.waiting.pop_back(),
                kept => last.entries.count = kept as u32,
            }
        }
        if self.waiting.len() < MAX_WAITING {
            self.waiting.push_back(message);
        }
    }

    /// Sends as much as the channel takes, in pieces, so that the follower writes while it receives.
    fn serve(&mut self, cx: &mut Context, links: &mut Links, log: &Log, to: NodeId) {
        while let Some(&message) = self.waiting.front()
            && links.request_room(cx, to, Channel::Ordered)
        {
            self.waiting.pop_front();
            let Some(contents) = piece(log, &message, cx.settings.limits.packet) else {
                continue;
            };
            let (term, count) = (message.entries.term, contents.len() as u32);
            let first = AppendEntries {
                entries: Entries { term, count },
                ..message
            };
            if count < message.entries.count {
                let prev_log = LogPosition {
                    term,
                    index: LogIndex(end(&first)),
                };
                let entries = Entries {
                    term,
                    count: message.entries.count - count,
                };
                self.waiting.push_front(AppendEntries {
                    prev_log,
                    entries,
                    ..message
                });
            }
            links.send_frame(cx, to, &Frame::Entries(first, contents));
        }
    }
}

/// The contents of the first entries of a message. `None` if the log has other entries by now.
fn piece(log: &Log, message: &AppendEntries, limit: usize) -> Option<Contents> {
    let (mut contents, mut bytes) = (Vec::new(), 0);
    for index in (message.prev_log.index.0 + 1..=end(message)).take(MAX_ENTRIES) {
        let entry = log
            .entries()
            .entry(LogIndex(index))
            .filter(|entry| entry.term == message.entries.term)?;
        bytes += size(entry);
        if bytes > limit && !contents.is_empty() {
            break;
        }
        contents.push(entry.command.clone());
    }
    Some(contents)
}
