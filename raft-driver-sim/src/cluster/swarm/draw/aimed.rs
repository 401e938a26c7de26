//! Draws faults that are [aimed](crate::cluster::swarm::aim) at windows.
//!
//! During an ordinary fault phase, the cluster often has no majority, so few windows open. An
//! *episode* therefore begins with a healthy cluster, gives it one thing to do, and aims up to
//! three faults in a row at that.
//!
//! The seeds 1, 4, 7 and so on do this. They wait until a member enters a window, and inject a
//! crash, a partition, a stalled job or a leader change within the next eight turns.
//!
//! - In a fault phase, the window is a marker that a process reaches for the first time. If N
//!   processes of the run have reached that marker, it triggers a fault with a chance of 1 in N,
//!   which prefers the rare ones.
//! - Each recovery phase is followed by episodes. The task of one is an election after an idle
//!   time, commands beside a full disk, an upgrade that is rolled back, or an operator's request.
//!   The cluster must recover after each. The episodes were designed with known bugs in mind, so
//!   other bugs may take longer to find.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Lane, Work};

use super::Draw;
use crate::cluster::host::LANES;
use crate::cluster::swarm::aim::Window::{self, *};
use crate::cluster::swarm::run::CRASHES;
use crate::cluster::swarm::step::{Check, Fault, Load, Loss, Step, Target, Transfer};
use crate::cluster::versions::{Binary, NEW_VERSION};
use crate::cluster::{Crash, Failure};

/// How long an episode waits for a window, and at most after its last fault, in election timeouts.
/// That allows for a few elections.
const WINDOW_TIMEOUTS: u32 = 12;
/// After this many election timeouts without a command, the members know much that is not in the
/// log.
const IDLE_TIMEOUTS: u32 = 20;

const ELECTION: &[Window] = &[VoteCast, VoteCast, BeforeFirstCommit, BeforeFirstEntry];

/// What happens to the member in a window.
#[derive(Clone, Copy)]
enum Harm {
    Crash,
    Restart,
    Partition,
    /// It still receives, so a candidate wins its election without anybody knowing.
    Mute,
    Stall,
    LeaderRestarts,
    /// Its state machine stalls, and it gets the leadership, or transfers it.
    Transfer,
}

impl Harm {
    const ALL: [Harm; 7] = [
        Harm::Crash,
        Harm::Restart,
        Harm::Partition,
        Harm::Mute,
        Harm::Stall,
        Harm::LeaderRestarts,
        Harm::Transfer,
    ];

    /// The harm that leaves the unfinished work of a window to the next leader. It gets half of the
    /// draws.
    fn worst_in(window: Window) -> Option<Harm> {
        match window {
            VoteCast => Some(Harm::Mute),
            BeforeFirstCommit | BeforeFirstEntry => Some(Harm::Crash),
            Uncommitted | ChangingMembers => Some(Harm::LeaderRestarts),
            Unapplied => Some(Harm::Transfer),
            Transferring | RareMarker => None,
        }
    }
}

/// The windows that the beginning of an episode opens.
type Opened = Result<&'static [Window], Failure>;

