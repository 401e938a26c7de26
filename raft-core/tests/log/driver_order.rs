//! With a slow disk, `Node` reorders actions only as far as the driver's contract allows.

use core::assert_matches;
use core::time::Duration;
use std::collections::VecDeque;

use raft_core::engine::{Engine, Next};
use raft_core::log::{Change, LogAction, StoredLog};
use raft_core::message::{
    AppendEntries, AppendEntriesResponse, AppendResult, RequestPreVoteResponse, RequestVote,
    TimeoutNow,
};
use raft_core::{
    Action, Config, Event, HardState, Leadership, LogIndex, Membership, Message, NodeId, Options,
    Term, Timer,
};
use rand_core::Rng;

use super::steps::*;
use crate::common::split_mix::SplitMix64;

/// What became of an action.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Waits,
    /// Written, and not in a sync yet.
    Written,
    /// In the current sync.
    Syncs,
    Done,
}

/// A node, and all its actions in the order of its steps.
struct Tracked {
    node: Engine<SplitMix64, Duration, u32>,
    actions: Vec<(Action, Fate)>,
    committed: LogIndex,
    /// The last term in which the node has gained leadership.
    led: Term,
    /// All messages that were handed out.
    sent: Vec<Action>,
}

fn request_of(action: &Action) -> Option<(NodeId, AppendEntries)> {
    match *action {
        Action::Send {
            to,
            message: Message::AppendEntries(request),
        } => Some((to, request)),
        _ => None,
    }
}

/// All that a merged message takes from its last part.
fn ending(action: &Action) -> Option<impl PartialEq + use<>> {
    let (to, request) = request_of(action)?;
    let end = request.prev_log.index.0 + u64::from(request.entries.count);
    Some((
        to,
        request.term,
        request.round,
        request.leader_commit,
        request.compacted,
        end,
    ))
}

impl Tracked {
    fn new(id: u64, voters: u64) -> Self {
        let initial_members: Vec<NodeId> = (1..=voters).map(NodeId).collect();
        let log = StoredLog::new(Membership::new(&initial_members).unwrap());
        let config = Config::new(NodeId(id), Options::default()).unwrap();
        let disk = HardState::first_boot();
        let node = Engine::restore_with_log(config, disk, log, SplitMix64(id)).unwrap();
        let mut tracked = Tracked {
            node,
            actions: Vec::new(),
            committed: LogIndex(0),
            led: Term(0),
            sent: Vec::new(),
        };
        tracked.stepped();
        tracked
    }

    fn stepped(&mut self) {
        let step = self.node.latest_step().iter();
        self.actions
            .extend(step.map(|action| (*action, Fate::Waits)));
    }

    fn step(&mut self, event: Event) {
        let _ = self.node.step(event);
        self.stepped();
    }

    fn receive(&mut self, from: u64, message: Message) {
        let count = match &message {
            Message::AppendEntries(request) => request.entries.count,
            _ => 0,
        };
        let _ = self.node.receive(NodeId(from), message, count);
        self.stepped();
    }

    fn propose(&mut self, count: u32) {
        if self.node.propose(count).is_err() {
            return;
        }
        let step = self.node.latest_step();
        if matches!(step[0], Action::Log(LogAction::Append(append)) if append.entries.count == count)
        {
            return self.stepped();
        }
        // The entries were added to the previous proposal.
        for (action, _) in self.actions.iter_mut().rev().take(step.len()) {
            match action {
                Action::Log(LogAction::Append(append)) => append.entries.count += count,
                Action::Send {
                    message: Message::AppendEntries(request),
                    ..
                } => request.entries.count += count,
                _ => panic!("{action:?} is no part of a proposal"),
            }
        }
    }

    /// The position of an action. A merged message has the position of its last part, and the other
    /// parts are marked as done.
    fn place_of(&mut self, action: &Action) -> Option<usize> {
        let Some((to, merged)) = request_of(action) else {
            return self
                .actions
                .iter()
                .position(|entry| *entry == (*action, Fate::Waits));
        };
        self.sent.push(*action);
        let mut count = 0;
        self.actions.iter_mut().position(|(part, fate)| {
            let Some((_, request)) =
                request_of(part).filter(|sent| sent.0 == to && *fate == Fate::Waits)
            else {
                return false;
            };
            assert!(request.entries.count == 0 || request.entries.term == merged.entries.term);
            *fate = Fate::Done;
            count += request.entries.count;
            count == merged.entries.count && ending(part) == ending(action)
        })
    }

