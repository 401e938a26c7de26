//! Finds the *read index* of linearizable reads: the entry that the state machine must have applied
//! before a read may run.
//!
//! The leader gets it from the core, and a follower asks the leader. An index is valid only for
//! reads that began before it was requested. It is then valid for all of them, so any number of
//! pending reads needs constant memory.

use std::collections::VecDeque;

use raft_core::engine::Read;
use raft_core::{LogIndex, NodeId};

use crate::invariants::{Violation, ensure};
use crate::member::admin::Token;
use crate::member::context::Context;
use crate::member::io::Notice;
use crate::member::links::Links;
use crate::member::node_map::NodeMap;
use crate::member::wire::frames::ControlMessage;

/// How many retried requests may still get their response. On a slow link, a response takes longer
/// than the retry interval.
const MAX_ASKED: usize = 64;

/// Who waits for a read index. The index of one reader also serves all that precede it in this
/// order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reader {
    /// It needs an index that was requested at any time after its process began.
    Member,
    Client(Token),
}

pub(crate) struct Reads {
    /// The latest read without an index.
    latest: Option<Reader>,
    /// The first read index that this process has received.
    first_index: Option<LogIndex>,
    /// A leader's own read.
    own: Option<(Read, Reader)>,
    /// A leader's reads for its followers, with the ids of their requests.
    for_peers: NodeMap<(Read, u64)>,
    /// A follower's requests without a response, each with its commit index at that time. Reads
    /// that begin meanwhile share the next one.
    asked: VecDeque<(u64, Reader, LogIndex)>,
    request: u64,
    /// The age of the latest request, in ticks.
    age: u32,
}

impl Reads {
    /// Request ids start at a random number, so that a response to a request of an earlier process
    /// is ignored.
    pub(crate) fn new(request: u64) -> Reads {
        Reads {
            latest: None,
            first_index: None,
            own: None,
            for_peers: NodeMap::default(),
            asked: VecDeque::new(),
            request,
            age: 0,
        }
    }

    pub(crate) fn check(&self, cx: &Context, is_polled: bool) -> Result<(), Violation> {
        ensure(
            self.asked.len() <= MAX_ASKED
                && self
                    .asked
                    .back()
                    .is_none_or(|(_, reader, _)| Some(*reader) <= self.latest),
            "a read index is requested only for reads that have begun",
        )?;
        ensure(
            !is_polled || cx.leads() || self.own.is_none() && self.for_peers.is_empty(),
            "a former leader gives no read index",
        )
    }

    pub(crate) fn latest(&self) -> Option<Token> {
        match self.latest? {
            Reader::Member => None,
            Reader::Client(token) => Some(token),
        }
    }

    pub(crate) fn add(&mut self, token: Token) {
        self.latest = self.latest.max(Some(Reader::Client(token)));
    }

    /// An index beyond which nothing was committed when this process began. If none is known yet,
    /// this asks for one. A heartbeat cannot tell, because it may have been sent before that.
    pub(crate) fn index_since_start(&mut self) -> Option<LogIndex> {
        if self.first_index.is_none() {
            self.latest.get_or_insert(Reader::Member);
        }
        self.first_index
    }

    /// Begins a follower's read at this leader.
    pub(crate) fn begin_for(&mut self, cx: &Context, follower: NodeId, request: u64) {
        if cx.awaits_handshake_of(follower) {
            return;
        }
        if let Some(read) = cx.node.read(cx.now) {
            self.for_peers
                .get_or_insert_with(follower, || (read, request));
        }
    }

    pub(crate) fn poll(&mut self, cx: &mut Context, links: &mut Links) {
        self.for_peers
            .retain(|follower, (read, request)| match cx.node.read_index(read) {
                Ok(Some(index)) => {
                    links.send_control(
                        cx,
                        *follower,
                        ControlMessage::ReadIndexIs {
                            request: *request,
                            index,
                        },
                    );
                    false
                }
                // After an error the follower asks the next leader.
                waits => waits.is_ok(),
            });
        while let Some((read, reader)) = self.own.take().or_else(|| {
            self.latest
                .and_then(|reader| Some((cx.node.read(cx.now)?, reader)))
        }) {
            match cx.node.read_index(&read) {
                Ok(Some(index)) => self.release(cx, reader, index),
                Ok(None) => return self.own = Some((read, reader)),
                Err(_) => {}
            }
        }
        if let Some(reader) = self.latest
            && let Some(leader) = cx.state().leader().filter(|leader| *leader != cx.id)
            && (self.asked.is_empty() || self.age > 1)
        {
            self.request = self.request.wrapping_add(1);
            self.age = 0;
            if self.asked.len() == MAX_ASKED {
                self.asked.pop_front();
            }
            self.asked
                .push_back((self.request, reader, cx.state().commit()));
            links.send_control(
                cx,
                leader,
                ControlMessage::ReadIndex {
                    request: self.request,
                },
            );
        }
    }

    /// A real leader knows all that was committed before the request. An old copy of an only voter
    /// does not, but can elect itself.
    pub(crate) fn responded(&mut self, cx: &mut Context, request: u64, index: LogIndex) {
        if let Some(&(_, reader, commit)) = self.asked.iter().find(|read| read.0 == request)
            && commit <= index
        {
            self.release(cx, reader, index);
        }
    }

    fn release(&mut self, cx: &mut Context, reader: Reader, index: LogIndex) {
        self.first_index.get_or_insert(index);
        self.latest.take_if(|latest| *latest <= reader);
        self.asked.retain(|(_, waiting, _)| *waiting > reader);
        if let Reader::Client(token) = reader {
            cx.notify(Notice::Read(token, index));
        }
    }

    pub(crate) fn tick(&mut self) {
        self.age = self.age.saturating_add(1);
    }

    /// Asks again, because the link has broken or the leader has changed.
    pub(crate) fn retry(&mut self) {
        self.asked.clear();
    }
}
