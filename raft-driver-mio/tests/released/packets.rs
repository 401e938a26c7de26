//! Replays the packets that member 2 of a released cluster exchanged after a restart.
//!
//! Each line of `packets.txt` has a sender, a receiver and the result of `Packet::to_bytes`. Of the packets that member 2 sent, only
//! the datagrams are included.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use raft_driver_mio::raft_core::{Config, NodeId, Options};
use raft_driver_mio::raft_replica::Storage;
use raft_driver_mio::raft_replica::member::{
    Admin, Inline, Input, OpenError, Output, Packet, Settings, Start, Token,
};
use raft_files::StateDir;

use super::{Release, V0_1_1, V0_1_3, V0_1_4};

/// The random number of member 2's process in the recordings.
pub(super) const PROCESS: u64 = u64::from_le_bytes([0x5a; 8]);

/// A constant makes the order of the draws irrelevant.
struct Constant(u64);

impl rand_core::TryRng for Constant {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.0 as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill(self.0 as u8);
        Ok(())
    }
}

/// One of three members on one thread, with the data directory `raft` in `folder`. It is paused, as in the recordings.
pub(super) fn open_inline<S: Storage>(
    id: u64,
    start: Start,
    folder: &Path,
    state: S,
) -> Result<Inline<S>, OpenError> {
    open_with_random(id, start, folder, state, PROCESS)
}

pub(super) fn open_with_random<S: Storage>(
    id: u64,
    start: Start,
    folder: &Path,
    state: S,
    random: u64,
) -> Result<Inline<S>, OpenError> {
    // The stored packets contain this timeout.
    let options = Options {
        election_timeout: Duration::from_secs(1),
        ..Options::default()
    };
    let config = Config::new(NodeId(id), options).expect("valid options");
    let mut settings = Settings::new("test", config, start);
    let peers = (1..=3).filter(|peer| *peer != id);
    settings.peers = peers.map(|id| (NodeId(id), id.to_string())).collect();
    let dir = StateDir::open(&folder.join("raft")).expect("a data directory");
    let mut member = Inline::open(
        settings,
        dir,
        state,
        Box::new(Constant(random)),
        Duration::ZERO,
    )?;
    member.handle(Input::Admin(Token(0), Admin::SetPaused(true)));
    Ok(member)
}

/// Runs a member until it waits, and returns the packets that it has sent.
pub(super) fn run<S: Storage>(member: &mut Inline<S>) -> Vec<(NodeId, Vec<u8>)> {
    let mut sent = Vec::new();
    loop {
        match member.next(|| Duration::from_millis(10)) {
            Output::Send { to, packet } => sent.push((to, packet.to_bytes())),
            Output::Stop(end) => panic!("the member stops: {end:?}"),
            Output::Wait(_) => return sent,
            _ => {}
        }
    }
}

pub(super) fn recording(release: Release) -> Vec<(NodeId, NodeId, Vec<u8>)> {
    let text = release.text("packets.txt");
    let packet = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let id = |word: &str| NodeId(word.parse().expect("a node id"));
        let byte = |at| u8::from_str_radix(&words[2][at..at + 2], 16).expect("hex digits");
        let bytes = (0..words[2].len()).step_by(2).map(byte).collect();
        (id(words[0]), id(words[1]), bytes)
    };
    text.lines().map(packet).collect()
}

/// Whether a release reads `sent` as it read `recorded`. A packet may grow at its end, but since 0.1.2 a handshake ends with a checksum.
fn is_read_as(release: Release, sent: &[u8], recorded: &[u8]) -> bool {
    let is_handshake = matches!(
        Packet::from_bytes(recorded.to_vec()),
        Some(Packet::Hello(_))
    );
    if release == V0_1_1 || !is_handshake {
        return sent.starts_with(recorded);
    }
    let mut expected = recorded[..recorded.len() - 4].to_vec();
    // From 0.1.3 on, a handshake states its level, which may rise. In the recordings, some fields of one byte follow it.
    let stated = match release {
        V0_1_3 => Some((3, 7)),
        V0_1_4 => Some((5, 9)),
        _ => None,
    };
    if let Some((level, later_fields)) = stated {
        let at = expected.len() - later_fields - 1;
        assert_eq!(expected[at], level);
        expected[at] = sent.get(at).map_or(level, |it| level.max(*it));
    }
    sent.split_last_chunk().is_some_and(|(content, checksum)| {
        content.starts_with(&expected) && crc32fast::hash(&content[1..]).to_le_bytes() == *checksum
    })
}

/// Gives member 2 the packets that it received, and checks that it sends those that it sent.
pub(super) fn replay<S: Storage>(member: &mut Inline<S>, release: Release) {
    let mut sent = run(member);
    let mut packets = recording(release);
    // Releases before 0.1.3 responded to a heartbeat that had overtaken the leader's handshake. Now the handshake must come first.
    let from_leader = |(from, ..): &(NodeId, NodeId, Vec<u8>)| *from == NodeId(1);
    let is_handshake =
        |bytes: &[u8]| matches!(Packet::from_bytes(bytes.to_vec()), Some(Packet::Hello(_)));
    let first = packets.iter().position(from_leader).expect("a packet");
    let handshake = packets
        .iter()
        .position(|it| from_leader(it) && is_handshake(&it.2));
    packets[first..=handshake.expect("a handshake")].rotate_right(1);
    for (from, to, bytes) in packets {
        if to == NodeId(2) {
            let packet = Packet::from_bytes(bytes).expect("a packet");
            member.handle(Input::Packet { from, packet });
            sent.extend(run(member));
            continue;
        }
        let is_it =
            |(peer, sent): &(NodeId, Vec<u8>)| *peer == to && is_read_as(release, sent, &bytes);
        assert!(
            sent.iter().any(is_it),
            "node {to} expects {bytes:02x?}, but the member sent {sent:02x?}"
        );
    }
}
