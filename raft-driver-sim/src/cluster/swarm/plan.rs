//! The cluster and the load of a run.

use core::time::Duration;

use raft_core::{NodeId, Options};
use raft_replica::member::Limits;
use serde::{Deserialize, Serialize};

use super::dice::Dice;
use crate::cluster::SimDir;
use crate::cluster::any_ledger::Kind;
use crate::cluster::releases::Release;
use crate::cluster::rollout::smaller_log;
use crate::cluster::setup::{Carriers, Setup, Uplinks};
use crate::settings::Conditions;

/// An upper bound on the bytes of an entry, without its value.
pub(super) const ENTRY_OVERHEAD: u64 = 200;
/// How many commands of one member are pending at a time.
pub(super) const MAX_PENDING_COMMANDS: usize = 3;
/// By how many requests the queues of a member may together exceed their limits.
pub(super) const QUEUED_REQUESTS: u64 = 6;
/// After this many election timeouts of silence, an extra node is removed. It is the minimum, so
/// that faults often cause a removal.
const SCALING_TIMEOUTS: u32 = 10;
/// How many machines are reserved for twins, and for strays. Three strays are a majority of a
/// former site.
pub(super) const TWINS: usize = 2;
const STRAYS: usize = 3;
/// The log limit on small disks. Their reserve must hold a few entries and votes.
const SMALL_DISK_LOG: u64 = 1 << 15;
/// A heartbeat and an empty `AppendEntries` on the real transport, with all headers.
const ROUND_BYTES: u64 = 256;
/// Half of Linux's default, because a run has few hosts, and sends few heartbeats.
const SEND_BUFFER: usize = 104 << 10;

/// Sizes are in bytes. The default is the simplest cluster, which the shrinker aims for.
///
/// A seed chooses 1 to 5 initial members, the election timeout, the bandwidth, and size limits of a
/// few KiB. It also enables any combination of membership changes, read replicas, self-healing,
/// automatic scaling, small disks or quotas, large writes and a preferred leader.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Plan {
    pub(super) initial_members: usize,
    /// Machines for new members. Without any, the membership never changes.
    pub(super) spares: usize,
    /// Whether the operator also adds read replicas.
    pub(super) has_learners: bool,
    /// Whether spare machines join and leave by themselves. The operator then adds no voters.
    pub(super) scales: bool,
    pub(super) healing: Healing,
    /// Whether the cluster begins as a new one does: at a term from the clock, and without healing
    /// also by `Start::Found`. Otherwise it has the low terms of a cluster of an earlier release.
    pub(super) is_new: bool,
    /// Half of the runs have a simulated `Database`, on all members or on some.
    pub(super) state: State,
    /// Whether the databases do not tell their size.
    /// A third of the runs with databases have this.
    pub(super) hides_size: bool,
    pub(super) disks: Disks,
    /// The only node that has such a disk, if the others have ample ones.
    pub(super) small_disk_on: Option<u64>,
    /// Whether the size of such a disk is a quota, which the reported free space does not show.
    pub(super) has_quota: bool,
    /// Whether leaders transfer leadership to node 0.
    pub(super) prefers_node_0: bool,
    /// Whether a killed leader leaves a prepared transfer. Half of the runs have this.
    pub(super) prepares_transfers: bool,
    /// Whether each process gets other values for the settings that may differ.
    /// A third of the runs have this, as during a rollout.
    pub(super) unequal_settings: bool,
    /// Whether the operator upgrades the application and rolls it back.
    /// A third of the runs have this.
    pub(super) upgrades: bool,
    /// In some runs, the new binary renames a field of the state with an alias, and no member may
    /// refuse that. In others it drops that field, which every member that has stored it must
    /// refuse.
    pub(super) release: Release,
    /// The next seven settings need this one.
    pub(super) real_transport: bool,
    /// Whether the nodes know each other by host names.
    pub(super) has_names: bool,
    pub(super) carriers: Carriers,
    has_key: bool,
    behind_nat: Option<u64>,
    /// Whether the peers of a host share one uplink with a deep queue.
    shares_uplinks: bool,
    reorders: bool,
    /// Whether datagrams wait in the send buffer while their host is switched off.
    has_neighbours: bool,
    election_timeout_ms: u64,
    heartbeats_per_timeout: u32,
    entries_in_flight: u32,
    /// The longest network delay and the longest job, as fractions of the election timeout.
    delays_per_timeout: u32,
    jobs_per_timeout: u32,
    log_limit: u64,
    /// The other limits, relative to the log limit.
    packets_per_log: u64,
    backlog_in_logs: u64,
    uncommitted_in_logs: u64,
    window_in_packets: u64,
    /// The bytes that a link carries in an election timeout, relative to the log limit.
    link_in_logs: u64,
    values_per_log: u64,
    pub(super) keys: u64,
    /// The size of a large write, in election timeouts on a link.
    large_write_timeouts: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Healing {
    Off,
    /// The nodes begin with empty disks and bootstrap by themselves.
    FromBootstrap,
    /// The nodes begin without a cluster id, as after running without a log, and get self-healing
    /// at a later restart.
    AfterInit,
}

