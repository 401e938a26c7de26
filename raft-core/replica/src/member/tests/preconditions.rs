//! A member stops before a write that would break a precondition, and no packet leads to such a
//! write.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use raft_core::engine::Next;
use raft_core::log::{Append, Entries};
use raft_core::message::{AppendEntries, Heartbeat, RequestVote, Round, TimeoutNow};
use raft_core::{Action, HardState, LogIndex, LogPosition, Message, Term, wire};
use rand_core::Rng;
use tracing::span;

use super::*;
use crate::files::Dir;
use crate::files::snapshots::Snapshots;
use crate::files::tests::at;
use crate::member::wire::frames::{Contents, ControlMessage, Frame, bulk_header};
use crate::member::wire::header::Header;

/// A cluster whose member 2 has voted for node 1, and has recorded its commit index.
fn settled() -> Hosts {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.pass(8 * T);
    hosts
}

fn restart(hosts: &mut Hosts, id: u64) {
    let memory = Memory::with(hosts.host(id).memory.durable());
    hosts.start(memory, settings(id, &[1, 2, 3], Start::Restart));
}

fn write(after: LogIndex, term: u64) -> Next<Contents> {
    let term = Term(term);
    let change = None;
    let entries = Entries { term, count: 1 };
    Next::Write(
        Append {
            after,
            entries,
            change,
        },
        vec![None],
    )
}

/// Gives member 2 the actions of a faulty core, and checks that it stops with intact files.
#[track_caller]
fn assert_stops(
    invariant: &str,
    actions: impl FnOnce(&raft_core::state::State) -> Vec<Next<Contents>>,
) {
    let mut hosts = settled();
    let before = hosts.member(2).state().clone();
    for action in actions(&before) {
        hosts.host(2).member.member_mut().carry_out(action);
    }
    hosts.pass(T);
    let Some(Err(Failure::Violation(violation))) = hosts.host(2).end else {
        panic!("the member has ended with {:?}", hosts.host(2).end);
    };
    assert!(violation.to_string().contains(invariant), "{violation}");
    restart(&mut hosts, 2);
    let after = hosts.member(2).state();
    assert_eq!(after.hard_state(), before.hard_state());
    assert_eq!(after.last_log(), before.last_log());
    hosts.write(2, "last");
    assert_eq!(hosts.text(2), "firstlast");
}

#[test]
fn a_member_stops_before_it_replaces_a_committed_entry() {
    assert_stops("a committed entry is never replaced", |state| {
        vec![write(LogIndex(state.commit().0 - 1), 1)]
    });
}

#[test]
fn a_member_stops_before_it_writes_an_entry_of_a_term_that_it_has_not_stored() {
    assert_stops("a term is stored before its entries", |state| {
        vec![write(state.last_log().index, 9), Next::Sync]
    });
}

#[test]
fn a_member_stops_before_it_lowers_its_term_or_changes_its_vote() {
    for (term, vote) in [(0, None), (1, None), (1, Some(NodeId(3)))] {
        assert_stops("a stored vote never changes", |state| {
            assert_eq!(state.voted_for(), Some(NodeId(1)));
            let mut hard: HardState = state.hard_state();
            hard.current_term = Term(term);
            hard.voted_for = vote;
            vec![Next::CarryOut(Action::Persist(hard))]
        });
    }
}

#[test]
fn a_member_stops_before_it_installs_a_snapshot_from_before_its_commit_index() {
    let mut hosts = settled();
    hosts.compact(2);
    hosts.write(2, "later");
    hosts.pass(4 * T);
    restart(&mut hosts, 2);
    hosts.pass(T);
    let before = hosts.member(2).state().last_log();
    let snapshots = Snapshots(hosts.host(2).memory.dir());
    let position = snapshots.reaching(LogPosition::default()).unwrap()[0];
    let install = Action::Log(raft_core::log::LogAction::InstallSnapshot { position });
    let member = hosts.host(2).member.member_mut();
    member.carry_out(Next::CarryOut(install));
    hosts.pass(T);
    let end = &hosts.host(2).end;
    assert_matches!(end, Some(Err(Failure::Violation(_))), "{end:?}");
    restart(&mut hosts, 2);
    assert_eq!(hosts.member(2).state().last_log(), before);
}

/// Counts the errors that are logged.
#[derive(Clone, Default)]
struct Errors(Arc<AtomicUsize>);

