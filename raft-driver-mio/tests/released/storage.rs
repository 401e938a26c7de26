//! A cluster of 0.1.1 whose state machine is on disk, and the packets that its members exchanged.
//!
//! All three members were killed after five commands. Member 3 had a small disk: it had replaced its state by a placeholder snapshot,
//! and was waiting for the leader's. `packets.txt` continues from these directories: member 2 restarts under leader 1, and receives a
//! sixth command. Each line has a sender, a receiver and the result of `Packet::to_bytes`. Only datagrams from member 2 are included.

use std::fs;
use std::path::Path;
use std::time::Duration;

use raft_driver_mio::raft_core::{Config, LogIndex, NodeId, Term};
use raft_driver_mio::raft_replica::member::{
    Admin, Inline, Input, Output, Packet, Settings, Start, Token,
};
use raft_driver_mio::raft_replica::{CommandError, Refusal, Replica};
use raft_driver_mio::replicate;
use raft_files::StateDir;

use super::pages::Pages;
use super::{V0_1_1, copy};
use crate::common::cluster::{Cluster, when_free};
use crate::common::{directory, wait_until};

fn copy_member(id: u64, to: &Path) {
    copy(&V0_1_1.file(&format!("storage/{id}")), to);
}

fn assert_has_the_frozen_commands(pages: &Pages) {
    assert_eq!(pages.texts["first"], "1");
    assert_eq!(pages.texts["large"], "");
    assert_eq!(pages.texts["kept"], "y".repeat(12_500));
    assert_eq!(pages.texts["last"], "after the snapshot");
}

#[test]
fn golden_progress() {
    let (folder, stored) = (directory(), V0_1_1.file("storage/1/pages.json"));
    copy(&stored, &folder.path().join("pages.json"));
    let pages = Pages::open(folder.path());
    let released = pages.progress.clone().expect("saved progress");
    let mut replica = Replica::open(pages).expect("readable progress");
    let applied = replica.applied();
    assert_eq!((applied.term, applied.index), (Term(1), LogIndex(11)));
    assert!(replica.save().expect("a disk"));
    assert_eq!(replica.state().progress, Some(released));
}

#[test]
fn saved_states_and_a_placeholder_snapshot_open_whole() {
    let placeholder = fs::read(V0_1_1.file("storage/3/raft/snapshots/9-1")).expect("a file");
    assert!(placeholder.starts_with(b"raftgap1"));
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let members = cluster.members.iter().map(|member| {
        copy_member(member.id.0, &member.state_dir);
        when_free(|| {
            let mut settings = member.settings(false);
            settings.state_dir.push("raft");
            replicate(settings, Pages::open(&member.state_dir))
        })
    });
    let members: Vec<_> = members.collect();
    for (commands, member) in (5..).zip(&members) {
        let read = member.read(|pages| {
            assert_has_the_frozen_commands(pages);
            pages.commands
        });
        assert_eq!(read, Ok(commands), "member {}", member.id());
        let command = ("new".to_owned(), String::new());
        // The member with the placeholder counts as full, and refuses commands for up to a second after its snapshot has arrived.
        let full = Err(CommandError::Refused(Refusal::Full));
        let mut result = full;
        wait_until("the command is accepted", || {
            result = member.propose(command.clone());
            result != full
        });
        assert_eq!(result, Ok(commands + 1));
    }
}

/// Member 2 on one thread. It was paused in the recording too.
fn open_member_2(folder: &Path) -> Inline<Pages> {
    copy_member(2, folder);
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let options = cluster.members[0].settings(false).options;
    let config = Config::new(NodeId(2), options).expect("valid options");
    let mut settings = Settings::new("test", config, Start::Restart);
    settings.peers = [1, 3].map(|id| (NodeId(id), id.to_string())).into();
    let dir = StateDir::open(&folder.join("raft")).expect("a data directory");
    let (pages, random) = (Pages::open(folder), rand_core::UnwrapErr(getrandom::SysRng));
    let member = Inline::open(settings, dir, pages, Box::new(random), Duration::ZERO);
    let mut member = member.expect("a member");
    member.handle(Input::Admin(Token(0), Admin::SetPaused(true)));
    member
}

fn recording() -> Vec<(NodeId, NodeId, Vec<u8>)> {
    let text = fs::read_to_string(V0_1_1.file("packets.txt")).expect("a file");
    let packet = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let id = |word: &str| NodeId(word.parse().expect("a node id"));
        let byte = |at| u8::from_str_radix(&words[2][at..at + 2], 16).expect("hex digits");
        let bytes = (0..words[2].len()).step_by(2).map(byte).collect();
        (id(words[0]), id(words[1]), bytes)
    };
    text.lines().map(packet).collect()
}

/// Covers the handshake and the packet header in both directions. A packet may grow at its end, which 0.1.1 ignores.
#[test]
fn a_member_follows_a_recorded_leader_and_responds_with_the_released_bytes() {
    let folder = directory();
    let mut member = open_member_2(&folder.path().join("2"));
    let mut sent = Vec::new();
    for (from, to, bytes) in recording() {
        if to == NodeId(2) {
            let packet = Packet::from_bytes(bytes).expect("a packet");
            member.handle(Input::Packet { from, packet });
            continue;
        }
        loop {
            match member.next(|| Duration::from_millis(10)) {
                Output::Send { to, packet } => sent.push((to, packet.to_bytes())),
                Output::Stop(end) => panic!("the member stops: {end:?}"),
                Output::Wait(_) => break,
                _ => {}
            }
        }
        let is_it = |(peer, sent): &(NodeId, Vec<u8>)| *peer == to && sent.starts_with(&bytes);
        assert!(
            sent.iter().any(is_it),
            "node {to} expects {bytes:02x?}, but the member sent {sent:02x?}"
        );
    }
    let pages = member.machine().state().expect("a state");
    assert_has_the_frozen_commands(pages);
    assert_eq!(pages.texts["wire"], "sent by 0.1.1");
    assert_eq!(pages.commands, 6);
}
