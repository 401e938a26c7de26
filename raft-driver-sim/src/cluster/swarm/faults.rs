//! Injects the faults of the fault phase, in which any fault may hit any number of nodes and no
//! progress is expected.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Admin, Lane};

use super::plan::{Disks, MAX_PENDING_COMMANDS, Plan};
use super::run::{CRASHES, Run};
use super::step::{Fault, File, Network, Transfer};
use super::stops::Stop;
use crate::cluster::database::ExportError;
use crate::cluster::{Crash, Failure, Moment, Write};
use crate::random::Chance;
use crate::world::ClockRate;

const TIMEOUTS_PER_FAULT: u32 = 8;

fn large_write(plan: &Plan) -> Write {
    Write::pad(plan.large_write() as usize)
}

fn transfer(kind: Transfer, to: Option<NodeId>) -> Admin {
    match kind {
        Transfer::Requested => Admin::Transfer(to),
        Transfer::Voluntary(work) => Admin::HandOver(to, work),
    }
}

impl Run<'_> {
    pub(super) fn may_inject(&self, node: NodeId, fault: Fault) -> bool {
        let machines = self.machines();
        machines.contains(&node)
            && match fault {
                Fault::Partition(other)
                | Fault::OneWayCut(other)
                | Fault::OneWayDelay(other, _)
                | Fault::Disconnect(other)
                | Fault::HandOver(_, Some(other)) => machines.contains(&other),
                // A self-healing member discards a corrupt disk, so this counts as a disk loss.
                Fault::SnapshotDamage | Fault::FileDamage(_) => {
                    !self.plan.heals() || self.may_lose_disk(node)
                }
                // A node cannot begin without space for its first files.
                Fault::QuotaUsedUp(_) | Fault::InodesUsedUp(_) => self.applied(node).0 > 0,
                // Each receiver would lose its database, which only a minority may.
                Fault::ExportError(ExportError::UnnoticedDamage) => false,
                Fault::ExportError(_) | Fault::ExportHang => self.plan.has_database(node),
                Fault::Drift(percent) => percent > 0,
                // Small disks are sized for the state alone.
                Fault::LargeResults => self.plan.disks == Disks::Ample,
                _ => true,
            }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each fault")]
    pub(super) fn inject(&mut self, node: NodeId, fault: Fault) -> Result<(), Failure> {
        let cluster = &mut self.cluster;
        match fault {
            Fault::Crash(crash) => cluster.crash(node, crash),
            Fault::CrashInJob(crash, lane, calls) => {
                cluster.crash_at(node, Moment::InJob(lane, calls), crash)
            }
            Fault::CrashAfterSend(crash, sends) => {
                cluster.crash_at(node, Moment::AfterSends(sends), crash)
            }
            Fault::CrashInStart(first, second, calls) => {
                cluster.crash(node, first);
                cluster.crash_at(node, Moment::InStart(calls), second);
                self.start(node);
            }
            Fault::KillThenPowerCut(lane, calls, time) => {
                cluster.crash_at(node, Moment::InJob(lane, calls), Crash::Kill);
                return self.cut_power_after_restart(node, time);
            }
            Fault::PowerCutOfAll => self.cut_power_of_all(),
            Fault::Restart(crash) => {
                cluster.crash(node, crash);
                self.start(node);
            }
            Fault::Pause => cluster.set_paused(node, true),
            Fault::Drift(percent) => {
                self.clients.lead.clock_changed(percent);
                cluster.set_clock_rate(node, ClockRate::millionths(percent * 10_000))
            }
            Fault::Partition(other) => cluster.partition(&[node, other]),
            Fault::OneWayCut(other) => cluster.set_cut(node, other, true),
            Fault::OneWayDelay(other, percent) => self.delay_path(node, other, percent),
            Fault::Disconnect(other) => cluster.disconnect(node, other),
            Fault::Reconnect => cluster.partition(&[]),
            Fault::LaneStall(lane) => cluster.set_stalled(node, lane, true),
            Fault::DiskStall => cluster.stall_disk(node),
            Fault::RenameStall => cluster.stall_renames(node),
            Fault::SlowLane(lane) => {
                cluster.set_job_time(node, lane, Duration::ZERO..=self.plan.timeout())
            }
            Fault::SlowSyncs(syncs) => self.slow_down(&[node], syncs),
            Fault::SlowSyncsOfAll(syncs) => self.slow_down(&self.machines(), syncs),
            Fault::LongRoundTrips(percent) => self.lengthen_round_trips(&[node], percent),
            Fault::LongRoundTripsOfAll(percent) => {
                self.lengthen_round_trips(&self.machines(), percent)
            }
            Fault::Starve(period) => cluster.throttle(node, period / 4, period),
            Fault::DiskFull(bytes) => cluster.disk(node).fill(bytes),
            Fault::QuotaUsedUp(bytes) => cluster.disk(node).use_up_quota(bytes),
            Fault::InodesUsedUp(count) => cluster.disk(node).use_up_inodes(count),
            Fault::DiskError(calls) => cluster.disk(node).fail_after(calls),
            Fault::ExportError(error) => cluster.disk(node).fail_exports(error),
            Fault::ExportHang => cluster.set_stalled(node, Lane::Image, true),
            Fault::SnapshotDamage => self.corrupt(node, File::Snapshot),
            Fault::FileDamage(file) => self.corrupt(node, file),
            Fault::HandOver(kind, to) => _ = cluster.admin(node, transfer(kind, to)),
            Fault::ShutDown(work) => {
                self.sites.stopped.insert(node);
                Stop::request(self.clients.stop(cluster, node), cluster, node, work)
            }
            Fault::NoCampaigns => _ = cluster.admin(node, Admin::SetPaused(true)),
            Fault::LargeWrite => self.clients.write(cluster, node, large_write(&self.plan)),
            Fault::LargeResults => self.fetch_large_results(node),
            Fault::DeleteAll => self.clients.write(cluster, node, Write::clear()),
            Fault::Compact => _ = cluster.admin(node, Admin::Compact),
            Fault::Compare => _ = cluster.admin(node, Admin::Compare),
            Fault::Diverge => self.clients.write(cluster, node, Write::diverge(node)),
            Fault::PacketLimit(bytes) => cluster.limit_packets(node, bytes as usize),
            Fault::ClientsLeave => self.clients.abandon(cluster, node)?,
            Fault::ClientsTimeOut => self.time_out_clients(node)?,
            Fault::Pipeline(is_mixed) => self.pipeline(node, is_mixed)?,
        }
        Ok(())
    }

    fn fetch_large_results(&mut self, node: NodeId) {
        let size = self.plan.limits().packet / 2 + 100;
        for _ in 0..MAX_PENDING_COMMANDS {
            self.large_results += size as u64;
            self.clients
                .write(&mut self.cluster, node, Write::fetch(size));
        }
    }

    /// A full disk or a full queue drops some commands of a mixed pipeline, and would accept the
    /// later ones.
    fn pipeline(&mut self, node: NodeId, is_mixed: bool) -> Result<(), Failure> {
        let mut writes = [0; 3].map(Write::pad);
        if is_mixed {
            writes[0] = large_write(&self.plan);
            writes[2] = Write::clear();
        }
        for write in writes {
            self.clients.write(&mut self.cluster, node, write);
            self.pass(Duration::ZERO)?;
        }
        Ok(())
    }

    fn time_out_clients(&mut self, node: NodeId) -> Result<(), Failure> {
        for _ in 0..TIMEOUTS_PER_FAULT {
            self.pipeline(node, false)?;
            self.pass(self.plan.timeout() / TIMEOUTS_PER_FAULT)?;
            let place = self.dice.below(MAX_PENDING_COMMANDS as u64) as usize;
            self.clients.abandon_one(&mut self.cluster, node, place)?;
        }
        Ok(())
    }

    pub(super) fn split(&mut self, machines: u64) {
        let side = self
            .cluster
            .node_ids()
            .filter(|id| machines >> id.0 & 1 == 1);
        self.cluster.partition(&side.collect::<Vec<_>>());
    }

    pub(super) fn corrupt(&mut self, node: NodeId, file: File) {
        if self.plan.heals() {
            self.add_victim(node);
        }
        self.cluster.disk(node).flip_bit(file.prefix());
    }

    pub(super) fn degrade_network(&mut self, Network::BadNetwork(lost, copies, late): Network) {
        let network = self
            .plan
            .network()
            .with_loss(Chance::percent(lost))
            .with_duplication(Chance::percent(copies))
            .with_stragglers(Chance::percent(late), 3 * self.plan.timeout());
        self.cluster.set_conditions(network, network);
    }

    fn delay_path(&mut self, from: NodeId, to: NodeId, percent: u32) {
        let network = &mut self.cluster.wires.network;
        let delay = self.plan.timeout() * percent / 100;
        network.set_extra_delay(from.0 as usize, to.0 as usize, delay);
    }

    fn cut_power_of_all(&mut self) {
        for node in self.operator.members() {
            self.cluster.crash(node, self.dice.pick(&CRASHES[1..]));
            self.start(node);
        }
    }

    fn cut_power_after_restart(&mut self, node: NodeId, time: Duration) -> Result<(), Failure> {
        for _ in 0..32 {
            if self.cluster.view(node).is_some() {
                self.pass(self.plan.timeout() / 8)?;
            }
        }
        self.start(node);
        self.pass(time)?;
        self.cluster.crash(node, Crash::PowerCut);
        self.start(node);
        Ok(())
    }
}
