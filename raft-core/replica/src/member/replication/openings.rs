//! Keeps a follower that stores no entries from filling the table of sessions.
//!
//! A follower repeats the request for a session until it has applied it, and each copy in the log
//! opens another session. With a full or hanging disk, that would add thousands per hour to every
//! snapshot, and could evict those of other clients. A copy is useless while the follower has not
//! stored the previous one, which comes earlier in the log.

use raft_core::{LogIndex, NodeId};

use crate::member::context::Context;
use crate::member::node_map::NodeMap;
use crate::request::opens_session;

/// On a leader: each follower's latest request for a session that was proposed in this term, and
/// its index.
#[derive(Default)]
pub(super) struct Openings(NodeMap<(Vec<u8>, LogIndex)>);

impl Openings {
    pub(super) fn is_on_its_way(&self, cx: &Context, from: NodeId, request: &[u8]) -> bool {
        self.0.get(&from).is_some_and(|(proposed, index)| {
            proposed == request
                && cx
                    .peer(from)
                    .progress()
                    .is_some_and(|progress| progress.matched < *index)
        })
    }

    pub(super) fn record(&mut self, cx: &Context, from: NodeId, request: &[u8], index: LogIndex) {
        if opens_session(request) {
            self.0.retain(|id, _| cx.peer(*id).progress().is_some());
            self.0.insert(from, (request.to_vec(), index));
        }
    }
}
