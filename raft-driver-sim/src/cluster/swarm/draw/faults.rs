//! Draws a single fault of a machine or of the network.

use raft_core::NodeId;
use raft_replica::member::Work;

use super::Draw;
use crate::cluster::host::LANES;
use crate::cluster::swarm::dice::Dice;
use crate::cluster::swarm::plan::ENTRY_OVERHEAD;
use crate::cluster::swarm::run::CRASHES;
use crate::cluster::swarm::step::{Fault, File, Network, Step, Syncs, Target, Transfer};

/// The number of kinds that [`Draw::fault`] knows.
pub(super) const FAULT_KINDS: u64 = 33;

impl Draw<'_, '_> {
    pub(super) fn fault(&mut self, kind: u64, node: NodeId, other: NodeId) -> Step {
        let dice = &mut self.dice;
        let plan = &self.run.plan;
        let crash = dice.pick(&CRASHES);
        let lane = dice.pick(&LANES);
        let calls = dice.below(8);
        let work = dice.pick(&[Work::Ended, Work::MayRun]);
        let fault = match kind {
            0 => Fault::Crash(crash),
            1 => Fault::CrashInJob(crash, lane, calls),
            2 => Fault::CrashInStart(dice.pick(&CRASHES), crash, dice.below(12)),
            3 => Fault::CrashAfterSend(crash, calls),
            4 => {
                Fault::KillThenPowerCut(lane, dice.pick(&[1, 4, calls]), dice.up_to(plan.timeout()))
            }
            5 => Fault::PowerCutOfAll,
            6 => Fault::Restart(crash),
            7 => Fault::Pause,
            8 => Fault::Drift(dice.pick(&[99, 100, 101])),
            9 => Fault::Partition(other),
            10 => Fault::OneWayCut(other),
            11 => Fault::Disconnect(other),
            12 => Fault::DiskStall,
            13 => Fault::SlowLane(lane),
            14 => Fault::DiskFull(dice.below(2 * plan.limits().log)),
            15 => Fault::DiskError(dice.below(30)),
            16 => Fault::SnapshotDamage,
            17 => Fault::FileDamage(dice.pick(&[
                File::Log,
                File::Log,
                File::State,
                File::Bootstrap,
                File::DiskRecord,
            ])),
            18 => Fault::HandOver(
                dice.pick(&[Transfer::Requested, Transfer::Voluntary(work)]),
                dice.pick(&[None, Some(other)]),
            ),
            19 => Fault::ShutDown((!dice.one_in(4)).then_some(work)),
            20 => Fault::NoCampaigns,
            21 => Fault::LargeWrite,
            22 => Fault::DeleteAll,
            23 => Fault::ClientsLeave,
            24 => Fault::SlowSyncs(slow_syncs(dice)),
            25 => Fault::SlowSyncsOfAll(slow_syncs(dice)),
            26 => Fault::Starve(plan.timeout() * dice.pick(&[1, 4, 12]) / 4),
            27 => Fault::QuotaUsedUp(dice.below(2) * dice.below(2 * plan.limits().log)),
            28 => Fault::InodesUsedUp(dice.pick(&[0, 0, 1, 2])),
            29 => Fault::Compact,
            30 => Fault::PacketLimit(ENTRY_OVERHEAD + dice.below(2 * plan.value())),
            31 => long_round_trips(dice),
            _ => {
                let [lost, copies, late] = [(); 3].map(|()| dice.below(25) as u32);
                return Step::Network(Network::BadNetwork(lost, copies, late));
            }
        };
        let hits_leader = self.run.cluster.leader().is_some() && dice.one_in(3);
        Step::Fault(
            if hits_leader {
                Target::Leader
            } else {
                Target::Node(node)
            },
            fault,
        )
    }
}

fn long_round_trips(dice: &mut Dice) -> Fault {
    let percent = dice.pick(&[30, 50, 70, 120, 250]);
    let of_one = Fault::LongRoundTrips(percent);
    dice.pick(&[of_one, of_one, Fault::LongRoundTripsOfAll(percent)])
}

pub(super) fn slow_syncs(dice: &mut Dice) -> Syncs {
    let percent = dice.pick(&[20, 60, 120, 200, 400, 400]);
    dice.pick(&[Syncs::About(percent), Syncs::UpTo(percent)])
}
