//! Checks votes, leaderships, heartbeats and disk writes against everything that happened earlier
//! in the run.

use core::time::Duration;

use raft_core::message::Round;
use raft_core::report::LostReason;
use raft_core::{HardState, Message, NodeId, Term};

use super::transfer::Transfer;
use super::{Checker, Invariant, leases, transfer};
use crate::settings::lease;
use crate::time::{LocalTime, Time};

/// Checks a write of `next` over `durable`: the term must not decrease, and a vote must not change
/// within its term.
pub(crate) fn persists(
    checker: &mut Checker,
    time: Time,
    index: usize,
    durable: &HardState,
    next: &HardState,
) {
    if next.current_term < durable.current_term {
        checker.violate(time, index, Invariant::TermMonotone, || {
            format!("{next:?} is written over {durable:?}")
        });
    }
    let same_term = next.current_term == durable.current_term;
    if same_term && durable.voted_for.is_some() && next.voted_for != durable.voted_for {
        checker.violate(time, index, Invariant::VoteImmutable, || {
            format!("{next:?} is written over {durable:?}")
        });
    }
}

/// Checks an outgoing message. Everything that it depends on must be durable, or a crash could make
/// the sender contradict it.
pub(crate) fn sent(
    checker: &mut Checker,
    time: Time,
    index: usize,
    to: NodeId,
    message: &Message,
    durable: &HardState,
) {
    let me = NodeId(index as u64);
    let mut term = message.term();
    match *message {
        Message::Heartbeat(request) => {
            round_sent(checker, time, index, (term, request.round), request.lease);
            requires_vote(checker, time, index, durable, term, me);
        }
        Message::AppendEntries(request) => {
            round_sent(checker, time, index, (term, request.round), request.lease);
            requires_vote(checker, time, index, durable, term, me);
        }
        Message::RequestVote(request) => {
            if request.leadership_transfer {
                transfer::overrides_stickiness(checker, time, index, term);
            }
            voted(checker, time, index, term, me);
            requires_vote(checker, time, index, durable, term, me);
        }
        Message::RequestVoteResponse(response) if response.vote_granted => {
            voted(checker, time, index, term, to);
            requires_vote(checker, time, index, durable, term, to);
        }
        // A pre-vote request carries the next term, which the sender has not entered yet.
        Message::RequestPreVote(_) => term = Term(term.0.saturating_sub(1)),
        Message::HeartbeatResponse(response) => {
            let seen = &mut checker.seen[index];
            seen.owes_response = false;
            if response.success {
                seen.acknowledged = seen.acknowledged.max((response.term, response.round));
            }
        }
        Message::TimeoutNow(request) => {
            transfer::timeout_now_sent(checker, time, index, to, &request)
        }
        Message::RequestVoteResponse(_)
        | Message::AppendEntriesResponse(_)
        | Message::RequestPreVoteResponse(_) => {}
    }
    if durable.current_term < term {
        checker.violate(time, index, Invariant::Durability, || {
            format!("{message:?} is sent while the disk holds {durable:?}")
        });
    }
    let reached = checker.seen[index].term;
    if reached < term {
        checker.violate(time, index, Invariant::TermMonotone, || {
            format!("{message:?} is sent by a node in term {reached}")
        });
    }
}

/// Checks a heartbeat or `AppendEntries` request: the sender won the term, and read its clock for
/// the round before sending.
fn round_sent(
    checker: &mut Checker,
    time: Time,
    index: usize,
    (term, round): (Term, Round),
    announced: Duration,
) {
    let taken = lease(&checker.options[index]).unwrap_or_default();
    // A witness that leads temporarily takes no lease, and announces zero.
    if announced != taken && !announced.is_zero() {
        checker.violate(time, index, Invariant::OneLease, || {
            format!("it takes leases of {taken:?} and announces {announced:?}")
        });
    }
    let seen = &checker.seen[index];
    if seen.leading != Some(term) && checker.leaders.get(&term) != Some(&index) {
        checker.violate(time, index, Invariant::OneLeaderPerTerm, || {
            format!("it sends a message as the leader of term {term}, which it did not win")
        });
    } else if (seen.round_term, seen.round) < (term, round) {
        checker.violate(time, index, Invariant::OneLease, || {
            format!("round {round} of term {term} is sent before the clock was read for it")
        });
    }
}

fn requires_vote(
    checker: &mut Checker,
    time: Time,
    index: usize,
    durable: &HardState,
    term: Term,
    vote: NodeId,
) {
    if durable.current_term == term && durable.voted_for != Some(vote) {
        checker.violate(time, index, Invariant::Durability, || {
            format!("its disk does not hold the vote for {vote} in term {term}: {durable:?}")
        });
    }
}

fn voted(checker: &mut Checker, time: Time, index: usize, term: Term, vote: NodeId) {
    let first = *checker.votes.entry((term, index)).or_insert(vote);
    if first != vote {
        checker.violate(time, index, Invariant::VoteOncePerTerm, || {
            format!("it votes for {vote} in term {term}, in which it voted for {first}")
        });
    }
}

/// Checks a newly elected leader: its term has no other leader, its own vote is durable, and no
/// earlier lease is still in force.
pub(crate) fn gained(
    checker: &mut Checker,
    time: Time,
    index: usize,
    term: Term,
    predecessor_stopped: bool,
    durable: &HardState,
    clocks: impl Fn(usize) -> LocalTime,
) {
    let me = NodeId(index as u64);
    let first = *checker.leaders.entry(term).or_insert(index);
    if first != index {
        checker.violate(time, index, Invariant::OneLeaderPerTerm, || {
            format!("it leads in term {term}, in which node {first} led")
        });
    }
    if durable.current_term < term {
        checker.violate(time, index, Invariant::Durability, || {
            format!("it leads in term {term} while its disk holds {durable:?}")
        });
    }
    requires_vote(checker, time, index, durable, term, me);
    if let Some(old) = checker.seen[index].leading.replace(term) {
        checker.violate(time, index, Invariant::LeadershipOrder, || {
            format!("it gains term {term} and has not lost term {old}")
        });
    }
    let stopped = transfer::transfer_to(checker, index, term);
    if predecessor_stopped && !stopped.is_some_and(Transfer::has_stopped) {
        checker.violate(time, index, Invariant::OneLease, || {
            format!("it leads in term {term} and assumes that its predecessor has stopped")
        });
    }
    leases::check_predecessors_stopped(checker, time, index, term, clocks);
}

/// Records a loss of leadership. The former leader's application may still need time to stop,
/// unless a transfer declared it stopped.
pub(crate) fn lost(
    checker: &mut Checker,
    time: Time,
    index: usize,
    term: Term,
    reason: LostReason,
    local: LocalTime,
) {
    let seen = &mut checker.seen[index];
    if reason == LostReason::Transfer {
        let time_to_stop = checker
            .transfers
            .get(&term)
            .map(|transfer| transfer.time_to_stop);
        let at_the_latest = local + time_to_stop.unwrap_or(checker.options[index].election_timeout);
        seen.exclusive_until = seen
            .exclusive_until
            .map(|(led, ends)| (led, ends.min(at_the_latest)));
    }
    let led = seen.leading.take();
    if led != Some(term) {
        checker.violate(time, index, Invariant::LeadershipOrder, || {
            format!("it loses term {term} while it leads in {led:?}")
        });
    }
}