impl Draw<'_, '_> {
    pub(in crate::cluster::swarm) fn episodes(&mut self, count: usize) -> Result<(), Failure> {
        self.settle()?;
        for _ in 0..count {
            self.episode()?;
            self.settle()?;
            let node = self.dice.pick(&self.run.healthy());
            self.run.perform(Step::Expect(Check::Change(node)))?;
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Failure> {
        self.run.perform(Step::EndFaults)?;
        self.run.perform(Step::Expect(Check::Responses))
    }

    fn episode(&mut self) -> Result<(), Failure> {
        let node = self.dice.pick(&self.run.operator.voters);
        let time = self.run.plan.timeout() * WINDOW_TIMEOUTS;
        self.run.perform(Step::Load(Load::None))?;
        let windows = match self.dice.below(8) {
            0..4 => self.restart_around(node)?,
            4 => self.send_commands(node)?,
            5 if self.run.log_status(node).active_version < NEW_VERSION => {
                self.upgrade_and_roll_back(node)?
            }
            _ => self.operate(node)?,
        };
        let mut window = self.dice.pick(windows);
        for _ in 0..self.dice.pick(&[1, 2, 2, 2, 3]) {
            self.aim_at(window, time)?;
            // Otherwise the next fault would often hit the same window again, as another follower
            // sees it.
            self.run
                .perform(Step::Wait(self.dice.up_to(self.run.plan.timeout() / 4)))?;
            window = match window {
                VoteCast => self.dice.pick(&[BeforeFirstCommit, BeforeFirstEntry]),
                _ if self.dice.one_in(2) => self.dice.pick(windows),
                _ => self.dice.pick(ELECTION),
            };
        }
        self.run.perform(Step::Wait(self.dice.up_to(time)))?;
        // The nodes that have crashed stay down for a while, so the others must continue with what
        // they have.
        self.hit(node, Fault::Reconnect)?;
        self.run.perform(Step::Wait(self.dice.up_to(time)))
    }

    fn hit(&mut self, node: NodeId, fault: Fault) -> Result<(), Failure> {
        self.run.perform(Step::Fault(Target::Node(node), fault))
    }

    fn others(&self, node: NodeId) -> Vec<NodeId> {
        let mut others = self.run.operator.members();
        others.retain(|id| *id != node);
        others
    }

    /// Causes an election in which only this node remembers what is not on disk.
    fn restart_around(&mut self, node: NodeId) -> Opened {
        let idle = self.run.plan.timeout() * IDLE_TIMEOUTS;
        self.run.perform(Step::Wait(idle))?;
        if !self.dice.one_in(4) {
            self.hit(node, Fault::Partition(node))?;
        }
        for other in self.others(node) {
            let crash = self.dice.pick(&CRASHES);
            self.hit(other, Fault::Restart(crash))?;
        }
        Ok(ELECTION)
    }

    fn send_commands(&mut self, node: NodeId) -> Opened {
        if self.dice.one_in(2) {
            let free = self.dice.below(self.run.plan.value());
            self.hit(node, Fault::DiskFull(free))?;
        }
        for client in self.run.operator.members() {
            let is_mixed = self.dice.one_in(2);
            self.hit(client, Fault::Pipeline(is_mixed))?;
        }
        Ok(&[Uncommitted, Unapplied, Unapplied, RareMarker])
    }

    /// Upgrades this node last, and rolls it back before the leader, whose state machine is stuck,
    /// has activated the version.
    fn upgrade_and_roll_back(&mut self, node: NodeId) -> Opened {
        self.run.perform(Step::Install(node, Binary::Limited))?;
        self.settle()?;
        for other in self.others(node) {
            self.run.perform(Step::Install(other, Binary::New))?;
        }
        self.settle()?;
        let timeout = self.run.plan.timeout();
        for step in [
            Step::Load(Load::None),
            Step::Fault(Target::Node(node), Fault::Crash(Crash::Kill)),
            Step::Wait(timeout * 4),
            Step::Fault(Target::Leader, Fault::LaneStall(Lane::Apply)),
            Step::Install(node, Binary::New),
            Step::Repair(node),
            Step::Wait(self.dice.up_to(timeout * 3)),
            Step::Install(node, Binary::Old),
        ] {
            self.run.perform(step)?;
        }
        Ok(&[Unapplied])
    }

    /// Begins an operator's task under load.
    fn operate(&mut self, node: NodeId) -> Opened {
        self.run.perform(Step::Load(Load::Busy))?;
        let (fault, windows): (_, &[_]) = match self.dice.below(8) {
            0..3 if self.run.plan.spares > 0 => {
                self.begin_change()?;
                // Each request advances the change by one step.
                for _ in 0..=self.dice.below(3) {
                    self.run.perform(Step::Wait(self.run.plan.timeout()))?;
                    self.run.perform(Step::RequestChange(node))?;
                }
                return Ok(&[ChangingMembers]);
            }
            0..5 if self.run.plan.heals() => {
                self.run.perform(Step::Loss(node, Loss::Wipe))?;
                self.run.perform(Step::Wait(
                    self.dice.up_to(self.run.plan.timeout() * WINDOW_TIMEOUTS),
                ))?;
                return Ok(&[ChangingMembers, RareMarker]);
            }
            0 | 5 => (Fault::Compact, &[RareMarker, Unapplied]),
            1 | 6 => (
                Fault::ShutDown(Some(Work::Ended)),
                &[Transferring, VoteCast],
            ),
            _ => (transfer(Some(node)), &[Transferring, VoteCast]),
        };
        self.run.perform(Step::Fault(Target::Leader, fault))?;
        Ok(windows)
    }

    /// Waits at most this long for a member to enter the window, and then injects a fault there.
    pub(super) fn aim_at(&mut self, window: Window, time: Duration) -> Result<(), Failure> {
        let turns = self.dice.pick(&[0, 0, 0, 1, 2, 4, 8]);
        self.run.perform(Step::WaitFor(window, turns, time))?;
        let Some(node) = self.run.aim.target.take() else {
            return Ok(());
        };
        let crash = self.dice.pick(&CRASHES);
        let lane = self.dice.pick(&LANES);
        let worst = Harm::worst_in(window).filter(|_| self.dice.one_in(2));
        match worst.unwrap_or_else(|| self.dice.pick(&Harm::ALL)) {
            Harm::Crash => self.hit(node, Fault::Crash(crash)),
            Harm::Restart => self.hit(node, Fault::Restart(crash)),
            Harm::Partition => self.hit(node, Fault::Partition(node)),
            Harm::Mute => {
                self.hit(node, Fault::Reconnect)?;
                self.others(node)
                    .into_iter()
                    .try_for_each(|other| self.hit(node, Fault::OneWayCut(other)))
            }
            Harm::Stall => self.hit(node, Fault::LaneStall(lane)),
            Harm::LeaderRestarts => self
                .run
                .perform(Step::Fault(Target::Leader, Fault::Restart(crash))),
            Harm::Transfer => {
                self.hit(node, Fault::LaneStall(Lane::Apply))?;
                let to = Some(node).filter(|node| self.run.cluster.leader() != Some(*node));
                self.run.perform(Step::Fault(Target::Leader, transfer(to)))
            }
        }
    }
}

fn transfer(to: Option<NodeId>) -> Fault {
    Fault::HandOver(Transfer::Requested, to)
}
