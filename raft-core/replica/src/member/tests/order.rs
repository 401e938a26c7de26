//! The member waits for its jobs, however the driver's threads are scheduled.

use std::assert_matches;

use raft_core::Message;
use raft_core::message::AppendResult;

use super::*;

#[test]
fn nothing_is_sent_or_shown_before_the_vote_is_durable() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let term = hosts.member(3).view().term;
    hosts.host(3).held = Some(Lane::State);
    hosts.ask(1, Admin::Transfer(Some(NodeId(2))));
    hosts.until(|hosts| !hosts.host(3).jobs.is_empty());
    hosts.pass(T);
    let is_newer =
        |packet: &Packet| matches!(packet.message(), Some(message) if message.term() > term);
    assert_eq!(
        (hosts.sent(3, is_newer), hosts.member(3).view().term),
        (0, term)
    );
    hosts.host(3).held = None;
    hosts.until(|hosts| hosts.sent(3, is_newer) > 0);
    let memory = &hosts.host(3).memory;
    assert_eq!(memory.durable()["state"], memory.files()["state"]);
}

#[test]
fn no_command_is_acknowledged_before_its_sync() {
    for held in [1, 2] {
        let mut hosts = Hosts::bootstrap(&[1, 2]);
        hosts.host(held).held = Some(Lane::Log);
        hosts.propose(1, "second");
        hosts.pass(T);
        assert!(hosts.host(1).member.next_answer().is_none());
        hosts.host(held).held = None;
        hosts.until(|hosts| hosts.host(1).member.next_answer().is_some());
    }
}

#[test]
fn a_snapshot_is_not_acknowledged_before_the_log_begins_after_it() {
    let mut hosts = Hosts::with_one_far_behind();
    hosts.host(3).held = Some(Lane::Log);
    hosts.host(3).outputs.clear();
    hosts.cut.clear();
    hosts.until(|hosts| hosts.log(3).snapshot.0 > 0);
    hosts.pass(T);
    let matched = |packet: &Packet| matches!(packet.message(), Some(Message::AppendEntriesResponse(response)) if matches!(response.result, AppendResult::Matched { .. }));
    assert_eq!(hosts.sent(3, matched), 0);
    hosts.host(3).held = None;
    hosts.until(|hosts| hosts.text(3) == hosts.text(1) && hosts.sent(3, matched) > 0);
}

#[test]
fn no_entry_is_deleted_before_its_snapshot_and_a_late_snapshot_replaces_no_newer_one() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.host(3).held = Some(Lane::Image);
    hosts.compact(1);
    hosts.cut.insert(3);
    hosts.pass(5 * T);
    assert_eq!(hosts.host(3).jobs.len(), 1);
    assert_eq!(hosts.member(3).state().log().unwrap().base().index.0, 0);
    hosts.compact(1);
    hosts.cut.clear();
    hosts.until(|hosts| hosts.text(3) == hosts.text(1));
    hosts.host(3).held = None;
    hosts.pass(T);
    assert_eq!(hosts.log(3).snapshot, hosts.log(1).snapshot);
    assert_eq!(
        hosts.host(3).memory.dir().list("snapshots").unwrap().len(),
        1
    );
}

#[test]
fn a_commit_and_the_end_of_a_lease_are_published_before_a_peer_hears_of_them() {
    let mut hosts = Hosts::bootstrap(&[1, 2]);
    hosts.propose(1, "second");
    hosts.pass(STEP);
    hosts.host(1).outputs.clear();
    hosts.poll(1);
    hosts.ask(1, Admin::HandOver(None, Work::Ended));
    let last = hosts.log(1).last;
    hosts.pass(STEP);
    let place =
        |is_it: &dyn Fn(&Output) -> bool| hosts.all[&1].outputs.iter().position(is_it).unwrap();
    let committed = place(
        &|output| matches!(output, Output::Publish(view) if view.read_index(hosts.now) == Some(last)),
    );
    assert!(
        committed
            < place(&|output| matches!(
                output,
                Output::Send {
                    packet: Packet::Frame(_),
                    ..
                }
            ))
    );
    let ended = place(&|output| matches!(output, Output::Publish(view) if view.lease.is_none()));
    assert!(
        ended
            < place(&|output| matches!(
                output,
                Output::Send { packet, .. } if matches!(packet.message(), Some(Message::TimeoutNow(_)))
            ))
    );
}

#[test]
fn a_leader_that_has_slept_through_its_lease_reads_the_newer_state() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let mut sleeper = hosts.all.remove(&1).unwrap();
    hosts.write(2, "second");
    let read = sleeper.member.begin_read(hosts.now);
    hosts.all.insert(1, sleeper);
    hosts.until(|hosts| hosts.host(1).member.read(read).is_some());
    assert_eq!(hosts.text(1), "firstsecond");
}