/// Where the members keep their ledgers.
///
/// At a power cut, a database falls back to a commit since its last sync. It shares the faults of
/// its disk. It refuses progress records above a packet's size, and some commands have larger
/// results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum State {
    InMemory,
    Database,
    /// Only the nodes with even ids have a database.
    Mixed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Disks {
    Ample,
    /// They hold the state twice, but not the log that usually comes with it.
    Small,
    /// The state outgrows them.
    TooSmall,
}

impl Default for Plan {
    fn default() -> Self {
        Plan {
            initial_members: 3,
            spares: 0,
            has_learners: false,
            scales: false,
            healing: Healing::Off,
            is_new: false,
            state: State::InMemory,
            hides_size: false,
            disks: Disks::Ample,
            small_disk_on: None,
            has_quota: false,
            prefers_node_0: false,
            prepares_transfers: false,
            unequal_settings: false,
            upgrades: false,
            release: Release::Unchecked,
            real_transport: false,
            has_names: false,
            carriers: Carriers::Udp,
            has_key: false,
            behind_nat: None,
            shares_uplinks: false,
            reorders: false,
            has_neighbours: false,
            election_timeout_ms: 1_000,
            heartbeats_per_timeout: 4,
            entries_in_flight: 4_096,
            delays_per_timeout: 200,
            jobs_per_timeout: 200,
            log_limit: 1 << 14,
            packets_per_log: 1,
            backlog_in_logs: 1,
            uncommitted_in_logs: 1,
            window_in_packets: 1,
            link_in_logs: 1_000,
            values_per_log: 8,
            keys: 8,
            large_write_timeouts: 0,
        }
    }
}

impl Plan {
    /// Draws each feature independently of the others. Only the sizes depend on the disks, which
    /// must be able to fill up.
    pub(super) fn draw(dice: &mut Dice) -> Plan {
        use Disks::{Ample, Small, TooSmall};
        use Healing::{AfterInit, FromBootstrap};
        use State::{Database, InMemory, Mixed};

        let disks = dice.pick(&[Small, TooSmall, Ample, Ample, Ample, Ample, Ample, Ample]);
        let healing = dice.pick(&[FromBootstrap, FromBootstrap, AfterInit]);
        let initial_members = dice.pick(&[1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5]);
        let (spares, has_learners) = dice.pick(&[(4, true), (4, false), (0, false), (0, false)]);
        let mut plan = Plan {
            initial_members,
            spares,
            has_learners,
            scales: false,
            healing: dice.pick(&[healing, Healing::Off, Healing::Off]),
            is_new: false,
            state: dice.pick(&[InMemory, InMemory, InMemory, Database, Database, Mixed]),
            hides_size: false,
            disks,
            small_disk_on: None,
            has_quota: false,
            prefers_node_0: dice.one_in(10),
            prepares_transfers: false,
            unequal_settings: false,
            upgrades: false,
            release: Release::Unchecked,
            real_transport: false,
            has_names: false,
            carriers: Carriers::Udp,
            has_key: false,
            behind_nat: None,
            shares_uplinks: false,
            reorders: false,
            has_neighbours: false,
            election_timeout_ms: dice.pick(&[500, 500, 1_000, 2_000, 4_000, 8_000]),
            heartbeats_per_timeout: dice.pick(&[4, 4, 5]),
            entries_in_flight: dice.pick(&[8, 64, 4_096]),
            delays_per_timeout: dice.pick(&[50, 200, 1_000]),
            jobs_per_timeout: dice.pick(&[50, 200, 1_000]),
            log_limit: 1 << (10 + dice.below(5)),
            packets_per_log: 1 << dice.below(4),
            backlog_in_logs: 1 << dice.below(3),
            uncommitted_in_logs: 1 << dice.below(3),
            window_in_packets: 1 << dice.below(3),
            link_in_logs: dice.pick(&[1, 2, 8, 1_000]),
            values_per_log: dice.pick(&[2, 2, 4, 16]),
            keys: dice.pick(&[1, 8, 32]),
            large_write_timeouts: u64::from(dice.one_in(4)) * (1 + dice.below(6)),
        };
        if disks != Ample {
            plan.log_limit = SMALL_DISK_LOG;
            plan.values_per_log = 8;
            plan.keys = 48;
            plan.small_disk_on = dice.pick(&[None, None, None, Some(0), Some(1), Some(2)]);
            plan.has_quota = dice.one_in(3);
        }
        plan
    }