    fn fire(&mut self, timer: Timer) {
        if let Some(number) = self.node.raft().armed(timer) {
            self.step(Event::TimerFired { timer, number });
        }
    }

    /// Takes the next action, and checks that the contract allows it now.
    fn next(&mut self) -> Option<Next<u32>> {
        let idle = self.node.is_idle();
        let next = self.node.next_action(|| Duration::ZERO);
        assert_eq!(idle, next.is_none());
        let next = next?;
        let action = match next {
            Next::CarryOut(action) => action,
            Next::Write(append, _) => Action::Log(LogAction::Append(append)),
            Next::Sync => {
                for (_, fate) in &mut self.actions {
                    assert_ne!(*fate, Fate::Syncs, "a second sync");
                    if *fate == Fate::Written {
                        *fate = Fate::Syncs;
                    }
                }
                return Some(next);
            }
            Next::Wait(_) => unreachable!(),
        };
        let place = self.place_of(&action);
        let place = place.expect("an action of a step, once");
        for (earlier, fate) in &self.actions[..place] {
            assert!(
                *fate == Fate::Done || self.may_pass(&action, earlier, *fate),
                "{action:?} passes {earlier:?}, which is {fate:?}"
            );
        }
        self.actions[place].1 = match action {
            Action::Log(LogAction::Append(_)) => Fate::Written,
            _ => Fate::Done,
        };
        if let Action::Log(LogAction::Commit { through }) = action {
            self.committed = through.index;
        }
        if let Action::Leadership(Leadership::Gained { term, .. }) = action {
            self.led = term;
        }
        // Keep the list short.
        let done = self
            .actions
            .iter()
            .take_while(|(_, fate)| *fate == Fate::Done);
        self.actions.drain(..done.count());
        Some(next)
    }

    /// The contract: whether an action may overtake an earlier one that is not complete.
    fn may_pass(&self, action: &Action, earlier: &Action, fate: Fate) -> bool {
        use LogAction::{Append, Commit, InstallSnapshot};
        let entries = |action| request_of(action).map(|(_, append)| append.leader_commit);
        if entries(earlier).is_some() {
            // It may have become a part of a later message.
            return true;
        }
        if let (Action::Persist(hard), Action::Log(Commit { through })) = (action, earlier) {
            let campaigns = hard.voted_for == Some(self.node.raft().config().id());
            return !(campaigns && self.led == through.term && self.led < hard.current_term);
        }
        if !earlier.rests_on_log() || !action.rests_on_log() {
            // Control actions overtake log actions, and nothing overtakes them.
            return earlier.rests_on_log();
        }
        match (action, earlier) {
            (_, Action::Log(InstallSnapshot { .. })) => false,
            (Action::Log(Append(_)), Action::Log(Append(_))) => fate != Fate::Waits,
            (Action::Log(Append(_)), _) => true,
            (Action::Log(Commit { through }), Action::Log(Append(append))) => {
                through.index <= append.after && append.change.is_none() && fate != Fate::Waits
            }
            (Action::Log(Commit { through: commit }), Action::Send { message, .. }) => {
                matches!(message, Message::AppendEntriesResponse(response)
                    if matches!(response.result, AppendResult::Matched { through } if through > commit.index))
            }
            (_, Action::Log(Append(_) | Commit { .. })) => {
                let known = entries(action).is_some_and(|commit| commit <= self.committed);
                known && fate != Fate::Waits
            }
            (_, Action::Send { message, .. }) => {
                entries(action).is_some() && matches!(message, Message::AppendEntriesResponse(_))
            }
            _ => false,
        }
    }

    fn synced(&mut self) {
        self.node.synced();
        for (_, fate) in &mut self.actions {
            if *fate == Fate::Syncs {
                *fate = Fate::Done;
            }
        }
    }

    /// Takes all actions that do not wait, and returns the sent messages and the number of syncs.
    fn drain(&mut self) -> (Vec<(u64, Message)>, usize) {
        let mut sent = Vec::new();
        let mut syncs = 0;
        while let Some(next) = self.next() {
            match next {
                Next::CarryOut(Action::Send { to, message }) => sent.push((to.0, message)),
                Next::Sync => syncs += 1,
                _ => {}
            }
        }
        (sent, syncs)
    }
}

