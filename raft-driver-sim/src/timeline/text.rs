//! Describes events, actions and states in words, for the labels and the side panel of a timeline.

use raft_core::log::{Append, Change, Log, LogAction};
use raft_core::message::AppendResult;
use raft_core::state::{Cause, Leader, MemberSet, Progress, Role, RoleKind, SendMode, State};
use raft_core::{
    Action, Event, Leadership, LogIndex, LogPosition, Message, NodeId, Report, Timer, TimerAction,
};

use super::Batch;
use crate::world::{ClockRate, ObservedFault, write_message};

/// The names of the values that [`state`] returns.
pub(super) const FIELDS: &[&str] = &[
    "role",
    "term",
    "voted for",
    "leader",
    "round",
    "granted by",
    "rounds answered",
    "confirmed round",
    "check-quorum set at round",
    "last to answer",
    "transfer to",
    "last log entry",
    "pre-vote request",
    "election timeout",
    "may campaign",
];

/// The names of the further values of a node with a log.
pub(super) const LOG_FIELDS: [&str; 5] = [
    "committed up to",
    "acknowledged up to",
    "snapshot up to",
    "logs of the followers",
    "members",
];

const NONE: &str = "–";

fn or_none(value: Option<impl ToString>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

/// The state of a node, in the order of [`FIELDS`] and [`LOG_FIELDS`].
pub(super) fn state(state: &State) -> Vec<String> {
    let members = state.membership();
    let in_slots = |node: &NodeId| members.slot_of(*node);
    let granted = |set: MemberSet| {
        let granted = |node: &NodeId| in_slots(node).is_some_and(|slot| set.contains(slot));
        join(members.voters().filter(granted))
    };
    let mut role = state.role().kind().to_string();
    let mut votes = None;
    let mut leader = None;
    role += match state.role() {
        Role::Follower(_) if state.in_part_one() => ", the leader may be alive",
        Role::Follower(_) => ", the leader is presumed lost",
        Role::PreCandidate(role) => {
            votes = Some(granted(role.granted));
            if role.stood_back {
                ", stood back for a rival"
            } else {
                ""
            }
        }
        Role::Candidate(role) => {
            votes = Some(granted(role.granted));
            let transfer = matches!(role.cause, Cause::Transfer { .. });
            if transfer {
                ", asked by the leader"
            } else {
                ""
            }
        }
        Role::Leader(role) => {
            leader = Some(role);
            ""
        }
    };
    let answered = leader.map(|leader| {
        let round = |node: NodeId| Some((node, leader.answered.get(in_slots(&node)?)?));
        let rounds = members.voters().filter_map(round);
        join(rounds.map(|(voter, round)| format!("{voter}: {round}")))
    });
    let mut values = vec![
        role,
        state.current_term().to_string(),
        or_none(state.voted_for()),
        or_none(state.leader()),
        state.round().to_string(),
        or_none(votes),
        or_none(answered),
        or_none(leader.map(|leader| leader.confirmed)),
        or_none(leader.map(|leader| leader.armed_at)),
        or_none(leader.and_then(|leader| {
            let slot = usize::from(leader.last_to_answer?);
            let members = state.membership();
            members.iter().find(|id| members.slot_of(*id) == Some(slot))
        })),
        or_none(
            leader
                .and_then(|leader| leader.transfer)
                .map(|transfer| transfer.to),
        ),
        log(state.last_log()),
        format!("{:x}", state.pre_vote_nonce()),
        format!("{:?}", state.hard_state().election_timeout),
        if state.paused() { "no" } else { "yes" }.to_owned(),
    ];
    if let Some(log) = state.log() {
        values.extend(log_values(log, state, leader));
    }
    values
}

/// The values of [`LOG_FIELDS`].
fn log_values(log: &Log, state: &State, leader: Option<&Leader>) -> [String; 5] {
    let members = state.membership();
    let replication = leader.and_then(|leader| leader.replication.as_ref());
    let followers = replication.map(|replication| {
        let progress =
            |node: NodeId| Some((node, replication.progress.get(members.slot_of(node)?)?));
        let followers = members.iter().filter(|node| Some(*node) != state.leader());
        let known = followers.filter_map(progress).map(|(node, progress)| {
            let Progress { matched, next, .. } = *progress;
            match progress.mode {
                SendMode::Probe => {
                    format!("{node} has {matched}, maybe {}", next.0.saturating_sub(1))
                }
                SendMode::Stream => format!("{node} has {matched}"),
                SendMode::Snapshot => format!("{node} needs a snapshot"),
            }
        });
        known.collect::<Vec<_>>().join("; ")
    });
    let mut all = join(members.voters());
    if members.learners().next().is_some() {
        all += &format!("; learners: {}", join(members.learners()));
    }
    [
        log.commit().to_string(),
        log.verified().to_string(),
        or_none(Some(log.base().index).filter(|base| base.0 > 0)),
        or_none(followers),
        all,
    ]
}

fn join(items: impl Iterator<Item = impl ToString>) -> String {
    items
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Entries by their indexes.
fn entries(first: u64, last: u64) -> String {
    if first == last {
        format!("entry {first}")
    } else {
        format!("entries {first} to {last}")
    }
}

fn entries_behind(index: LogIndex, count: u32) -> String {
    entries(
        index.0.saturating_add(1),
        index.0.saturating_add(count.into()),
    )
}

pub(super) fn change(change: Change) -> String {
    match change {
        Change::AddLearner(node) => format!("adds {node} as a learner"),
        Change::Promote(node) => format!("makes {node} a voter"),
        Change::Remove(node) => format!("removes {node}"),
        Change::Demote(node) => format!("makes {node} a learner"),
    }
}

/// Entries that a node deletes.
pub(super) fn cut(batch: &Batch) -> String {
    let entries = entries(batch.first, batch.last);
    format!(
        "deletes {entries} of term {}: the leader's log differs",
        batch.term
    )
}

fn log(last: LogPosition) -> String {
    format!("{} in term {}", last.index, last.term)
}

const fn timer_name(timer: Timer) -> &'static str {
    match timer {
        Timer::Election => "election timer",
        Timer::Heartbeat => "heartbeat timer",
        Timer::Repeat => "repeat timer",
    }
}

pub(super) fn event(event: &Event) -> String {
    match event {
        Event::Receive { from, message: m } => format!("receives from {from}: {}", message(m)),
        Event::TimerFired { timer, .. } => format!("{} fires", timer_name(*timer)),
        Event::TransferLeadership { to, stopped } => {
            let to = to.map_or_else(String::new, |to| format!(" to node {to}"));
            let stopped = if *stopped {
                ", its work has stopped"
            } else {
                ""
            };
            format!("is asked to transfer leadership{to}{stopped}")
        }
        Event::Propose { count: 1 } => "a client proposes an entry".to_owned(),
        Event::Propose { count } => format!("a client proposes {count} entries"),
        Event::ChangeMembers { change, .. } => {
            format!("is asked to change the members: {}", self::change(*change))
        }
        Event::Compacted { through } => {
            format!("has a snapshot, and deletes its log up to entry {through}")
        }
        Event::SnapshotReceived { position, .. } => {
            format!("has loaded a snapshot up to entry {}", log(*position))
        }
        Event::LogTailMoved(last) => format!("its last log entry is {}", log(*last)),
        Event::Suspect { peer } => format!("gets a hint that node {peer} has failed"),
        Event::NotifyCommit { follower } => {
            format!("is asked to send node {follower} the commit index")
        }
        Event::ForgetProgress { follower } => {
            format!("forgets what node {follower} has acknowledged")
        }
        Event::ExpectSyncTime { time } => format!("expects a sync to take {time:?}"),
        Event::Pause => "is asked not to campaign".to_owned(),
        Event::Resume => "may campaign again".to_owned(),
        Event::RaiseTerm { at_least } => format!("is asked to raise its term to {at_least}"),
        Event::LearnCommit { position, .. } => {
            format!("is told that entry {} is committed", log(*position))
        }
    }
}

/// For a trace that has no event for a raised term or a learned commit.
pub(super) fn learned(after: &State) -> String {
    let term = after.current_term();
    let commit = after.commit();
    format!("is told of a term or a commit, and is then in term {term} with commit index {commit}")
}

pub(super) fn action(action: &Action) -> String {
    match action {
        Action::Persist(hard) => {
            let vote = hard
                .voted_for
                .map_or_else(|| "no vote".to_owned(), |vote| format!("vote for {vote}"));
            format!("writes to disk: term {}, {vote}", hard.current_term)
        }
        Action::Send { to, message: m } => format!("sends to {to}: {}", message(m)),
        Action::Timer(TimerAction::Set { timer, after, .. }) => {
            let after = after.as_secs_f64() * 1e3;
            format!("sets the {} to {after:.1} ms", timer_name(*timer))
        }
        Action::Timer(TimerAction::Cancel(timer)) => format!("cancels the {}", timer_name(*timer)),
        Action::Leadership(change) => leadership(change),
        Action::Log(change) => self::log_action(change),
        Action::Report(report) => self::report(report),
    }
}

fn log_action(action: &LogAction) -> String {
    match action {
        LogAction::Append(Append {
            after,
            entries,
            change,
        }) => {
            let change = change.map_or_else(String::new, |change| {
                format!(", which {}", self::change(change))
            });
            let written = entries_behind(*after, entries.count);
            format!("appends {written} of term {}{change}", entries.term)
        }
        LogAction::Commit { through } => format!("commits up to entry {}", log(*through)),
        LogAction::FetchSnapshot { from, at_least } => {
            let at_least = log(*at_least);
            format!("fetches a snapshot from {from}, up to entry {at_least} or later")
        }
        LogAction::InstallSnapshot { position } => {
            let position = log(*position);
            format!("replaces its log by the snapshot up to entry {position}")
        }
    }
}

fn leadership(change: &Leadership) -> String {
    match change {
        Leadership::Gained {
            term,
            predecessor_stopped,
        } => {
            let stopped = "; the work of the last leader has stopped";
            let stopped = if *predecessor_stopped { stopped } else { "" };
            format!("leads in term {term}{stopped}")
        }
        Leadership::RoundStarted { round, .. } => format!("starts round {round}"),
        Leadership::Confirmed { round, .. } => {
            format!("a majority answered round {round}: the lease is extended")
        }
        Leadership::Lost { term, reason } => format!("no longer leads in term {term}: {reason}"),
    }
}

fn report(report: &Report) -> String {
    match report {
        Report::Transition {
            role,
            term,
            leader,
            reason,
        } => {
            let leader = leader.filter(|_| *role != RoleKind::Leader);
            let leader = leader.map_or_else(String::new, |leader| format!(", following {leader}"));
            format!("is {role} in term {term}{leader}: {reason}")
        }
        Report::VoteGranted { candidate, term } => format!("votes for {candidate} in term {term}"),
        Report::VoteRefused {
            candidate,
            term,
            pre_vote,
            reason,
        } => {
            let vote = if *pre_vote { "pre-vote" } else { "vote" };
            format!("refuses {candidate} a {vote} for term {term}: {reason}")
        }
        Report::StoodBack { rival } => {
            format!("stands back for {rival}, and requests pre-votes again later")
        }
        Report::TimeoutNowRefused { from, reason } => {
            format!("does not take over from {from}: {reason}")
        }
        Report::NoCampaign { reason } => format!("does not campaign: {reason}"),
        Report::TransferStarted { to } => format!("transfers leadership to {to}; its lease ends"),
        Report::TransferRefused { reason } => format!("does not transfer leadership: {reason}"),
        Report::ProposalRefused { reason } => format!("refuses new entries: {reason}"),
        Report::ChangeRefused { reason } => format!("refuses to change the members: {reason}"),
        Report::EntriesLost { follower } => format!("finds that {follower} has lost entries"),
        Report::LeaseTooLong { leader } => {
            format!("does not answer {leader}: the lease is too long for this node")
        }
        Report::Dropped { from, kind, reason } => format!("ignores the {kind} of {from}: {reason}"),
    }
}

pub(super) fn fault(fault: &ObservedFault) -> String {
    match fault {
        ObservedFault::Crash => "crashes and loses what is not on its disk".to_owned(),
        ObservedFault::Kill => "is killed".to_owned(),
        ObservedFault::Restart => "restarts from its disk".to_owned(),
        ObservedFault::Pause => "is suspended".to_owned(),
        ObservedFault::Resume => "continues".to_owned(),
        ObservedFault::ClockRate(ClockRate::STOPPED) => "its clock stops".to_owned(),
        ObservedFault::ClockRate(rate) => {
            let percent = f64::from(rate.as_millionths()) / 1e4;
            format!("its clock runs at {percent} %")
        }
        ObservedFault::ClockLeap(by) => format!("its clock leaps by {by:?}"),
        ObservedFault::Cut { to } => format!("its messages to {to} are lost from now on"),
        ObservedFault::Heal { to } => format!("its messages reach {to} again"),
        ObservedFault::LogTail(last) => format!("its last log entry is {}", log(*last)),
    }
}

pub(super) fn message(message: &Message) -> String {
    let kind = message.kind();
    match message {
        Message::AppendEntries(m) => {
            let term = m.term;
            let prev = log(m.prev_log);
            let commit = m.leader_commit;
            let content = match m.entries.count {
                0 => format!("does the log have entry {prev}?"),
                count => {
                    let entries = entries_behind(m.prev_log.index, count);
                    format!("{entries} of term {}, behind entry {prev};", m.entries.term)
                }
            };
            format!("{kind} of term {term}, {content} committed up to {commit}")
        }
        Message::AppendEntriesResponse(m) => {
            let result = match m.result {
                AppendResult::Matched { through } => {
                    format!("the log equals the leader's up to entry {through}")
                }
                AppendResult::Refused { prev, hint } => {
                    format!(
                        "entry {prev} differs or is missing, entry {} may be equal",
                        log(hint)
                    )
                }
                AppendResult::NoBase => "the node needs a snapshot first".to_owned(),
            };
            format!("{kind} of term {}, {result}", m.term)
        }
        _ => {
            let mut text = Vec::new();
            // Writing to memory cannot fail.
            let _ = write_message(&mut text, message);
            String::from_utf8(text).unwrap_or_default()
        }
    }
}

/// The content of a message in a few words, for a label at its line.
pub(super) fn label(message: &Message) -> String {
    let vote = |granted| if granted { "granted" } else { "refused" };
    match message {
        Message::RequestVote(m) => format!("vote {}?", m.term),
        Message::RequestVoteResponse(m) => vote(m.vote_granted).to_owned(),
        Message::Heartbeat(m) => format!("heartbeat {}", m.round),
        Message::HeartbeatResponse(m) if m.success => format!("ok {}", m.round),
        Message::HeartbeatResponse(m) => format!("term {}", m.term),
        Message::RequestPreVote(m) => format!("pre-vote {}?", m.prospective_term),
        Message::RequestPreVoteResponse(m) => vote(m.vote_granted).to_owned(),
        Message::TimeoutNow(_) => "take over".to_owned(),
        Message::AppendEntries(m) => {
            let prev = m.prev_log.index;
            match m.entries.count {
                0 if m.compacted => format!("snapshot {prev}?"),
                0 if m.leader_commit == prev => format!("committed {}", m.leader_commit),
                0 => format!("has {prev}?"),
                count => entries_behind(prev, count),
            }
        }
        Message::AppendEntriesResponse(m) => match m.result {
            AppendResult::Matched { through } => format!("has {through}"),
            AppendResult::Refused { hint, .. } => format!("no, maybe {}", hint.index),
            AppendResult::NoBase => "needs a snapshot".to_owned(),
        },
    }
}