    pub(super) fn draw_scaling(&mut self, dice: &mut Dice) {
        if self.heals() && self.initial_members > 1 && dice.one_in(3) {
            self.scales = true;
            self.spares = 4;
        }
    }

    pub(super) fn draw_release(&mut self, dice: &mut Dice) {
        self.release = match (self.upgrades, dice.below(4)) {
            (true, 2) => Release::Careless,
            (true, 1..) | (false, 3) => Release::Correct,
            _ => Release::Unchecked,
        };
    }

    pub(super) fn draw_real_transport(&mut self, dice: &mut Dice) {
        self.real_transport = true;
        self.has_names = dice.one_in(2);
        self.has_key = dice.one_in(16);
        self.behind_nat = dice.pick(&[None, None, None, None, Some(0), Some(1)]);
        self.shares_uplinks = dice.one_in(2);
        self.reorders = dice.one_in(3);
        self.has_neighbours = dice.one_in(2);
        // Only a write that outlasts an election timeout can fill the queue of an uplink.
        if self.shares_uplinks && dice.one_in(2) {
            self.large_write_timeouts = 6;
        }
        if dice.one_in(5) {
            self.carriers = dice.pick(&[Carriers::Tcp, Carriers::Tcp, Carriers::Mixed]);
        }
    }

    /// Whether a node is reached at a new address before its name resolves there.
    pub(super) fn has_detours(&self) -> bool {
        self.has_names && self.carriers == Carriers::Udp
    }

    pub(super) fn to_table(&self) -> toml::Table {
        toml::Table::try_from(self).expect("TOML can hold numbers and strings")
    }

    /// Accepts the ranges that [`draw`](Self::draw) covers, because the bounds of the checks assume
    /// them.
    pub(super) fn validate(&self) -> Result<(), String> {
        let is_ample = self.disks == Disks::Ample;
        let if_ample = |ample, small| if is_ample { ample } else { small..=small };
        let table = self.to_table();
        for (key, range) in [
            ("initial_members", 1..=5),
            ("spares", 0..=4),
            ("election_timeout_ms", 500..=8_000),
            ("heartbeats_per_timeout", 4..=5),
            ("entries_in_flight", 8..=4_096),
            ("delays_per_timeout", 50..=1_000),
            ("jobs_per_timeout", 50..=1_000),
            (
                "log_limit",
                if_ample(1 << 10..=1 << 14, SMALL_DISK_LOG as i64),
            ),
            ("packets_per_log", 1..=8),
            ("backlog_in_logs", 1..=4),
            ("uncommitted_in_logs", 1..=4),
            ("window_in_packets", 1..=4),
            ("link_in_logs", 1..=1_000),
            ("values_per_log", if_ample(2..=16, 8)),
            ("keys", if_ample(1..=32, 48)),
            ("large_write_timeouts", 0..=6),
        ] {
            if !table[key]
                .as_integer()
                .is_some_and(|value| range.contains(&value))
            {
                let (least, most) = range.into_inner();
                return Err(format!("`{key}` must be from {least} to {most}"));
            }
        }
        if self.scales && !self.heals() {
            return Err("`scales` needs `healing`".to_owned());
        }
        if self.real_transport && !cfg!(feature = "wire") {
            return Err("`real_transport` needs a build with --features wire".to_owned());
        }
        if self.has_names && !self.real_transport {
            return Err("`has_names` needs `real_transport`".to_owned());
        }
        Ok(())
    }

    pub(super) fn setup(&self) -> Setup {
        let timeout = self.timeout();
        let limits = self.limits();
        let job = (timeout / self.jobs_per_timeout).min(Duration::from_millis(50));
        let peers = (self.initial_members + self.spares - 1).max(1) as u64;
        let setup = Setup {
            founders: self.initial_members,
            spares: self.spares,
            twins: if self.heals() { TWINS } else { 0 },
            heals: self.healing == Healing::FromBootstrap,
            auto_scale: self.scales.then_some(timeout * SCALING_TIMEOUTS),
            options: Options {
                election_timeout: timeout,
                heartbeat_interval: timeout / self.heartbeats_per_timeout,
                window: self.entries_in_flight as _,
                ..Options::default()
            },
            limits,
            network: self.network(),
            bandwidth: self.bandwidth(),
            window: limits.packet * self.window_in_packets as usize,
            jobs: job / 20..=job,
            is_provisional: !self.is_new || self.healing == Healing::AfterInit,
            has_wall_clock: self.is_new,
            prepares_transfers: self.prepares_transfers,
            has_unequal_settings: self.unequal_settings,
            has_names: self.has_names,
            has_key: self.has_key,
            carriers: self.carriers,
            behind_nat: self.behind_nat.map(NodeId),
            uplinks: if self.shares_uplinks {
                Uplinks::Shared(peers * self.bandwidth())
            } else {
                Uplinks::Separate
            },
            reorders: self.reorders,
            send_buffer: self.has_neighbours.then_some(SEND_BUFFER),
            ..Setup::default()
        };
        if self.real_transport {
            setup.on_wire(STRAYS)
        } else {
            setup
        }
    }

