//! Runs three members under turmoil, with the transport of the tokio example. That shows that the
//! rules at `Inline` suffice in a runtime that is not ours. Turmoil is a hard test, because a
//! partition kills its TCP streams without any error.

#[path = "../../files/examples/tokio/transport.rs"]
mod transport;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Config, NodeId, Options};
use raft_driver_sim::{Random, Stream, cluster::SimDir};
use raft_replica::member::{Channel, Inline, Input, Output, Packet, Settings, Start};
use raft_replica::{At, StateMachine};
use tokio::time::{Instant, interval, sleep};
use transport::Transport;
use turmoil::{Result, Sim, net};

const HOSTS: [&str; 3] = ["a", "b", "c"];
const ALL: [usize; 3] = [0, 1, 2];
const PORT: u16 = 7400;
/// In this much simulated time, each client must get its next results.
const PATIENCE: Duration = Duration::from_secs(30);

/// The numbers of all commands, in the order in which they were applied.
#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct List(Vec<u64>);

impl StateMachine for List {
    /// A number, and padding that fills the log.
    type Command = (u64, String);
    /// The position in the list.
    type Answer = usize;

    fn apply(&mut self, (number, _): (u64, String), _: &At) -> usize {
        assert!(!self.0.contains(&number), "command {number} ran twice");
        self.0.push(number);
        self.0.len() - 1
    }
}

/// What outlives the processes.
#[derive(Default)]
struct History {
    starts: u32,
    commands: u64,
    /// The number and the position of each acknowledged command.
    acknowledged: Vec<(u64, usize)>,
    /// For each host, how many rounds of a write and a read its client has begun.
    rounds: [u32; 3],
    snapshots_received: [u32; 3],
    leader: usize,
}

/// Each member has a client that alternates between writes and reads.
#[derive(Clone, Copy, PartialEq)]
enum Client {
    Idle,
    Writing(u64),
    /// So many commands were acknowledged when the read began.
    Reading(usize),
}

impl Client {
    /// Returns the next state, if the member has a result.
    fn advance(
        self,
        member: &mut Inline<List>,
        history: &mut History,
        now: Duration,
    ) -> Option<Client> {
        match self {
            Client::Idle => None,
            Client::Writing(number) => {
                let position = member.next_answer()?.1.expect("a result");
                history.acknowledged.push((number, position));
                member.begin_read(now);
                Some(Client::Reading(history.acknowledged.len()))
            }
            Client::Reading(known) => {
                let List(list) = member.next_read()?.1.expect("a state");
                for (number, position) in &history.acknowledged[..known] {
                    assert_eq!(
                        list.get(*position),
                        Some(number),
                        "a lost write or a stale read"
                    );
                }
                Some(Client::Idle)
            }
        }
    }
}

async fn run_member(index: usize, seed: u64, dir: SimDir, history: Rc<RefCell<History>>) -> Result {
    let address = |index: usize| format!("{}:{PORT}", HOSTS[index]);
    let config = Config::new(NodeId(index as u64), Options::default())?;
    let mut settings = Settings::new("list", config, Start::Auto);
    settings.peers = ALL.map(|host| (NodeId(host as u64), address(host))).into();
    settings.limits.log = 32 << 10;
    let listener = net::TcpListener::bind(("0.0.0.0", PORT)).await?;
    let mut transport = Transport::new(&settings, address(index), listener);

    history.borrow_mut().starts += 1;
    let starts = history.borrow().starts;
    let rng = Box::new(Random::new(seed, Stream::Node { index, starts }));
    let began = Instant::now();
    let mut member = Inline::open(
        settings,
        Arc::new(dir),
        List::default(),
        rng,
        began.elapsed(),
    )?;

    let mut client = Client::Idle;
    let mut ticks = interval(Duration::from_millis(100));
    loop {
        if let Some(next) = client.advance(&mut member, &mut history.borrow_mut(), began.elapsed())
        {
            client = next;
        }
        match member.next(|| began.elapsed()) {
            Output::Send { to, packet } => transport.send(to, packet),
            Output::Link(order) => transport.execute(order),
            Output::Publish(view) if view.tenure.is_some() => history.borrow_mut().leader = index,
            Output::Publish(_) | Output::Notice(_) | Output::Run(_) => {}
            Output::Stop(result) => return Ok(result?),
            Output::Wait(time) => tokio::select! {
                biased;
                input = transport.receive(member.member().takes(Channel::Ordered)) => {
                    if let Input::Packet { packet: Packet::BulkEnded { complete: true }, .. } = input {
                        history.borrow_mut().snapshots_received[index] += 1;
                    }
                    member.handle(input);
                }
                _ = ticks.tick(), if client == Client::Idle => {
                    let mut history = history.borrow_mut();
                    history.commands += 1;
                    history.rounds[index] += 1;
                    member.propose(&(history.commands, "x".repeat(2_000)), began.elapsed())?;
                    client = Client::Writing(history.commands);
                }
                () = sleep(time) => {}
            },
        }
    }
}

