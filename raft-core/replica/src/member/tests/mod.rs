//! Members on a perfect network, whose jobs a test can hold back one lane at a time. Random faults
//! are the simulator's part.

mod batches;
mod batching;
mod changes;
mod clocks;
mod comparisons;
mod corruption;
mod deletions;
mod first_term;
mod foreign_files;
mod health;
mod links;
mod log;
mod order;
mod outdated;
mod preconditions;
mod probes;
mod progress;
mod seeds;
mod startup;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{Config, NodeId, Options};

use super::wire::handshake::Handshake;
use super::*;
use crate::files::tests::{Memory, Text};

use testkit::split_mix;

const T: Duration = Duration::from_millis(500);
const STEP: Duration = Duration::from_millis(10);

fn settings(id: u64, voters: &[u64], start: Start) -> Settings {
    let mut settings = Settings::new(
        "test",
        Config::new(NodeId(id), Options::default()).unwrap(),
        start,
    );
    settings.address = Some(id.to_string());
    settings.peers = voters
        .iter()
        .filter(|peer| **peer != id)
        .map(|peer| (NodeId(*peer), peer.to_string()))
        .collect();
    settings.limits.log = 4_000;
    settings.limits.packet = 500;
    settings
}

fn open_in(memory: &Memory, settings: Settings, now: Duration) -> Result<Inline<Text>, OpenError> {
    let rng = split_mix::SplitMix64(settings.config.id().0 + now.as_nanos() as u64);
    Inline::open(settings, memory.dir(), Text::default(), Box::new(rng), now)
}

/// The new directory of a member without a log. Its first start with a log admits it at once,
/// without a cluster id, as 0.1.0 did.
fn provisional(id: u64, voters: &[u64]) -> Memory {
    let memory = Memory::default();
    let rng = Box::new(split_mix::SplitMix64(id));
    let (_, files) =
        open_without_log(settings(id, voters, Start::Found), memory.dir(), rng).unwrap();
    files.accept().unwrap();
    memory
}

struct Host {
    member: Inline<Text>,
    memory: Memory,
    peers: Vec<Peer>,
    /// The peers to which it has a connection.
    connected: BTreeSet<NodeId>,
    /// The lane whose jobs wait, and these jobs.
    held: Option<Lane>,
    jobs: Vec<Job>,
    /// Its packets, views and replies.
    outputs: Vec<Output>,
    end: Option<Result<(), Failure>>,
}

/// What an early release would send instead of a handshake.
type Release = fn(Handshake) -> Option<Handshake>;

#[derive(Default)]
struct Hosts {
    all: BTreeMap<u64, Host>,
    now: Duration,
    /// Nothing passes to or from these hosts.
    cut: BTreeSet<u64>,
    /// Only datagrams reach these hosts.
    without_streams: BTreeSet<u64>,
    /// No entry with a request reaches these hosts, as if their disks were full.
    without_entries: BTreeSet<u64>,
    /// The handshakes that reach this host pass through this function.
    outdated_for: Option<(NodeId, Release)>,
}

impl Hosts {
    /// A cluster that node 1 leads.
    fn bootstrap(voters: &[u64]) -> Hosts {
        let mut hosts = Hosts::default();
        for id in voters {
            hosts.start(Memory::default(), settings(*id, voters, Start::Found));
            hosts.ask(*id, Admin::SetPaused(*id != 1));
        }
        hosts.write(1, "first");
        voters
            .iter()
            .for_each(|id| hosts.ask(*id, Admin::SetPaused(false)));
        hosts.pass(T);
        hosts
    }

    fn start(&mut self, memory: Memory, settings: Settings) {
        let id = settings.config.id().0;
        let mut member = open_in(&memory, settings, self.now).unwrap();
        [
            Lane::State,
            Lane::Log,
            Lane::Apply,
            Lane::Image,
            Lane::Transfer,
        ]
        .into_iter()
        .for_each(|lane| member.defer(lane));
        self.all.insert(
            id,
            Host {
                member,
                memory,
                peers: Vec::new(),
                connected: BTreeSet::new(),
                held: None,
                jobs: Vec::new(),
                outputs: Vec::new(),
                end: None,
            },
        );
    }

    fn host(&mut self, id: u64) -> &mut Host {
        self.all.get_mut(&id).unwrap()
    }

    fn member(&self, id: u64) -> &Member {
        self.all[&id].member.member()
    }

    fn log(&self, id: u64) -> LogStatus {
        self.member(id).stats().log.unwrap()
    }

    fn text(&self, id: u64) -> &str {
        &self.all[&id].member.machine().state().unwrap().0
    }