    pub(super) fn limits(&self) -> Limits {
        let mut limits = Limits::default();
        limits.log = self.log_limit;
        limits.packet = (self.log_limit / self.packets_per_log) as usize;
        limits.backlog = (self.log_limit * self.backlog_in_logs) as usize;
        limits.uncommitted = (self.log_limit * self.uncommitted_in_logs) as usize;
        // The default is likewise three quarters of the slowest link that is supported.
        limits.bandwidth = limits.bandwidth.min(self.bandwidth() as usize * 3 / 4);
        limits
    }

    /// The smallest reserve of any member.
    pub(super) fn least_reserve(&self) -> u64 {
        if self.unequal_settings {
            smaller_log(self.limits().segment())
        } else {
            self.limits().segment()
        }
    }

    pub(super) fn network(&self) -> Conditions {
        let delay = self.timeout() / self.delays_per_timeout;
        Conditions::delay(delay / 10..=delay)
    }

    pub(super) fn has_database(&self, node: NodeId) -> bool {
        self.state == State::Database || self.state == State::Mixed && node.0.is_multiple_of(2)
    }

    pub(super) fn kind(&self, node: NodeId) -> Kind {
        let has_size_hint = !self.hides_size;
        if self.has_database(node) {
            Kind::Database { has_size_hint }
        } else {
            Kind::InMemory(self.release)
        }
    }

    pub(super) fn heals(&self) -> bool {
        self.healing != Healing::Off
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms)
    }

    /// The bytes that a link carries in an election timeout.
    fn link(&self) -> u64 {
        (self.log_limit + 2_048) * self.link_in_logs
    }

    /// In bytes per second. QUIC's datagrams do not shrink with the limits of the members, so the
    /// real transport needs a minimum.
    pub(super) fn bandwidth(&self) -> u64 {
        let least = if self.real_transport { 64 << 10 } else { 0 };
        self.link().max(least) * 1_000 / self.election_timeout_ms
    }

    /// The size of the largest value.
    pub(super) fn value(&self) -> u64 {
        self.log_limit / self.values_per_log
    }

    /// The disk-space policy assumes entries that are small beside the reserve. A larger one can
    /// leave no space for a snapshot.
    pub(super) fn large_write(&self) -> u64 {
        let largest = match self.disks {
            Disks::Ample => 1 << 17,
            Disks::Small | Disks::TooSmall => self.limits().segment() / 2,
        };
        let link = if self.shares_uplinks {
            self.bandwidth() * self.election_timeout_ms / 1_000
        } else {
            self.link()
        };
        (link * self.large_write_timeouts).min(largest)
    }

    pub(super) fn overflows_a_queue(&self) -> bool {
        !self.shares_uplinks && self.large_write() > 0
    }

    /// The bytes per election timeout that the real transport sends to a follower even without
    /// entries.
    pub(super) fn transport_overhead(&self) -> u64 {
        u64::from(self.real_transport) * u64::from(self.heartbeats_per_timeout) * ROUND_BYTES
    }

    /// The bytes that busy clients write in an election timeout. Every link and disk can carry
    /// them.
    pub(super) fn rate(&self) -> u64 {
        (self.link() / 2)
            .min(6 * (self.value() + ENTRY_OVERHEAD))
            .min(4 * self.limits().packet as u64)
    }

    /// The size of the largest state.
    pub(super) fn state(&self) -> u64 {
        self.keys * (self.value() + 8)
    }

    /// Whether the log between two snapshots evens out the bursts of the load, and heartbeats use
    /// only a small part of a link.
    pub(super) fn has_even_load(&self) -> bool {
        self.disks == Disks::Ample && self.keys >= 32 && self.rate() >= 4_096
    }

    /// Gives the disk of this node its size.
    pub(super) fn limit(&self, disk: &SimDir, node: NodeId) {
        disk.set_capacity(self.capacity(node));
        if self.has_quota {
            disk.hide_capacity();
        }
    }

    pub(super) fn capacity(&self, node: NodeId) -> u64 {
        let segment = self.limits().segment();
        match self.disks {
            _ if self.small_disk_on.is_some_and(|only| only != node.0) => u64::MAX,
            Disks::Ample => u64::MAX,
            Disks::Small => 2 * self.state() + 2 * segment,
            Disks::TooSmall => self.state() / 2 + 2 * segment,
        }
    }
}
