//! Writes the script of a seed: a long run with many requests and faults.
//!
//! Each seed draws its own mix, because a bug that needs a long calm stretch hides among frequent
//! crashes, and the other way round.

use core::ops::Range;
use core::time::Duration;

use raft_core::Limits;

use super::drills::Drill;
use super::script::{Action, Leases, Loss, Moment, Script, Setup, Step, Who};
use crate::random::{Chance, Random, Stream};
use crate::time::Time;

/// The fault phase begins when the first start of each node is durable.
const FAULTS: Range<Time> = Time::from_nanos(1_000_000_000)..Time::from_nanos(25_000_000_000);

/// The longest time between two bursts of requests.
const REQUEST_INTERVAL_MS: u16 = 120;
/// The most requests that arrive at once. A burst makes batches, which small packets split.
const LONGEST_BURST: u64 = 4;
/// A delayed fault comes within this many polls, or calls to the disk.
const FAULT_WINDOW: u64 = 8;
/// Several election timeouts, so that the cluster moves on meanwhile.
const LONGEST_DELAY_MS: u16 = 2_000;
/// A partition lasts for up to this many of the longest intervals between faults.
const INTERVALS_PER_PARTITION: u16 = 2;
/// How often a node crashes again in its recovery.
const REPEATED_CRASHES: Chance = Chance::percent(15);
/// Longer commands would only slow the run down.
const LONGEST_COMMAND: usize = 4_096;

struct Writer {
    random: Random,
    setup: Setup,
    steps: Vec<Step>,
    now: Time,
    /// The longest time between two faults, and before a restart.
    calm_ms: u16,
    down_ms: u16,
}

pub(super) fn script(seed: u64) -> Script {
    let mut random = Random::new(seed, Stream::Script);
    let mut writer = Writer {
        setup: draw_setup(seed, &mut random),
        steps: Vec::new(),
        now: Time::default(),
        calm_ms: one_of([400, 1_000, 2_500], &mut random),
        down_ms: one_of([20, 500, 3_000], &mut random),
        random,
    };
    writer.write_requests();
    writer.write_conditions();
    writer.write_faults();
    writer.steps.sort_by_key(|Step(time, _)| *time);
    Script {
        setup: writer.setup,
        steps: writer.steps,
    }
}

pub(super) fn one_of<T: Copy, const N: usize>(items: [T; N], random: &mut Random) -> T {
    items[random.below(N as u64) as usize]
}

fn draw_setup(seed: u64, random: &mut Random) -> Setup {
    let drill = Drill::ALL[(seed % Drill::ALL.len() as u64) as usize];
    let mut setup = Setup {
        seed,
        nodes: one_of([3, 5, 5, 5], random),
        voters: 3,
        packet_bytes: one_of([64, 256, 1_024, Limits::default().packet_bytes], random),
        snapshot_bytes: one_of([64, 256, 1_024, 4_096], random),
        // A short timeout often ends a request that commits later.
        timeout_ms: one_of([500, 2_000, 10_000], random),
        leases: one_of([Leases::Off, Leases::On, Leases::ForReads], random),
        drill: Some(drill),
    };
    drill.adapt(&mut setup);
    setup
}

impl Writer {
    fn push(&mut self, action: Action) {
        self.steps.push(Step(self.now, action));
    }

    fn advance(&mut self, longest_ms: u16) {
        let longest_us = u64::from(longest_ms) * 1_000;
        self.now += Duration::from_micros(self.random.between(1, longest_us));
    }

    fn up_to(&mut self, longest: u16) -> u16 {
        self.random.between(1, longest.into()) as u16
    }

    fn index(&mut self) -> usize {
        self.random.below(self.setup.nodes as u64) as usize
    }

    /// Picks the leader with this chance in percent, and otherwise any node.
    fn pick(&mut self, leader: u32) -> Who {
        if self.random.chance(Chance::percent(leader)) {
            Who::Leader
        } else {
            Who::Node(self.index())
        }
    }

    fn write_requests(&mut self) {
        while self.now < FAULTS.end {
            for _ in 0..self.random.between(1, LONGEST_BURST) {
                let request = self.draw_request();
                self.push(request);
            }
            self.advance(REQUEST_INTERVAL_MS);
        }
    }