struct Cluster {
    sim: Sim<'static>,
    dirs: [SimDir; 3],
    history: Rc<RefCell<History>>,
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(Duration::from_millis(5))
            .max_message_latency(Duration::from_millis(20))
            .simulation_duration(Duration::from_hours(1))
            .build();
        let dirs = ALL.map(|index| SimDir::new(Random::new(seed, Stream::Disk { index })));
        let history = Rc::<RefCell<History>>::default();
        for index in ALL {
            let dir = dirs[index].clone();
            let history = history.clone();
            sim.host(HOSTS[index], move || {
                run_member(index, seed, dir.clone(), history.clone())
            });
        }
        Cluster { sim, dirs, history }
    }

    /// Runs until the client on each of these hosts has begun so many more rounds.
    #[track_caller]
    fn run(&mut self, hosts: &[usize], rounds: u32) {
        for _ in 0..rounds {
            let before = self.history.borrow().rounds;
            let deadline = self.sim.elapsed() + PATIENCE;
            while hosts
                .iter()
                .any(|host| self.history.borrow().rounds[*host] == before[*host])
            {
                assert!(self.sim.elapsed() < deadline, "a client has stalled");
                self.sim.step().expect("no member stops");
            }
        }
    }

    fn roles(&self) -> (usize, [usize; 2]) {
        let leader = self.history.borrow().leader;
        (leader, [(leader + 1) % 3, (leader + 2) % 3])
    }

    fn cut_power(&mut self, host: usize) {
        self.sim.crash(HOSTS[host]);
        self.dirs[host].cut_power(false);
    }
}

#[test]
fn members_survive_partitions_crashes_and_a_snapshot() {
    for seed in 0..8 {
        println!("seed {seed}");
        let mut cluster = Cluster::new(seed);
        cluster.run(&ALL, 3);

        // This is too brief for an election, so only the transport's timeout replaces the dead
        // streams.
        let (leader, [follower, _]) = cluster.roles();
        cluster.sim.partition(HOSTS[leader], HOSTS[follower]);
        cluster.run(&[leader], 3);
        cluster.sim.repair(HOSTS[leader], HOSTS[follower]);
        cluster.run(&ALL, 3);

        let (leader, followers) = cluster.roles();
        for follower in followers {
            cluster.sim.partition(HOSTS[leader], HOSTS[follower]);
        }
        cluster.run(&followers, 3);
        for follower in followers {
            cluster.sim.repair(HOSTS[leader], HOSTS[follower]);
        }
        cluster.run(&ALL, 3);

        let (leader, followers) = cluster.roles();
        cluster.cut_power(leader);
        cluster.run(&followers, 60);
        let snapshots = cluster.history.borrow().snapshots_received[leader];
        cluster.sim.bounce(HOSTS[leader]);
        cluster.run(&ALL, 3);
        assert!(cluster.history.borrow().snapshots_received[leader] > snapshots);

        for host in ALL {
            cluster.cut_power(host);
            cluster.sim.bounce(HOSTS[host]);
        }
        cluster.run(&ALL, 3);
    }
}