/// Three nodes with slow disks, and messages that are mostly in order.
fn run(seed: u64) {
    let mut random = SplitMix64(seed);
    let mut below = |limit: usize| (random.next_u64() % limit as u64) as usize;
    let mut nodes: Vec<Tracked> = (1..=3).map(|id| Tracked::new(id, 3)).collect();
    let mut network = VecDeque::new();
    for _ in 0..600 {
        let place = below(3);
        let node = &mut nodes[place];
        match below(100) {
            0..35 => {
                let late = if below(5) == 0 { below(4) } else { 0 };
                if let Some((from, to, message)) = network.remove(late) {
                    let to: u64 = to;
                    nodes[to as usize - 1].receive(from, message);
                }
            }
            35..75 => {
                for _ in 0..below(8) {
                    if let Some(Next::CarryOut(Action::Send { to, message })) = node.next() {
                        network.push_back((place as u64 + 1, to.0, message));
                    }
                }
            }
            75..85 => node.synced(),
            85..94 => node.propose(1 + below(3) as u32),
            94..97 => node.fire(Timer::Heartbeat),
            97 => node.fire(Timer::Election),
            98 => node.fire(Timer::Repeat),
            _ => {
                let state = nodes[below(3)].node.raft().state();
                let log = state.log().unwrap();
                let (Some(term), Some(members)) =
                    (log.term_at(log.commit()), state.members_at(log.commit()))
                else {
                    continue;
                };
                let position = at(term.0, log.commit().0);
                let members = Box::new(members.clone());
                nodes[place].step(Event::SnapshotReceived { position, members });
            }
        }
    }
    for node in &mut nodes {
        // Writes after a snapshot take a sync of their own.
        for _ in 0..100 {
            node.drain();
            node.synced();
        }
        let repeats = |action| {
            request_of(action).is_some_and(|(_, append)| append.entries.count == 0)
                && node.sent.iter().any(|sent| ending(sent) == ending(action))
        };
        let mut waiting = node.actions.iter().filter(|entry| entry.1 != Fate::Done);
        assert_eq!(waiting.find(|entry| !repeats(&entry.0)), None);
    }
}

#[test]
fn a_slow_disk_delays_only_what_must_wait() {
    for seed in 0..300 {
        run(seed);
    }
}

/// A leader of three that has committed its first entry. Its followers have received everything.
fn leader() -> Tracked {
    let mut nodes: Vec<Tracked> = (1..=3).map(|id| Tracked::new(id, 3)).collect();
    nodes[0].fire(Timer::Election);
    let mut quiet = false;
    while !quiet {
        quiet = true;
        for from in 0..3 {
            let (sent, syncs) = nodes[from].drain();
            nodes[from].synced();
            quiet &= sent.is_empty() && syncs == 0;
            for (to, message) in sent {
                nodes[to as usize - 1].receive(from as u64 + 1, message);
            }
        }
    }
    assert_eq!(nodes[0].committed, LogIndex(1));
    nodes.swap_remove(0)
}

fn sent_entries(sent: &[(u64, Message)]) -> Vec<(u64, u64)> {
    let entries = |(to, message): &(u64, Message)| match message {
        Message::AppendEntries(request) => Some((*to, request.prev_log.index.0 + 1)),
        _ => None,
    };
    sent.iter().filter_map(entries).collect()
}

fn respond(node: &mut Tracked, through: u64) {
    let state = node.node.raft().state();
    let response = AppendEntriesResponse {
        term: state.current_term(),
        round: state.round(),
        result: matched(through),
    };
    node.receive(2, Message::AppendEntriesResponse(response));
}

// Without it: each proposal costs a sync, and a disk does a few hundred a second.
#[test]
fn many_steps_share_a_sync() {
    let mut leader = leader();
    for _ in 0..10 {
        leader.propose(3);
    }
    assert_eq!(leader.drain().1, 1);
    leader.propose(1);
    leader.propose(1);
    assert_eq!(leader.drain().1, 0, "the first sync has not ended");
    leader.synced();
    assert_eq!(leader.drain().1, 1);
    leader.synced();
    assert_eq!(leader.drain().1, 0);
}

