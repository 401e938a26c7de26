//! Three whole members on one thread, with sessions, encoding, checksums and snapshots.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::{Config, NodeId, Options};
use raft_replica::member::{Inline, Input, LinkEvent, LinkOrder, Output, Settings, Start};
use raft_replica::{At, StateMachine};

use crate::memory::Memory;
use crate::{COMMAND, Result, Sample, TURN, cpu_time};

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Sum(u128);

impl StateMachine for Sum {
    type Command = u128;
    type Answer = ();

    fn apply(&mut self, command: u128, _: &At) {
        self.0 += command;
    }
}

struct Cluster {
    members: Vec<Inline<Sum>>,
    began: Instant,
    /// The clock jumps while no turn is measured.
    skipped: Duration,
}

impl Cluster {
    fn found() -> Result<Self> {
        let mut members = Vec::new();
        for id in IDS {
            let mut settings =
                Settings::new("sum", Config::new(id, Options::default())?, Start::Found);
            settings.peers = IDS.map(|id| (id, id.to_string())).into();
            let rng = Box::new(rand_core::UnwrapErr(getrandom::SysRng));
            members.push(Inline::open(
                settings,
                Arc::new(Memory::default()),
                Sum(0),
                rng,
                Duration::ZERO,
            )?);
        }
        Ok(Cluster {
            members,
            began: Instant::now(),
            skipped: Duration::ZERO,
        })
    }

    fn serve(&mut self, place: usize) -> Result<()> {
        let from = IDS[place];
        loop {
            match self.members[place].next(|| self.began.elapsed() + self.skipped) {
                Output::Send { to, packet } => {
                    self.members[to.0 as usize - 1].handle(Input::Packet { from, packet })
                }
                Output::Link(LinkOrder::Connect(peer, channel)) => {
                    let event = LinkEvent::Room(channel, 1 << 20);
                    self.members[place].handle(Input::Link { peer, event });
                }
                Output::Stop(result) => result?,
                Output::Wait(_) => return Ok(()),
                _ => {}
            }
        }
    }

    /// Lets ten seconds pass.
    fn settle(&mut self) -> Result<()> {
        (0..10_000).try_for_each(|step| {
            self.skipped += Duration::from_millis(1);
            self.serve(step % IDS.len())
        })
    }
}

pub(crate) fn run(in_flight: u64) -> Result<Sample> {
    let mut cluster = Cluster::found()?;
    cluster.settle()?;
    let leader = cluster.members[0].member().view().leader;
    let leader = leader.ok_or("no leader")?.0 as usize - 1;
    let (began, mut proposed, mut answered) = (Instant::now(), 0, 0);
    let cpu = cpu_time();
    while answered < proposed || began.elapsed() < TURN {
        let now = cluster.began.elapsed() + cluster.skipped;
        while proposed < answered + in_flight && began.elapsed() < TURN {
            cluster.members[leader].propose(&COMMAND, now)?;
            proposed += 1;
        }
        for place in leader..=leader + IDS.len() {
            cluster.serve(place % IDS.len())?;
        }
        while let Some((_, answer)) = cluster.members[leader].next_answer() {
            answer?;
            answered += 1;
        }
    }
    let sample = Sample::since(began, cpu, answered);
    cluster.settle()?;
    for member in &cluster.members {
        assert_eq!(member.machine().state()?.0, COMMAND * u128::from(answered));
    }
    Ok(sample)
}