impl tracing::Subscriber for Errors {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        *metadata.level() == tracing::Level::ERROR
    }
    fn event(&self, _: &tracing::Event<'_>) {
        self.0.fetch_add(1, Relaxed);
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[test]
fn another_violation_is_logged_once_and_stops_nothing() {
    let mut hosts = settled();
    let errors = Errors::default();
    let inline = &mut hosts.host(2).member;
    let to = NodeId(3);
    let message = heartbeat(Term(9), Round(1));
    tracing::subscriber::with_default(errors.clone(), || {
        for _ in 0..3 {
            let send = Next::CarryOut(Action::Send { to, message });
            inline.member_mut().carry_out(send);
        }
    });
    assert_eq!(errors.0.load(Relaxed), 1);
    let violation = inline.member().check().unwrap_err().to_string();
    assert!(violation.contains("before a message"), "{violation}");
    for _ in 0..3 {
        assert_matches!(inline.next(|| T), Output::Send { .. });
    }
}

fn heartbeat(term: Term, round: Round) -> Message {
    let lease = Duration::ZERO;
    Message::Heartbeat(Heartbeat { term, round, lease })
}

/// Sends packets in the name of a member, with its headers.
struct Forger(NodeId, Header);

impl Forger {
    fn of(hosts: &mut Hosts, id: u64) -> Forger {
        let header = hosts
            .host(id)
            .outputs
            .iter()
            .rev()
            .find_map(|output| match output {
                Output::Send {
                    packet: Packet::Datagram(bytes),
                    ..
                } => Some(Header::read(bytes)?.0),
                _ => None,
            });
        Forger(NodeId(id), header.unwrap())
    }

    fn message(&self, hosts: &mut Hosts, to: u64, message: Message) {
        let bytes = self
            .1
            .before(wire::encode(&message, &mut [0; wire::MAX_LEN]));
        hosts.deliver(self.0, NodeId(to), Packet::Datagram(bytes.into()));
    }

    fn on_stream(&self, bytes: &[u8]) -> bytes::Bytes {
        let process = None;
        Header { process, ..self.1 }.before(bytes).into()
    }

    fn frame(&self, hosts: &mut Hosts, to: u64, frame: &Frame) {
        let bytes = self.on_stream(&frame.encode().concat());
        hosts.deliver(self.0, NodeId(to), Packet::Frame(vec![bytes]));
    }
}

/// Entries without commands.
fn entries(
    term: Term,
    round: Round,
    prev_log: LogPosition,
    entries: Entries,
    commit: u64,
) -> Frame {
    let message = AppendEntries {
        term,
        round,
        lease: Duration::ZERO,
        prev_log,
        entries,
        change: None,
        leader_commit: LogIndex(commit),
        compacted: false,
    };
    Frame::Entries(message, vec![None; entries.count as usize])
}

/// Sends one packet whose numbers lie around those of its receiver.
fn forge(hosts: &mut Hosts, forger: &Forger, to: u64, rng: &mut impl Rng) {
    let state = hosts.member(to).state().clone();
    let mut near = |number: u64| (number + rng.next_u64() % 4).saturating_sub(2);
    let term = Term(near(state.current_term().0 + 1));
    let round = Round(near(state.round().0 + 2));
    let last = state.last_log();
    let position = at(near(last.term.0 + 1), near(last.index.0));
    let new = Entries {
        term: Term(near(term.0 + 1)),
        count: near(2) as u32,
    };
    let commit = near(state.commit().0 + 1);
    let vote = RequestVote {
        term,
        last_log: position,
        leadership_transfer: true,
    };
    match rng.next_u64() % 9 {
        0 => forger.message(hosts, to, heartbeat(term, round)),
        1 => forger.message(hosts, to, Message::RequestVote(vote)),
        2 => {
            let take_over = TimeoutNow {
                term,
                stopped: true,
            };
            forger.message(hosts, to, Message::TimeoutNow(take_over));
        }
        3 => forger.frame(
            hosts,
            to,
            &Frame::Control(ControlMessage::Committed(position)),
        ),
        4 => forger.frame(
            hosts,
            to,
            &Frame::Control(ControlMessage::CommittedBy { position, term }),
        ),
        _ => forger.frame(hosts, to, &entries(term, round, position, new, commit)),
    }
}

/// A member may still stop for another reason: a peer that contradicts a committed entry is
/// evidence of lost writes.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn no_packet_breaks_a_precondition_whichever_member_leads_and_whichever_job_is_late_in_ci() {
    let mut votes = 0;
    let mut truncations = 0;
    for seed in 0..60 {
        let mut hosts = settled();
        let mut rng = split_mix::SplitMix64(seed);
        let to = 1 + seed % 2;
        let forgers = [3 - to, 3].map(|id| Forger::of(&mut hosts, id));
        for _ in 0..100 {
            let before = hosts.member(to).state().clone();
            let lanes = [None, None, Some(Lane::Log), Some(Lane::State)];
            hosts.host(to).held = lanes[rng.next_u64() as usize % lanes.len()];
            let forger = &forgers[rng.next_u64() as usize % 2];
            forge(&mut hosts, forger, to, &mut rng);
            hosts.now += STEP;
            hosts.poll(to);
            let after = hosts.member(to).state();
            let last = before.last_log();
            votes +=
                u32::from(after.voted_for().is_some() && after.voted_for() != before.voted_for());
            let term = after.log().and_then(|log| log.term_at(last.index));
            truncations += u32::from(term.is_some_and(|term| term != last.term));
        }
        hosts.host(to).held = None;
        hosts.pass(2 * T);
        for host in hosts.all.values() {
            let end = &host.end;
            assert!(
                !matches!(end, Some(Err(Failure::Violation(_)))),
                "seed {seed}: {end:?}"
            );
        }
    }
    assert!(votes > 0 && truncations > 0, "{votes} {truncations}");
}