    fn ask(&mut self, id: u64, request: Admin) {
        self.host(id).member.handle(Input::Admin(Token(0), request));
    }

    fn propose(&mut self, id: u64, text: &str) {
        let now = self.now;
        self.host(id).member.propose(&text.to_owned(), now).unwrap();
    }

    fn write(&mut self, id: u64, text: &str) {
        self.propose(id, text);
        self.until(|hosts| {
            hosts
                .host(id)
                .member
                .next_answer()
                .is_some_and(|(_, result)| result.is_ok())
        });
    }

    /// Writes until this member has a new snapshot.
    fn compact(&mut self, id: u64) {
        let before = self.log(id).snapshot;
        while self.log(id).snapshot == before {
            self.write(id, "some text");
        }
        self.pass(5 * STEP);
    }

    fn change(&mut self, id: u64, change: &MemberChange) {
        self.host(id).outputs.clear();
        self.until(|hosts| {
            hosts.ask(id, Admin::ChangeMembers(change.clone()));
            hosts.host(id).outputs.iter().any(|output| {
                matches!(
                    output,
                    Output::Notice(Notice::Reply(_, Reply::Step(Step::Done)))
                )
            })
        });
    }

    /// Fails after ten election timeouts.
    #[track_caller]
    fn until(&mut self, mut holds: impl FnMut(&mut Hosts) -> bool) {
        let deadline = self.now + 10 * T;
        while !holds(self) {
            assert!(self.now < deadline, "it never holds");
            self.pass(STEP);
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += STEP;
            for id in self.all.keys().copied().collect::<Vec<_>>() {
                self.poll(id);
            }
        }
    }

    fn poll(&mut self, id: u64) {
        loop {
            let now = self.now;
            let host = self.host(id);
            host.jobs
                .extract_if(.., |job| Some(job.lane()) != host.held)
                .for_each(|job| _ = host.member.run(job));
            match host.member.next(|| now) {
                Output::Wait(_) => return,
                Output::Run(job) => host.jobs.push(job),
                Output::Stop(end) => host.end = Some(end),
                Output::Link(LinkOrder::Peers(peers)) => host.peers = peers,
                output @ Output::Link(LinkOrder::Reset(peer)) => {
                    host.connected.remove(&peer);
                    host.outputs.push(output);
                }
                Output::Link(LinkOrder::Connect(peer, channel)) => {
                    host.connected.insert(peer);
                    host.member.handle(Input::Link {
                        peer,
                        event: LinkEvent::Room(channel, 1),
                    })
                }
                Output::Send { to, packet } => {
                    host.outputs.push(Output::Send {
                        to,
                        packet: packet.clone(),
                    });
                    self.deliver(
                        NodeId(id),
                        to,
                        Packet::from_bytes(packet.to_bytes()).unwrap(),
                    );
                }
                output => host.outputs.push(output),
            }
        }
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, mut packet: Packet) {
        if let Packet::Hello(bytes) = &mut packet
            && let Some((_, release)) = self.outdated_for.filter(|outdated| outdated.0 == to)
        {
            let Some(handshake) = release(Handshake::decode(bytes).unwrap()) else {
                return;
            };
            *bytes = handshake.encode();
        }
        let knows = |host: &Host, id| host.peers.iter().any(|peer| peer.id == id);
        let has_request = |bytes: &[u8]| bytes.windows(8).any(|name| name == b"answered");
        let is_dropped = self.without_entries.contains(&to.0)
            && matches!(&packet, Packet::Frame(parts) if has_request(&parts.concat()));
        let leaves = knows(&self.all[&from.0], to)
            && !is_dropped
            && (packet.channel() == Channel::Datagram || !self.without_streams.contains(&to.0))
            && !self.cut.contains(&from.0)
            && !self.cut.contains(&to.0);
        if let Some(host) = self.all.get_mut(&to.0).filter(|_| leaves) {
            host.member.handle(if knows(host, from) {
                Input::Packet { from, packet }
            } else {
                Input::Link {
                    peer: from,
                    event: LinkEvent::Called(Some(from.to_string())),
                }
            });
        }
    }

    /// How many of the packets that a host has sent are of a kind.
    fn sent(&self, id: u64, is_it: impl Fn(&Packet) -> bool) -> usize {
        self.all[&id]
            .outputs
            .iter()
            .filter(|output| matches!(output, Output::Send { packet, .. } if is_it(packet)))
            .count()
    }

    /// Three members, of which member 3 is cut off and needs a snapshot.
    fn with_one_far_behind() -> Hosts {
        let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
        hosts.cut.insert(3);
        hosts.pass(5 * T);
        hosts.compact(1);
        hosts
    }
}
