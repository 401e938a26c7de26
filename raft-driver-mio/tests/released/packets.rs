//! Replays the packets that a follower of the previous release has exchanged. A cluster rolls from
//! that release and back, so this one must read and write the same.
//!
//! In `packets.txt`, member 2 of the [stored databases](super::database) restarts under leader 1,
//! and its clock stands still. A line has a sender, a receiver and the result of
//! `Packet::to_bytes`, or it names a call on member 2. At the end, member 3 stops in order.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use raft_driver_mio::raft_core::{Config, NodeId, Options};
use raft_driver_mio::raft_replica::Storage;
use raft_driver_mio::raft_replica::member::{
    Admin, ChangeError, Inline, Input, LinkEvent, LinkOrder, MemberChange, Notice, OpenError,
    Output, Packet, Reply, Settings, Start, Step, Token,
};
use raft_files::StateDir;

use super::V0_2_0;
use super::database::{copy_of, database};

const NOW: Duration = Duration::from_millis(10);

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

/// One of three members on one thread, with the data directory `raft` in `folder`. It is paused, as
/// in the recording.
pub(super) fn open_inline<S: Storage>(
    id: u64,
    start: Start,
    folder: &Path,
    state: S,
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
        Box::new(Constant(u64::from_le_bytes([0x5a; 8]))),
        Duration::ZERO,
    )?;
    member.handle(Input::Admin(Token(0), Admin::SetPaused(true)));
    Ok(member)
}

/// What a member has sent and replied.
#[derive(Default)]
pub(super) struct Outputs {
    sent: Vec<(NodeId, Vec<u8>)>,
    replies: Vec<Reply>,
}

/// Runs a member until it waits.
pub(super) fn run<S: Storage>(member: &mut Inline<S>, outputs: &mut Outputs) {
    loop {
        match member.next(|| NOW) {
            Output::Send { to, packet } => outputs.sent.push((to, packet.to_bytes())),
            Output::Link(LinkOrder::Connect(peer, channel)) => {
                let event = LinkEvent::Room(channel, 1 << 20);
                member.handle(Input::Link { peer, event });
            }
            Output::Notice(Notice::Reply(_, reply)) => outputs.replies.push(reply),
            Output::Stop(end) => panic!("the member stops: {end:?}"),
            Output::Wait(_) => return,
            _ => {}
        }
    }
}

fn parse(line: &str) -> (NodeId, NodeId, Vec<u8>) {
    let words: Vec<&str> = line.split(' ').collect();
    let id = |word: &str| NodeId(word.parse().expect("a node id"));
    let byte = |at| u8::from_str_radix(&words[2][at..at + 2], 16).expect("hex digits");
    let bytes = (0..words[2].len()).step_by(2).map(byte).collect();
    (id(words[0]), id(words[1]), bytes)
}

/// Whether the previous release reads `sent` as it read `recorded`. A datagram may grow at its end,
/// and a handshake before its checksum.
fn is_read_as(sent: &[u8], recorded: &[u8]) -> bool {
    match Packet::from_bytes(recorded.to_vec()).expect("a packet") {
        Packet::Hello(_) => sent.split_last_chunk().is_some_and(|(content, checksum)| {
            content.starts_with(&recorded[..recorded.len() - checksum.len()])
                && crc32fast::hash(&content[1..]).to_le_bytes() == *checksum
        }),
        Packet::Datagram(_) => sent.starts_with(recorded),
        _ => sent == recorded,
    }
}

#[test]
fn a_follower_exchanges_the_packets_of_the_previous_release() {
    let (_temporary, folder) = copy_of("2");
    let mut member = open_inline(2, Start::Restart, &folder, database(&folder)).expect("a member");
    let promote = || {
        Input::Admin(
            Token(2),
            Admin::ChangeMembers(MemberChange::Promote(NodeId(9))),
        )
    };
    let mut outputs = Outputs::default();
    let mut ticket = None;
    let mut read = None;
    for line in V0_2_0.text("packets.txt").lines() {
        run(&mut member, &mut outputs);
        match line {
            "propose" => {
                let command = ("wire".to_owned(), b"sent by 0.2.0".to_vec());
                ticket = member.propose(&command, NOW).ok();
            }
            "read" => read = Some(member.begin_read(NOW)),
            "compare" => member.handle(Input::Admin(Token(1), Admin::Compare)),
            "promote" => member.handle(promote()),
            _ => match parse(line) {
                (from, NodeId(2), bytes) => {
                    let packet = Packet::from_bytes(bytes).expect("a packet");
                    member.handle(Input::Packet { from, packet });
                }
                (_, to, bytes) => {
                    let mut sent = outputs.sent.iter();
                    assert!(
                        sent.any(|(peer, sent)| *peer == to && is_read_as(sent, &bytes)),
                        "node {to} expects {bytes:02x?}, but the member sent {:02x?}",
                        outputs.sent
                    );
                }
            },
        }
    }
    assert_eq!(member.take_answer(ticket.expect("a ticket")), Some(Ok(6)));
    let state = member.read(read.expect("a read")).expect("a read index");
    assert_eq!(
        state.expect("a state").rows.values["wire"],
        b"sent by 0.2.0"
    );
    member.handle(promote());
    run(&mut member, &mut outputs);
    let [Reply::Compared(Ok(comparison)), _, Reply::Step(step)] = &outputs.replies[..] else {
        panic!("{:?}", outputs.replies);
    };
    assert_eq!(comparison.members.len(), 3);
    let refusal = ChangeError::NotAMember(NodeId(9));
    assert_eq!(*step, Step::Refused(refusal));
}