/// The entries overtake the snapshot while it is verified, so its file stays although the core
/// ignores it.
#[test]
fn a_snapshot_that_contradicts_a_committed_entry_is_also_ignored_after_a_restart() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.compact(1);
    let own = Snapshots(hosts.host(1).memory.dir());
    let newest = own.reaching(LogPosition::default()).unwrap()[0];
    let mut snapshot = own.header(newest).unwrap();
    let mut image = Vec::new();
    std::io::Read::read_to_end(&mut own.image(newest).unwrap(), &mut image).unwrap();

    let mut hosts = settled();
    let position = at(0, hosts.member(2).state().commit().0 + 1);
    snapshot.position = position;
    let scratch = Snapshots(Memory::default().dir());
    let copy = Box::new(move |to: &mut dyn std::io::Write| to.write_all(&image));
    scratch
        .write(snapshot, crate::medium::checked(copy, |_| Ok(())), 0)
        .unwrap();
    let file = scratch.read(position, 0, u64::MAX).unwrap();

    let forger = Forger::of(&mut hosts, 1);
    forger.frame(
        &mut hosts,
        2,
        &Frame::Control(ControlMessage::HaveSnapshot { position }),
    );
    hosts.poll(2);
    hosts.host(2).held = Some(Lane::Transfer);
    for packet in [
        Packet::BulkBegan(forger.on_stream(&bulk_header(position, 0))),
        Packet::Bulk(file.into()),
        Packet::BulkEnded { complete: true },
    ] {
        hosts.deliver(NodeId(1), NodeId(2), packet);
    }
    hosts.write(2, "second");
    hosts.write(2, "third");
    hosts.host(2).held = None;
    hosts.pass(4 * T);
    let name = format!("snapshots/{}-0", position.index);
    assert!(hosts.host(2).memory.open(&name).is_ok());

    restart(&mut hosts, 2);
    hosts.write(2, "last");
    assert_eq!(hosts.text(2), "firstsecondthirdlast");
}

/// An old copy of a former only voter elects itself, and responds with its own commit index.
#[test]
fn a_read_index_below_the_known_commit_index_releases_no_read() {
    let mut hosts = settled();
    hosts.without_streams.insert(1);
    let now = hosts.now;
    let commit = hosts.member(2).state().commit();
    let read = hosts.host(2).member.begin_read(now);
    hosts.pass(STEP);
    let request = hosts.all[&2].outputs.iter().rev().find_map(|output| {
        let Output::Send {
            packet: Packet::Frame(parts),
            ..
        } = output
        else {
            return None;
        };
        let bytes = bytes::Bytes::from(parts.concat());
        match Frame::from_parts(&[bytes.slice(Header::read(&bytes)?.1..)])? {
            Frame::Control(ControlMessage::ReadIndex { request }) => Some(request),
            _ => None,
        }
    });
    let request = request.unwrap();
    let forger = Forger::of(&mut hosts, 1);
    for (index, is_released) in [(LogIndex(commit.0 - 1), false), (commit, true)] {
        let response = ControlMessage::ReadIndexIs { request, index };
        forger.frame(&mut hosts, 2, &Frame::Control(response));
        hosts.pass(STEP);
        assert_eq!(hosts.host(2).member.read(read).is_some(), is_released);
    }
}

#[test]
fn a_second_leader_of_the_term_ends_it_only_once_the_first_is_silent() {
    let mut hosts = settled();
    hosts.ask(2, Admin::SetPaused(true));
    hosts.ask(3, Admin::SetPaused(true));
    let term = hosts.member(2).view().term;
    let forger = Forger::of(&mut hosts, 3);
    for (cut, expected) in [(None, term), (Some(1), Term(term.0 + 1))] {
        hosts.cut.extend(cut);
        hosts.pass(T + T / 2);
        let round = Round(1);
        let lease = Duration::ZERO;
        forger.message(
            &mut hosts,
            2,
            Message::Heartbeat(Heartbeat { term, round, lease }),
        );
        hosts.pass(STEP);
        assert_eq!(hosts.member(2).view().term, expected);
    }
}