// Without it: a follower shows an entry that the leader's own readers do not see yet.
#[test]
fn entries_overtake_a_write_unless_they_carry_a_pending_commit_index() {
    let mut leader = leader();
    leader.propose(1);
    assert_eq!(sent_entries(&leader.drain().0), [(2, 2), (3, 2)]);
    // Node 2 has the entry, and the leader's disk has not.
    respond(&mut leader, 2);
    leader.propose(1);
    assert_eq!(sent_entries(&leader.drain().0), []);
    leader.synced();
    assert_eq!(leader.committed, LogIndex(1));
    // The commit index is piggybacked on the new entry.
    let sent = sent_entries(&leader.drain().0);
    assert_eq!(sent, [(2, 3), (3, 3)]);
    assert_eq!(leader.committed, LogIndex(2));
}

/// A follower whose entries 1 and 2 are durable. Entry 3 is being synced, and its acknowledgement
/// waits for that.
fn busy_follower() -> Tracked {
    let mut follower = Tracked::new(1, 3);
    for request in [entries(1, at(0, 0), 1, 2), entries(1, at(1, 2), 1, 1)] {
        follower.synced();
        follower.receive(2, Message::AppendEntries(request));
        follower.drain();
    }
    follower
}

/// The commit index that the node has executed at once, and after each of its next two syncs.
fn commits_after(mut node: Tracked, requests: &[AppendEntries]) -> [u64; 3] {
    for request in requests {
        node.receive(request.term.0 + 1, Message::AppendEntries(*request));
    }
    [(); 3].map(|()| {
        node.drain();
        node.synced();
        node.committed.0
    })
}

// Without it: each read and write on a busy follower takes one more sync.
#[test]
fn a_commit_does_not_wait_for_the_acknowledgement_of_later_entries() {
    // The second term has another leader.
    for term in [1, 2] {
        let commit = |index| committed(probe(term, at(term, 4)), index);
        let requests = [
            entries(term, at(1, 3), term, 1),
            commit(2),
            commit(3),
            commit(4),
        ];
        assert_eq!(commits_after(busy_follower(), &requests), [2, 3, 4]);
    }
}

// Without it: after a crash, the state has an entry whose place in the log still holds another one.
#[test]
fn a_commit_waits_for_a_truncation_although_it_passes_an_acknowledgement() {
    let request = committed(entries(2, at(1, 1), 2, 1), 2);
    assert_eq!(commits_after(busy_follower(), &[request]), [0, 0, 2]);
}

#[test]
fn a_commit_waits_for_a_later_membership_change() {
    let mut request = committed(entries(1, at(1, 3), 1, 1), 2);
    request.change = Some(Change::AddLearner(NodeId(4)));
    assert_eq!(commits_after(busy_follower(), &[request]), [0, 0, 2]);
}

#[test]
fn a_commit_waits_for_a_snapshot_and_the_writes_after_it() {
    let mut follower = busy_follower();
    let members = Box::new(follower.node.raft().state().membership().clone());
    let position = at(1, 5);
    follower.step(Event::SnapshotReceived { position, members });
    let requests = [entries(1, at(1, 5), 1, 2), committed(probe(1, at(1, 7)), 6)];
    assert_eq!(commits_after(follower, &requests), [0, 0, 6]);
}

// Without it: a voter with a slow disk delays each election.
#[test]
fn a_vote_does_not_wait_for_the_log() {
    let mut follower = Tracked::new(1, 3);
    follower.receive(2, Message::AppendEntries(entries(1, at(0, 0), 1, 1)));
    follower.drain();
    follower.fire(Timer::Election);
    let request = RequestVote {
        term: Term(2),
        last_log: at(1, 1),
        leadership_transfer: false,
    };
    follower.receive(3, Message::RequestVote(request));
    let (sent, _) = follower.drain();
    assert_matches!(
        sent[..],
        [(3, Message::RequestVoteResponse(response))] if response.vote_granted
    );
}

/// A leader of term 1 that has counted its entry 2, which is not durable yet.
fn leader_ahead_of_its_disk() -> Tracked {
    let mut leader = leader();
    leader.propose(1);
    leader.drain();
    respond(&mut leader, 2);
    leader.drain();
    leader
}

/// The number of vote requests that the node sends at once, and after its next sync.
fn vote_requests(node: &mut Tracked) -> [usize; 2] {
    [(); 2].map(|()| {
        let sent = node.drain().0.into_iter();
        node.synced();
        sent.filter(|sent| matches!(sent.1, Message::RequestVote(_)))
            .count()
    })
}

/// Node 2 leads this term, and hands over to the node.
fn hand_over(node: &mut Tracked, term: u64) {
    let term = Term(term);
    let stopped = false;
    node.receive(2, Message::TimeoutNow(TimeoutNow { term, stopped }));
}

