//! Three complete members on one thread, without a runtime:
//! `cargo run -p raft-files --example one_thread`.
//!
//! The files are real, but the network is a queue and the clock skips every wait. The queue takes
//! no time and connects fixed members, so it needs no addresses, timeouts or priorities. The
//! example `tokio` has those.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use raft_core::{Config, NodeId, Options};
use raft_files::StateDir;
use raft_replica::member::{
    Admin, Channel, Inline, Input, LinkEvent, LinkOrder, Output, Settings, Start, Token,
};
use raft_replica::{At, StateMachine};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
/// Packets and send credit in flight, each with its receiver.
type Network = VecDeque<(NodeId, Input)>;

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Sum {
    total: u64,
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
enum Command {
    Add(u64),
}

impl StateMachine for Sum {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, Command::Add(number): Command, _: &At) -> u64 {
        self.total += number;
        self.total
    }
}

fn open(folder: &Path, id: NodeId, now: Duration) -> Result<Inline<Sum>> {
    let config = Config::new(id, Options::default())?;
    // `Auto` bootstraps, restarts or rejoins, as needed.
    let mut settings = Settings::new("sum", config, Start::Auto);
    // An address is any text that your transport understands.
    settings.peers = IDS.map(|id| (id, id.to_string())).into();
    let dir = StateDir::create(&folder.join(id.to_string()))?;
    let rng = Box::new(rand_core::UnwrapErr(getrandom::SysRng));
    let mut member = Inline::open(settings, dir, Sum::default(), rng, now)?;
    // A new cluster derives its first term from the time of day.
    let unix = UNIX_EPOCH.elapsed()?;
    member.handle(Input::Admin(
        Token(0),
        Admin::SetWallClock { unix, at: now },
    ));
    Ok(member)
}

/// Executes the member's outputs, and returns how long it may sleep. Call it after each input.
fn serve(
    member: &mut Inline<Sum>,
    network: &mut Network,
    now: impl Fn() -> Duration,
) -> Result<Duration> {
    let from = member.member().settings().config.id();
    loop {
        match member.next(&now) {
            Output::Send { to, packet } => network.push_back((to, Input::Packet { from, packet })),
            Output::Link(LinkOrder::Connect(peer, channel)) => {
                // Grant send credit. The grant arrives after the earlier packets have left the
                // queue.
                let event = LinkEvent::Room(channel, 1 << 20);
                network.push_back((from, Input::Link { peer, event }));
            }
            Output::Link(LinkOrder::Reset(peer)) => network.retain(|(to, input)| match input {
                Input::Packet {
                    from: sender,
                    packet,
                } => (*sender, *to) != (from, peer) || packet.channel() == Channel::Datagram,
                _ => true,
            }),
            Output::Run(job) => _ = member.run(job),
            Output::Link(LinkOrder::Peers(_)) | Output::Publish(_) | Output::Notice(_) => {}
            // Drop the member now. This program never asks for a stop, so even `Ok` is an error
            // here.
            Output::Stop(result) => {
                return Err(format!("the member has stopped: {result:?}").into());
            }
            Output::Wait(time) => return Ok(time),
        }
    }
}

#[derive(Default)]
struct Cluster {
    members: BTreeMap<NodeId, Inline<Sum>>,
    network: Network,
    now: Duration,
}

impl Cluster {
    fn start(&mut self, folder: &Path, id: NodeId) -> Result {
        self.members.insert(id, open(folder, id, self.now)?);
        self.break_links(id);
        Ok(())
    }

    fn crash(&mut self, id: NodeId) {
        self.members.remove(&id);
        self.network
            .retain(|(_, input)| !matches!(input, Input::Packet { from, .. } if *from == id));
        self.break_links(id);
    }

    /// Tells the others that their packets for this member were lost.
    fn break_links(&mut self, peer: NodeId) {
        for (_, member) in self.members.iter_mut().filter(|(id, _)| **id != peer) {
            let event = LinkEvent::Broken;
            member.handle(Input::Link { peer, event });
        }
    }

    /// Takes the first input whose receiver has space for it.
    fn next_input(&mut self) -> Option<(NodeId, Input)> {
        let may_arrive = |(to, input): &(NodeId, Input)| match (self.members.get(to), input) {
            (Some(member), Input::Packet { packet, .. }) => member.member().takes(packet.channel()),
            _ => true,
        };
        let index = self.network.iter().position(may_arrive)?;
        self.network.remove(index)
    }

    fn member(&mut self, id: NodeId) -> Result<&mut Inline<Sum>> {
        Ok(self.members.get_mut(&id).ok_or("the member is down")?)
    }

    /// Runs all members until `find` has a result for one of them.
    fn until<T>(&mut self, id: NodeId, find: fn(&mut Inline<Sum>) -> Option<T>) -> Result<T> {
        while self.now < Duration::from_secs(600) {
            let mut wait = Duration::MAX;
            for member in self.members.values_mut() {
                wait = wait.min(serve(member, &mut self.network, || self.now)?);
            }
            if let Some(found) = find(self.member(id)?) {
                return Ok(found);
            }
            match self.next_input() {
                Some((to, input)) => _ = self.member(to).map(|member| member.handle(input)),
                None => self.now += wait,
            }
        }
        Err("no progress".into())
    }
}

fn main() -> Result {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::default();
    for id in IDS {
        cluster.start(folder.path(), id)?;
    }
    let leader = cluster.until(IDS[0], |node| node.member().view().leader)?;
    let follower = NodeId(leader.0 % 3 + 1);
    let now = cluster.now;
    cluster.member(follower)?.propose(&Command::Add(5), now)?;
    cluster.until(leader, |node| {
        (node.machine().state().ok()?.total == 5).then_some(())
    })?;
    cluster.crash(leader);
    println!("the leader has added 5, and crashes before it responds to the follower");

    // The follower retries its command with the next leader.
    let (_, result) = cluster.until(follower, Inline::next_answer)?;
    println!("the follower gets the result {}", result?);
    let now = cluster.now;
    cluster.member(follower)?.propose(&Command::Add(2), now)?;
    let (_, result) = cluster.until(follower, Inline::next_answer)?;
    println!("it adds 2, and gets {}", result?);

    cluster.start(folder.path(), leader)?;
    let now = cluster.now;
    cluster.member(leader)?.begin_read(now);
    let sum = cluster.until(leader, |node| {
        Some(node.next_read()?.1.map(|sum| sum.total))
    })?;
    println!("the old leader restarts, and reads {}", sum?);
    Ok(())
}
