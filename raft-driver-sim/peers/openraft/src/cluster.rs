//! Three whole members on one thread, with sessions, encoding, checksums and snapshots.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{Config, NodeId, Options};
use raft_replica::member::{Inline, Input, LinkEvent, LinkOrder, Output, Settings, Start};
use raft_replica::{At, StateMachine};

use crate::memory::Memory;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The only command: 16 bytes, which the state machine adds to its sum.
pub const COMMAND: u128 = 1 << 64 | 1;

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

pub struct Cluster<C> {
    members: Vec<Inline<Sum>>,
    /// The leader's index in `members`.
    leader: usize,
    clock: C,
    /// The time jumps while nothing is measured.
    skipped: Duration,
    proposed: u64,
    completed: u64,
}

impl<C: Fn() -> Duration> Cluster<C> {
    /// Bootstraps a cluster, and waits for its leader.
    pub fn start(clock: C) -> Result<Self> {
        let mut members = Vec::new();
        for id in IDS {
            let mut settings =
                Settings::new("sum", Config::new(id, Options::default())?, Start::Found);
            settings.peers = IDS.map(|id| (id, id.to_string())).into();
            let rng = Box::new(rand_core::UnwrapErr(getrandom::SysRng));
            let files = Arc::new(Memory::default());
            members.push(Inline::open(settings, files, Sum(0), rng, clock())?);
        }
        let mut cluster = Cluster {
            members,
            leader: 0,
            clock,
            skipped: Duration::ZERO,
            proposed: 0,
            completed: 0,
        };
        cluster.settle()?;
        let leader = cluster.members[0].member().view().leader;
        cluster.leader = leader.ok_or("no leader")?.0 as usize - 1;
        Ok(cluster)
    }

    /// The number of proposals whose results have been collected.
    pub fn completed(&self) -> u64 {
        self.completed
    }

    /// The number of the other proposals.
    pub fn in_flight(&self) -> u64 {
        self.proposed - self.completed
    }

    /// Makes this many proposals, lets each member work, and collects the results that have
    /// arrived.
    pub fn round(&mut self, proposals: u64) -> Result<()> {
        let now = (self.clock)() + self.skipped;
        for _ in 0..proposals {
            self.members[self.leader].propose(&COMMAND, now)?;
        }
        self.proposed += proposals;
        for place in self.leader..=self.leader + IDS.len() {
            self.serve(place % IDS.len())?;
        }
        while let Some((_, result)) = self.members[self.leader].next_answer() {
            result?;
            self.completed += 1;
        }
        Ok(())
    }

    /// Checks that every member has applied each proposal once.
    pub fn verify(mut self) -> Result<()> {
        self.settle()?;
        let sum = COMMAND * u128::from(self.proposed);
        for member in &self.members {
            assert_eq!(member.machine().state()?.0, sum);
        }
        Ok(())
    }

    fn serve(&mut self, place: usize) -> Result<()> {
        let from = IDS[place];
        loop {
            match self.members[place].next(|| (self.clock)() + self.skipped) {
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