    fn draw_request(&mut self) -> Action {
        let on = self.pick(75);
        let node = Who::Node(self.index());
        match self.random.below(400) {
            0..230 => Action::Append(on),
            230..250 => {
                // The command may fill a packet, or be too large for it.
                let packet = self.setup.packet_bytes.min(LONGEST_COMMAND) as u16;
                let bytes = one_of([packet / 2, packet, packet + 1], &mut self.random);
                Action::AppendLarge { on, bytes }
            }
            // Followers and deposed leaders are the nodes that can be stale.
            250..370 => Action::Read(self.pick(20)),
            370..382 => Action::AddVoter { on, node },
            382..385 => Action::Remove { on, node },
            385..387 => Action::AddLearner { on, node },
            387..389 => Action::Demote { on, node },
            389..391 => Action::SetAddress { on, node },
            391..394 => Action::Transfer { on, to: node },
            394 => Action::PauseCandidacy(node),
            395..397 => Action::ResumeCandidacy(Who::All),
            _ => Action::Compact(node),
        }
    }

    fn write_conditions(&mut self) {
        let random = &mut self.random;
        let jitter = Action::Jitter {
            packet_us: one_of([1_000, 5_000, 30_000], random),
            poll_us: one_of([20, 200, 1_000], random),
            job_us: one_of([1_000, 10_000, 50_000], random),
        };
        let noise = Action::Noise {
            lost: one_of([0, 2, 10], random),
            repeated: one_of([0, 2, 10], random),
            late: one_of([0, 1, 3], random),
        };
        self.steps.push(Step(Time::default(), jitter));
        self.steps.push(Step(FAULTS.start, noise));
    }

    fn write_faults(&mut self) {
        self.now = FAULTS.start;
        while self.now < FAULTS.end {
            self.write_fault();
            self.advance(self.calm_ms);
        }
    }

    fn write_fault(&mut self) {
        let node = self.pick(40);
        let count = self.random.below(FAULT_WINDOW) as u8;
        let ms = self.up_to(LONGEST_DELAY_MS);
        match self.random.below(18) {
            0 => self.write_crash(Who::All, Moment::Now),
            1 | 2 => self.write_crash(node, Moment::Now),
            3..=5 => self.write_crash(node, Moment::InDiskCall(count)),
            6 | 7 => self.write_crash(node, Moment::AfterPolls(count)),
            8 => self.push(Action::FailDisk {
                node,
                after_calls: count,
            }),
            9 | 10 => self.push(Action::Freeze { node, ms }),
            11 => self.push(Action::Hold {
                from: Who::All,
                to: node,
                ms,
            }),
            12 => self.push(Action::Suspect {
                on: Who::Followers,
                node: Who::Leader,
            }),
            13 => self.push(Action::Timeout(Who::Followers)),
            _ => self.write_partition(node),
        }
    }

    fn write_partition(&mut self, node: Who) {
        let ms = self.up_to(self.calm_ms * INTERVALS_PER_PARTITION);
        match self.random.below(3) {
            0 => self.push(Action::Partition { side: node, ms }),
            1 => {
                let side = Who::Pair(self.index(), self.index());
                self.push(Action::Partition { side, ms });
            }
            _ => {
                for _ in 0..self.setup.nodes {
                    let from = Who::Node(self.index());
                    let to = Who::Node(self.index());
                    self.push(Action::Cut { from, to, ms });
                }
            }
        }
    }

    fn write_crash(&mut self, node: Who, when: Moment) {
        let crash = self.draw_crash(node, when);
        self.push(crash);
        if when == Moment::Now && self.random.chance(REPEATED_CRASHES) {
            let calls = self.random.below(FAULT_WINDOW) as u8;
            let crash = self.draw_crash(node, Moment::InDiskCall(calls));
            self.push(crash);
        }
    }

    fn draw_crash(&mut self, node: Who, when: Moment) -> Action {
        use Loss::{AllUnsynced, Nothing, SomeUnsynced};

        let losses = [AllUnsynced, SomeUnsynced, SomeUnsynced, Nothing];
        Action::Crash {
            node,
            when,
            loses: one_of(losses, &mut self.random),
            down_ms: self.up_to(self.down_ms),
        }
    }
}
