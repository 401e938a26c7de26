//! The operations of an input, and their translation into events. Terms and indexes are chosen
//! relative to the node's own, so that most events pass its first checks.

use arbitrary::Arbitrary;
use raft_core::message::{RequestPreVoteResponse, RequestVoteResponse};
use raft_core::state::{Role, State};
use raft_core::{Event, LogIndex, Membership, Message, NodeId, Term};

use crate::message::{Fields, LogFields, change, position};
use crate::number::{Count, Number, Rare};

/// An index near one of the log's ends, or any index.
#[derive(Clone, Copy, Debug, Arbitrary)]
pub(super) struct Place {
    from: u8,
    index: Number,
}

#[derive(Clone, Copy, Debug, Arbitrary)]
pub(super) enum Operation {
    /// The driver executes up to this many actions.
    CarryOut(u8),
    /// All voters grant what the node asks, until it leads.
    Lead,
    /// The driver executes all actions and waits for the next deadline.
    Wait,
    /// The driver executes all actions and sleeps this many milliseconds, whatever is due.
    Oversleep(u16),
    Receive {
        from: u8,
        term: Number,
        number: Number,
        fields: Small,
    },
    /// A message about the log. Its entries may be incomplete.
    ReceiveLog {
        from: u8,
        term: Number,
        round: Number,
        fields: Log,
        torn: Rare<()>,
    },
    /// A timer fires with this number, or with the number with which it was set.
    Fire {
        timer: u8,
        number: Rare<u64>,
    },
    Transfer {
        to: Option<u8>,
        stopped: bool,
    },
    LogTail {
        term: u8,
        index: u8,
    },
    Propose(Count),
    ChangeMembers {
        kind: u8,
        id: u8,
        since: Rare<Place>,
    },
    Compact(Place),
    /// A snapshot with its own members, or with this many voters.
    Snapshot {
        term: Rare<Number>,
        index: Place,
        voters: Option<u8>,
    },
    /// The current sync ends.
    Synced,
    Pause,
    Resume,
    Crash {
        seed: u16,
    },
    RaiseTerm(Number),
    /// The node learns that an entry is committed, which need not be true.
    LearnCommit {
        index: Place,
        /// Another term than the node's own log has there.
        entry_term: Rare<Number>,
        term: Option<Number>,
    },
}

/// The fields of a message that need few values.
#[derive(Clone, Copy, Debug, Arbitrary)]
pub(super) struct Small {
    kind: u8,
    last_log: u8,
    longest_lease: Rare<()>,
    granted: bool,
    flag: bool,
}

/// The fields of a message about the log.
#[derive(Clone, Copy, Debug, Arbitrary)]
pub(super) struct Log {
    is_response: bool,
    granted: bool,
    flag: bool,
    prev: Place,
    /// Another term than the node's own log has there.
    prev_term: Rare<Number>,
    term: Number,
    count: Count,
    change: Rare<(u8, u8)>,
    index: Place,
}

impl Place {
    pub(super) fn index(self, state: &State) -> LogIndex {
        let known = state.log().map_or(LogIndex(0), |log| match self.from % 4 {
            0 => log.base().index,
            1 => log.commit(),
            2 => log.verified(),
            _ => log.last().index,
        });
        LogIndex(self.index.near(known.0))
    }
}

/// A member, or an unknown node.
pub(super) fn node(state: &State, id: u8) -> NodeId {
    let members = state.membership();
    let member = members.iter().nth(usize::from(id) % members.slots().max(1));
    let member = member.filter(|_| id < 240);
    member.unwrap_or(NodeId(u64::from(id % 9)))
}

/// The term of an entry in the node's own log, or the last one.
fn term_at(state: &State, index: LogIndex) -> Term {
    let term = state.log().and_then(|log| log.term_at(index));
    term.unwrap_or(state.last_log().term)
}

const DEFAULT_LEASE: (u64, u32) = (0, 400_000_000);

