//! The drawn cluster and load of a run, and the bounds that follow from them.

use core::time::Duration;

use raft_core::Options;
use raft_replica::member::Limits;

use super::dice::Dice;
use crate::cluster::setup::Setup;
use crate::settings::Conditions;

/// More than the bytes of an entry beside its value.
pub(super) const ENTRY: u64 = 200;
/// How many commands of one member wait at a time.
pub(super) const WAITING: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) setup: Setup,
    pub(super) keys: u64,
    /// The largest value.
    pub(super) value: u64,
    /// The size of a large write. 0 if there are none.
    pub(super) large: u64,
    /// The bytes that busy clients write in an election timeout. Every link and disk can carry them.
    pub(super) rate: u64,
    pub(super) disks: Disks,
    /// A bit for each machine whose disk is like that. The others are ample.
    pub(super) limited: u64,
    /// A bit for each kind of fault in the storms.
    pub(super) faults: u64,
    pub(super) changes_members: bool,
    /// Whether disks are lost and healed. Unless the setup heals, the members begin like a release without hellos.
    pub(super) heals: bool,
    /// Whether leaders give way to node 0.
    pub(super) takes_back: bool,
    /// Whether the long phases of steady load and of silence are left out.
    pub(super) is_brief: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disks {
    Ample,
    /// They hold the state twice, but not the log that is usual beside it.
    Small,
    /// The state outgrows them.
    TooSmall,
}

impl Plan {
    pub(super) fn draw(dice: &mut Dice) -> Plan {
        let millis = dice.pick(&[500, 500, 1_000, 2_000, 4_000, 8_000]);
        let timeout = Duration::from_millis(millis);
        let disks = if dice.one_in(4) {
            dice.pick(&[Disks::Small, Disks::TooSmall])
        } else {
            Disks::Ample
        };
        let mut limits = Limits::default();
        // The reserve of a small disk must hold a few entries and votes.
        limits.log = if disks == Disks::Ample {
            1 << (10 + dice.below(5))
        } else {
            1 << 15
        };
        limits.packet = (limits.log >> dice.below(4)) as usize;
        limits.backlog = (limits.log << dice.below(3)) as usize;
        limits.uncommitted = (limits.log << dice.below(3)) as usize;
        // In bytes for each election timeout.
        let link = (limits.log + 2_048) * dice.pick(&[1, 2, 8, 1_000]);
        let delay = timeout / dice.pick(&[50, 200, 1_000]);
        let job = (timeout / dice.pick(&[50, 200, 1_000])).min(Duration::from_millis(50));
        let changes_members = dice.one_in(2);
        let value = limits.log
            / if disks == Disks::Ample {
                dice.pick(&[2, 2, 4, 16])
            } else {
                8
            };
        Plan {
            setup: Setup {
                founders: dice.pick(&[1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5]),
                spares: if changes_members { 4 } else { 0 },
                options: Options {
                    election_timeout: timeout,
                    heartbeat_interval: timeout / dice.pick(&[4, 4, 5]),
                    window: dice.pick(&[8, 64, 4_096]),
                    ..Options::default()
                },
                limits,
                network: Conditions::delay(delay / 10..=delay),
                bandwidth: link * 1_000 / millis,
                window: limits.packet << dice.below(3),
                jobs: job / 20..=job,
                ..Setup::default()
            },
            keys: if disks == Disks::Ample {
                dice.pick(&[1, 8, 32])
            } else {
                48
            },
            value,
            large: if disks == Disks::Ample && dice.one_in(4) {
                (link * (1 + dice.below(6))).min(1 << 17)
            } else {
                0
            },
            rate: (link / 2)
                .min(6 * (value + ENTRY))
                .min(4 * limits.packet as u64),
            disks,
            limited: if dice.one_in(2) {
                u64::MAX
            } else {
                1 << dice.below(3)
            },
            faults: (0..32).map(|bit| dice.below(2) << bit).sum(),
            heals: false,
            changes_members,
            takes_back: dice.one_in(10),
            is_brief: false,
        }
    }

    /// Every third cluster with ample disks heals.
    pub(super) fn draw_healing(mut self, dice: &mut Dice) -> Plan {
        self.heals = self.disks == Disks::Ample && dice.one_in(3);
        if self.heals {
            (self.setup.twins, self.setup.heals) = (2, !dice.one_in(3));
        }
        self
    }

    pub(super) fn describe(&self) -> String {
        let (
            Setup {
                founders,
                bandwidth,
                limits,
                ..
            },
            timeout,
        ) = (&self.setup, self.timeout());
        let disks = match (self.capacity(), self.limited) {
            (u64::MAX, _) if self.heals => "ample disks that get lost and heal".to_owned(),
            (u64::MAX, _) => "ample disks".to_owned(),
            (bytes, u64::MAX) => format!("disks of {bytes} bytes"),
            (bytes, node) => format!("a disk of {bytes} bytes on node {}", node.ilog2()),
        };
        let state = self.state();
        format!(
            "founders: {founders}, T = {timeout:?}, links of {bandwidth} bytes a second, a state of up to {state} bytes, {disks}, {limits:?}"
        )
    }

    pub(super) fn timeout(&self) -> Duration {
        self.setup.options.election_timeout
    }

    /// The size of the largest state.
    pub(super) fn state(&self) -> u64 {
        self.keys * (self.value + 8)
    }

    /// Whether the log between two snapshots evens out the bursts of the load, and heartbeats take little of a link.
    pub(super) fn has_even_load(&self) -> bool {
        self.disks == Disks::Ample && self.keys >= 32 && self.rate >= 4_096
    }

    pub(super) fn capacity(&self) -> u64 {
        let segment = self.setup.limits.segment();
        match self.disks {
            Disks::Ample => u64::MAX,
            Disks::Small => 2 * self.state() + 2 * segment,
            Disks::TooSmall => self.state() / 2 + 2 * segment,
        }
    }

    /// The bytes in a member's queues. Each takes a request more than its limit.
    fn queues(&self) -> u64 {
        let limits = self.setup.limits;
        let request = WAITING as u64 * (self.value + ENTRY) + self.large;
        (4 * limits.backlog + 2 * limits.uncommitted) as u64 + 6 * request
    }

    /// The bound of a member's memory, if no snapshot is larger than this.
    pub(super) fn memory(&self, snapshot: u64) -> u64 {
        2 * self.setup.limits.log_after(snapshot) + self.queues()
    }

    /// The same for its files. A third more covers the headers of small entries.
    pub(super) fn disk(&self, snapshot: u64, members: u64) -> u64 {
        let limits = self.setup.limits;
        (limits.log_after(snapshot) * 7 / 2 + self.queues()) * 4 / 3
            + limits.segment()
            + (1 + members) * snapshot
    }
}
