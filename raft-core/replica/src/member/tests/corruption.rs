//! No corrupt packet leaves a member with files that it refuses.

use raft_core::log::Entries;
use raft_core::message::{AppendEntries, Heartbeat, Round};
use raft_core::{LogPosition, Message, Term, wire};

use super::*;
use crate::files::MAX_TERM;
use crate::member::wire::header::Header;

fn heartbeat(term: Term) -> Vec<u8> {
    let round = Round(1);
    let lease = Duration::ZERO;
    let message = Message::Heartbeat(Heartbeat { term, round, lease });
    wire::encode(&message, &mut [0; wire::MAX_LEN]).to_vec()
}

/// A frame without entries.
fn frame(term: Term) -> Vec<u8> {
    let message = AppendEntries {
        term,
        round: Round(1),
        lease: Duration::ZERO,
        prev_log: LogPosition::default(),
        entries: Entries { term, count: 0 },
        change: None,
        leader_commit: raft_core::LogIndex(0),
        compacted: false,
    };
    postcard::to_vec(&(0u8, message, 0u8)).unwrap()
}

fn assert_all_restart(hosts: &mut Hosts) {
    for id in [1, 2, 3] {
        let memory = Memory::with(hosts.host(id).memory.durable());
        hosts.start(memory, settings(id, &[1, 2, 3], Start::Restart));
    }
    hosts.pass(8 * T);
    hosts.write(2, "last");
}

#[test]
fn a_term_that_no_cluster_can_reach_is_dropped_on_every_path() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.pass(8 * T);
    let cluster_id = hosts.member(2).identity().unwrap();
    let process = hosts
        .host(1)
        .outputs
        .iter()
        .find_map(|output| match output {
            Output::Send {
                packet: Packet::Datagram(bytes),
                ..
            } => Header::read(bytes)?.0.process,
            _ => None,
        });
    let with_header = |bytes: Vec<u8>| {
        Header {
            process,
            cluster_id,
            from: 0,
            to: 0,
        }
        .before(&bytes)
        .into()
    };
    let terms = [u64::MAX, 1 << 63 | 1, MAX_TERM.0, MAX_TERM.0 - 1].map(Term);
    for term in terms {
        let packets = [
            Packet::Datagram(with_header(heartbeat(term))),
            Packet::Frame(vec![with_header(frame(term))]),
        ];
        for packet in packets {
            hosts.deliver(NodeId(1), NodeId(2), packet);
        }
    }
    hosts.pass(T);
    let is_counted = |output: &&Output| {
        matches!(
            output,
            Output::Notice(Notice::Dropped {
                reason: "implausible_term",
                ..
            })
        )
    };
    let drops = hosts.host(2).outputs.iter().filter(is_counted).count();
    assert_eq!(
        (drops, hosts.member(2).view().term),
        (2 * terms.len(), Term(1))
    );
    assert_all_restart(&mut hosts);
}

#[test]
fn a_snapshot_with_an_impossible_position_is_not_received() {
    for (term, index, is_received) in [
        (1u64, 900, true),
        (1 << 63, 900, false),
        (1, u64::MAX, false),
    ] {
        let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
        hosts.pass(8 * T);
        let cluster_id = hosts.member(2).identity().unwrap();
        // `ControlMessage::HaveSnapshot`.
        let control = postcard::to_vec(&(2u8, 3u8, term, index)).unwrap();
        let frame = Header {
            process: None,
            cluster_id,
            from: 0,
            to: 0,
        }
        .before(&control);
        hosts.deliver(NodeId(1), NodeId(2), Packet::Frame(vec![frame.into()]));
        hosts.pass(STEP);
        let files = hosts.host(2).memory.files();
        assert_eq!(
            files.keys().any(|name| name.ends_with(".part")),
            is_received
        );
    }
}

#[test]
fn a_flipped_bit_in_a_handshake_makes_no_member_give_up_its_disk() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.pass(8 * T);
    let latest = hosts
        .host(1)
        .outputs
        .iter()
        .rev()
        .find_map(|output| match output {
            Output::Send {
                to: NodeId(2),
                packet: Packet::Hello(bytes),
            } => Some(bytes.to_vec()),
            _ => None,
        });
    let handshake = latest.unwrap();
    for bit in 0..8 * handshake.len() {
        let mut corrupt = handshake.clone();
        corrupt[bit / 8] ^= 1 << (bit % 8);
        hosts.deliver(NodeId(1), NodeId(2), Packet::Hello(corrupt.into()));
        hosts.poll(2);
    }
    assert_all_restart(&mut hosts);
}