impl Small {
    pub(super) fn event(self, state: &State, from: u8, term: Number, number: Number) -> Event {
        // The kinds about the log have an operation of their own.
        let kind = self.kind % 7;
        // The response to a pre-vote repeats the nonce, the response to a heartbeat repeats the
        // round.
        let known = if kind == 5 {
            state.pre_vote_nonce()
        } else {
            state.round().0
        };
        let log = u64::from(self.last_log % 4);
        let last_log = match state.log() {
            Some(own) if log > 1 => (own.last().term.0, own.last().index.0),
            _ => (log, log),
        };
        let fields = Fields {
            kind,
            term: term.near(state.current_term().0),
            number: number.near(known),
            last_log,
            lease: if self.longest_lease.0.is_some() {
                (u64::MAX, 0)
            } else {
                DEFAULT_LEASE
            },
            granted: self.granted,
            flag: self.flag,
            entries: LogFields::default(),
        };
        Event::Receive {
            from: node(state, from),
            message: fields.message(),
        }
    }
}

impl Log {
    pub(super) fn event(self, state: &State, from: u8, term: Number, round: Number) -> Event {
        let prev = self.prev.index(state);
        let own_term = term_at(state, prev).0;
        let prev_term = self
            .prev_term
            .0
            .map_or(own_term, |term| term.near(own_term));
        let fields = Fields {
            kind: if self.is_response { 8 } else { 7 },
            term: term.near(state.current_term().0),
            number: round.near(state.round().0),
            last_log: (prev_term, prev.0),
            lease: DEFAULT_LEASE,
            granted: self.granted,
            flag: self.flag,
            entries: LogFields {
                term: self.term.near(state.current_term().0),
                count: self.count.0,
                change: self.change.0.map(|(kind, id)| (kind, id.into())),
                index: self.index.index(state).0,
            },
        };
        Event::Receive {
            from: node(state, from),
            message: fields.message(),
        }
    }
}

pub(super) fn snapshot(
    state: &State,
    term: Rare<Number>,
    index: Place,
    voters: Option<u8>,
) -> Event {
    let index = index.index(state);
    let own_term = term_at(state, index).0;
    let term = term.0.map_or(own_term, |term| term.near(own_term));
    let voters = voters.map(|count| {
        let voters: Vec<NodeId> = (0..u64::from(count % 65)).map(NodeId).collect();
        Membership::new(&voters).expect("64 voters at most")
    });
    let own = || {
        state
            .members_at(index)
            .unwrap_or(state.membership())
            .clone()
    };
    Event::SnapshotReceived {
        position: position(term, index.0),
        members: Box::new(voters.unwrap_or_else(own)),
    }
}

pub(super) fn committed(
    state: &State,
    index: Place,
    entry_term: Rare<Number>,
    term: Option<Number>,
) -> Event {
    let index = index.index(state);
    let own_term = term_at(state, index).0;
    let entry_term = entry_term.0.map_or(own_term, |term| term.near(own_term));
    Event::LearnCommit {
        position: position(entry_term, index.0),
        term: term.map(|term| Term(term.near(state.current_term().0))),
    }
}

pub(super) fn change_members(state: &State, kind: u8, id: u8, since: Rare<Place>) -> Event {
    Event::ChangeMembers {
        change: change(kind, id.into()),
        since: since.0.map(|place| {
            let index = place.index(state);
            position(term_at(state, index).0, index.0)
        }),
    }
}

/// The next events that bring the node closer to leadership: a timer, or the responses of all
/// voters.
pub(super) fn support(state: &State) -> Option<Message> {
    let term = state.current_term();
    match state.role() {
        Role::Follower(_) | Role::Leader(_) => None,
        Role::PreCandidate(_) => Some(Message::RequestPreVoteResponse(RequestPreVoteResponse {
            term,
            nonce: state.pre_vote_nonce(),
            vote_granted: true,
            leading: false,
        })),
        Role::Candidate(_) => Some(Message::RequestVoteResponse(RequestVoteResponse {
            term,
            vote_granted: true,
        })),
    }
}