#[test]
fn a_follower_does_not_serve_a_later_read_with_an_earlier_index() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let now = hosts.now;
    hosts.host(3).held = Some(Lane::Apply);
    let early = hosts.host(3).member.begin_read(now);
    hosts.pass(STEP);
    // The response is delayed until a write has completed and another read has begun.
    hosts.cut.insert(3);
    hosts.host(1).outputs.clear();
    hosts.poll(1);
    let delayed = std::mem::take(&mut hosts.host(1).outputs);
    hosts.write(1, "second");
    let late = hosts.host(3).member.begin_read(now);
    hosts.cut.clear();
    for output in delayed {
        if let Output::Send {
            to: to @ NodeId(3),
            packet,
        } = output
        {
            hosts.deliver(NodeId(1), to, packet);
        }
    }
    hosts.pass(T);
    assert!(
        hosts.host(3).member.read(early).is_some() && hosts.host(3).member.read(late).is_none()
    );
    hosts.host(3).held = None;
    hosts.until(|hosts| hosts.host(3).member.read(late).is_some());
    assert_eq!(hosts.text(3), "firstsecond");
}

#[test]
fn packets_that_wait_take_limited_memory() {
    let mut member = open_in(
        &Memory::default(),
        settings(1, &[1, 2], Start::Found),
        Duration::ZERO,
    )
    .unwrap();
    let frame = Packet::Frame(vec![vec![0; 1 << 20].into()]);
    (0..100).for_each(|_| {
        member.handle(Input::Packet {
            from: NodeId(2),
            packet: frame.clone(),
        })
    });
    assert!(!member.member().takes(Channel::Ordered));
    assert_eq!(member.member().memory(), Limits::default().backlog);
}

/// A node that exited would lose its state machine, and could not restart until there is free
/// space.
#[test]
fn a_full_disk_delays_a_write_and_does_not_stop_the_member() {
    let mut hosts = Hosts::bootstrap(&[1]);
    let write_on_full_disk = |hosts: &mut Hosts, text| {
        hosts.host(1).held = Some(Lane::Log);
        hosts.propose(1, text);
        hosts.pass(STEP);
        hosts.host(1).held = None;
        hosts.host(1).memory.content().free_space = Some(0);
        hosts.until(|hosts| !hosts.log(1).has_room);
        assert!(hosts.host(1).member.next_answer().is_none());
    };
    write_on_full_disk(&mut hosts, "second");
    hosts.host(1).memory.content().free_space = None;
    hosts.until(|hosts| hosts.host(1).member.next_answer().is_some());
    hosts.pass(6 * T);
    assert!(hosts.log(1).has_room);

    // A member can also stop while its disk is full. The write was not acknowledged.
    write_on_full_disk(&mut hosts, "third");
    hosts.ask(1, Admin::Abort);
    hosts.until(|hosts| matches!(hosts.host(1).end, Some(Ok(()))));
    let memory = Memory::with(hosts.host(1).memory.durable());
    hosts.start(memory, settings(1, &[1], Start::Restart));
    hosts.write(1, "!");
    assert_eq!(hosts.text(1), "firstsecond!");
}

/// Half a frame may be on the disk. Another one after it could not be read.
#[test]
fn nothing_is_written_after_an_error() {
    let mut hosts = Hosts::bootstrap(&[1]);
    hosts.host(1).held = Some(Lane::Log);
    hosts.propose(1, "second");
    hosts.pass(STEP);
    let host = hosts.host(1);
    host.memory.content().sync_fails = true;
    host.member.run(host.jobs.remove(0));
    host.held = None;
    host.memory.content().sync_fails = false;
    let files = host.memory.files();
    hosts.pass(T);
    assert_matches!(hosts.host(1).end, Some(Err(Failure::Log(_))));
    assert_eq!(hosts.host(1).memory.files(), files);
}

#[test]
fn every_write_of_the_state_file_survives_a_power_cut() {
    use crate::files::{Identity, StateFile};
    use raft_core::{HardState, Membership, Term};

    let memory = Memory::default();
    let identity = Identity::new("test", NodeId(1), Membership::new(&[NodeId(1)]).unwrap());
    let mut file = StateFile::create(memory.dir(), identity.clone()).unwrap();
    for (term, voted_for) in [(1, None), (1, Some(NodeId(2))), (2, Some(NodeId(3)))] {
        let state = HardState {
            current_term: Term(term),
            voted_for,
            ..HardState::first_boot()
        };
        file.persist(&state).unwrap();
        let reopened = StateFile::open(Memory::with(memory.durable()).dir(), identity.clone());
        assert_eq!(reopened.unwrap().state(), state);
    }
}