// Without it: the node campaigns with a commit, and perhaps a membership change that rests on it,
// which a crash then undoes.
#[test]
fn a_former_leader_campaigns_only_when_its_commits_are_durable() {
    let mut node = leader_ahead_of_its_disk();
    node.fire(Timer::Election);
    node.fire(Timer::Election);
    let state = node.node.raft().state();
    let response = RequestPreVoteResponse {
        term: Term(1),
        nonce: state.pre_vote_nonce(),
        vote_granted: true,
        leading: false,
    };
    node.receive(2, Message::RequestPreVoteResponse(response));
    node.drain();
    assert!(node.node.is_stalled(Duration::ZERO));
    assert_eq!(vote_requests(&mut node), [0, 2]);
    assert_eq!(node.committed, LogIndex(2));
    assert!(!node.node.is_stalled(Duration::ZERO));
}

#[test]
fn a_campaign_waits_for_those_commits_after_another_leader_too() {
    let mut node = leader_ahead_of_its_disk();
    node.receive(2, Message::AppendEntries(entries(2, at(1, 2), 2, 1)));
    hand_over(&mut node, 2);
    // The write of the second leader's entry needs another sync, which the campaign does not wait
    // for.
    assert_eq!(vote_requests(&mut node), [0, 2]);
}

// Without it: a slow disk delays an election for no reason.
#[test]
fn no_other_campaign_or_vote_waits_for_the_log() {
    let mut follower = busy_follower();
    follower.receive(2, Message::AppendEntries(committed(probe(1, at(1, 3)), 3)));
    hand_over(&mut follower, 1);
    assert_eq!(vote_requests(&mut follower), [2, 0]);

    let mut uncounted = leader();
    uncounted.propose(1);
    hand_over(&mut uncounted, 2);
    assert_eq!(vote_requests(&mut uncounted), [2, 0]);

    let mut voter = leader_ahead_of_its_disk();
    voter.fire(Timer::Election);
    voter.drain();
    let request = RequestVote {
        term: Term(2),
        last_log: at(1, 2),
        leadership_transfer: false,
    };
    voter.receive(2, Message::RequestVote(request));
    let (sent, _) = voter.drain();
    assert_matches!(
        sent[..],
        [(2, Message::RequestVoteResponse(response))] if response.vote_granted
    );
}

// Without it: installing the snapshot deletes the entries that were written after it.
#[test]
fn nothing_about_the_log_passes_a_snapshot() {
    let mut follower = Tracked::new(1, 3);
    follower.receive(2, Message::AppendEntries(entries(1, at(0, 0), 1, 1)));
    follower.drain();
    let members = Box::new(follower.node.raft().state().membership().clone());
    let position = at(1, 5);
    follower.step(Event::SnapshotReceived { position, members });
    follower.receive(2, Message::AppendEntries(entries(1, at(1, 5), 1, 2)));
    assert_eq!(follower.next(), None);
    follower.synced();
    let mut order = Vec::new();
    while let Some(next) = follower.next() {
        match next {
            Next::CarryOut(Action::Log(LogAction::InstallSnapshot { .. })) => order.push("install"),
            Next::Write(..) => order.push("write"),
            _ => {}
        }
    }
    assert_eq!(order, ["install", "write"]);
}

// A channel may lose the end of a message.
#[test]
fn a_message_without_all_its_entries_counts_as_lost() {
    let mut follower = Tracked::new(1, 3);
    follower.drain();
    let message = Message::AppendEntries(entries(1, at(0, 0), 1, 3));
    for count in [0, 2, 4] {
        assert_eq!(follower.node.receive(NodeId(2), message, count), []);
        let event = Event::Receive {
            from: NodeId(2),
            message,
        };
        assert_eq!(follower.node.step(event), []);
    }
    assert_eq!(follower.node.raft().state().last_log(), at(0, 0));
}

// A repeated message may overlap with the log.
#[test]
fn a_write_skips_entries_that_are_already_in_the_log() {
    let mut follower = Tracked::new(1, 3);
    for count in [2, 5] {
        follower.receive(2, Message::AppendEntries(entries(1, at(0, 0), 1, count)));
    }
    let mut written = Vec::new();
    while let Some(next) = follower.next() {
        if let Next::Write(append, count) = next {
            written.push((append.after.0, count));
        }
    }
    assert_eq!(written, [(0, 2), (2, 3)]);
}
