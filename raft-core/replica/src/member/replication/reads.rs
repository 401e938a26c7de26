//! Linearizable reads: which entry must the state machine have applied before a reader may look?
//!
//! An index that is right for a read is right for all earlier ones. So any number of reads takes constant memory.

use std::collections::{BTreeMap, VecDeque};

use raft_core::{LogIndex, NodeId, Read};

use super::frames::Note;
use super::links::Links;
use crate::member::admin::Token;
use crate::member::context::Context;
use crate::member::io::Notice;

/// How many repeated questions may still get their answer. On a slow link, answers take longer than a repetition.
const MAX_ASKED: usize = 64;

pub(crate) struct Reads {
    /// The latest read without an index.
    latest: Option<Token>,
    /// A leader's read for its own host.
    own: Option<(Read, Token)>,
    /// A leader's reads for its followers, with the numbers of their questions.
    for_peers: BTreeMap<NodeId, (Read, u64)>,
    /// A follower's questions without an answer. Reads that come meanwhile share the next one.
    asked: VecDeque<(u64, Token)>,
    question: u64,
    /// How many ticks the latest question is old.
    age: u32,
}

impl Reads {
    /// The first question has a random number: an answer to a question of an earlier process must not count.
    pub(crate) fn new(question: u64) -> Reads {
        Reads {
            latest: None,
            own: None,
            for_peers: BTreeMap::new(),
            asked: VecDeque::new(),
            question,
            age: 0,
        }
    }

    pub(crate) fn latest(&self) -> Option<Token> {
        self.latest
    }

    pub(crate) fn add(&mut self, token: Token) {
        self.latest = self.latest.max(Some(token));
    }

    /// Begins a follower's read at this leader.
    pub(crate) fn begin_for(&mut self, cx: &Context, follower: NodeId, question: u64) {
        if let Some(read) = cx.node.read(cx.now) {
            self.for_peers.entry(follower).or_insert((read, question));
        }
    }

    pub(crate) fn serve(&mut self, cx: &mut Context, links: &mut Links) {
        self.for_peers.retain(
            |follower, (read, question)| match cx.node.read_index(read) {
                Ok(Some(index)) => {
                    links.send_note(
                        cx,
                        *follower,
                        Note::ReadIndexIs {
                            question: *question,
                            index,
                        },
                    );
                    false
                }
                // After an error the follower asks the next leader.
                waits => waits.is_ok(),
            },
        );
        while let Some((read, token)) = self
            .own
            .take()
            .or_else(|| self.latest.and_then(|it| Some((cx.node.read(cx.now)?, it))))
        {
            match cx.node.read_index(&read) {
                Ok(Some(index)) => self.release(cx, token, index),
                Ok(None) => return self.own = Some((read, token)),
                Err(_) => {}
            }
        }
        if let Some(token) = self.latest
            && let Some(leader) = cx.state().leader().filter(|leader| *leader != cx.id)
            && (self.asked.is_empty() || self.age > 1)
        {
            (self.question, self.age) = (self.question.wrapping_add(1), 0);
            if self.asked.len() == MAX_ASKED {
                self.asked.pop_front();
            }
            self.asked.push_back((self.question, token));
            links.send_note(
                cx,
                leader,
                Note::ReadIndex {
                    question: self.question,
                },
            );
        }
    }

    pub(crate) fn answered(&mut self, cx: &mut Context, question: u64, index: LogIndex) {
        if let Some(&(_, token)) = self.asked.iter().find(|(asked, _)| *asked == question) {
            self.release(cx, token, index);
        }
    }

    fn release(&mut self, cx: &mut Context, token: Token, index: LogIndex) {
        self.latest.take_if(|latest| *latest <= token);
        self.asked.retain(|(_, waiting)| *waiting > token);
        cx.notify(Notice::Read(token, index));
    }

    pub(crate) fn tick(&mut self) {
        self.age = self.age.saturating_add(1);
    }

    /// The questions may be lost, or another member leads.
    pub(crate) fn repeat(&mut self) {
        self.asked.clear();
    }
}
