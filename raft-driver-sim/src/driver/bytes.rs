//! Reads a fuzzer's bytes as a script.
//!
//! The first byte chooses the setup. Each further byte is one choice: it gives the kind of a step,
//! and it seeds the step's arguments together with the byte before it. So a byte that is changed,
//! inserted or deleted affects only its own step and the next one.
//!
//! With a byte for each argument, most of libFuzzer's mutations would add no step. It also likes to
//! insert many equal bytes, so only the first two of those count.

use core::time::Duration;

use raft_core::Limits;

use super::script::{Action, Leases, Loss, Moment, Script, Setup, Step, Who, ms};
use super::seeded;
use crate::random::{Chance, Random, Stream};
use crate::time::Time;

const KINDS: u8 = 64;

/// The last kinds also make the followers campaign, so that a new leader takes only one choice.
const FIRST_DEPOSITION: u8 = 61;

/// Further steps are ignored, so that every run is short.
const MAX_STEPS: usize = 100;

/// Node 0 campaigns at once, so that no input has to wait for the first election.
const FIRST_ELECTION: Step = Step(Time::from_nanos(10_000_000), Action::Timeout(Who::Node(0)));

/// The first step comes after that election, unless the setup asks for an early one.
const ELECTION_TIME: Duration = ms(20);

/// The time before a step. A poll takes 10 µs, and a packet and each half of a job take 1 ms.
const GAPS_US: [u64; 16] = [
    10_000, 0, 20, 50, 500, 1_000, 1_000, 2_000, 2_000, 3_000, 4_000, 5_000, 7_000, 10_000, 15_000,
    30_000,
];

/// A few steps wait for an election timeout instead. That is rare, because it is slow.
const LONG_GAP: Duration = ms(600);
const LONG_GAPS: Chance = Chance::millionths(5_000);

/// The length of a fault, from less than a round trip to more than an election timeout.
const LENGTHS_MS: [u16; 16] = [30, 1, 2, 3, 4, 6, 8, 10, 12, 15, 20, 40, 60, 100, 150, 700];

/// The numbers of polls and of calls to the disk before a delayed fault.
const COUNTS: [u8; 8] = [0, 1, 2, 3, 4, 5, 6, 7];

struct Arguments(Random);

impl Arguments {
    fn new(seed: u16) -> Self {
        Arguments(Random::new(seed.into(), Stream::Script))
    }

    fn one_of<T: Copy, const N: usize>(&mut self, items: [T; N]) -> T {
        seeded::one_of(items, &mut self.0)
    }

    fn gap(&mut self) -> Duration {
        if self.0.chance(LONG_GAPS) {
            return LONG_GAP;
        }
        Duration::from_micros(self.one_of(GAPS_US))
    }

    fn who(&mut self, usual: Who, nodes: usize) -> Who {
        use Who::{Followers, Leader, Node, Pair};

        let [one, other] = [(); 2].map(|()| self.0.below(nodes as u64) as usize);
        let node = Node(one);
        self.one_of([
            usual,
            usual,
            Leader,
            Followers,
            Pair(one, other),
            node,
            node,
            node,
        ])
    }
}

pub(super) fn script(bytes: &[u8]) -> Script {
    let first = bytes.first().copied().unwrap_or(0);
    let mut header = Arguments::new(first.into());
    let setup = read_setup(first.into(), &mut header);
    let Step(mut time, _) = FIRST_ELECTION;
    time += header.one_of([ELECTION_TIME, ELECTION_TIME, Duration::ZERO]);
    let mut steps = vec![FIRST_ELECTION];
    let mut pairs: Vec<[u8; 2]> = bytes.array_windows().copied().collect();
    pairs.dedup();
    for pair @ [_, byte] in pairs.into_iter().take(MAX_STEPS) {
        let mut arguments = Arguments::new(u16::from_le_bytes(pair));
        let kind = byte % KINDS;
        time += arguments.gap();
        steps.push(Step(time, read_action(kind, &mut arguments, setup.nodes)));
        if kind >= FIRST_DEPOSITION {
            steps.push(Step(time, Action::Timeout(Who::Followers)));
        }
    }
    Script { setup, steps }
}

fn read_setup(seed: u64, header: &mut Arguments) -> Setup {
    use Leases::{ForReads, Off, On};

    let (nodes, voters) = header.one_of([(3, 3), (5, 5), (3, 2), (5, 3)]);
    Setup {
        nodes,
        voters,
        snapshot_bytes: header.one_of([256, 64, 1_024, 4_096]),
        packet_bytes: header.one_of([256, 64, 1_024, Limits::default().packet_bytes]),
        timeout_ms: header.one_of([2_000, 500]),
        leases: header.one_of([Off, Off, Off, Off, Off, Off, On, ForReads]),
        seed,
        drill: None,
    }
}

fn read_action(kind: u8, arguments: &mut Arguments, nodes: usize) -> Action {
    use Loss::{AllUnsynced, Nothing, SomeUnsynced};
    use Who::{All, Followers, Leader};

    let usual = if let 11..=32 = kind {
        Followers
    } else {
        Leader
    };
    let choice = Choice {
        kind,
        node: arguments.who(usual, nodes),
        ms: arguments.one_of(LENGTHS_MS),
        other: arguments.who(All, nodes),
        count: arguments.one_of(COUNTS),
        loses: arguments.one_of([AllUnsynced, SomeUnsynced, Nothing]),
    };
    choice
        .request()
        .or(choice.fault_of_node())
        .unwrap_or(choice.fault_of_network())
}

/// The kind of a step, and all arguments that any kind needs.
#[derive(Clone, Copy)]
struct Choice {
    kind: u8,
    node: Who,
    other: Who,
    ms: u16,
    count: u8,
    loses: Loss,
}

impl Choice {
    fn request(self) -> Option<Action> {
        use Who::Leader;

        let node = self.node;
        Some(match self.kind {
            0..=9 => Action::Append(node),
            10 => Action::AppendLarge {
                on: node,
                bytes: 32 << self.count,
            },
            11..=16 => Action::Read(node),
            17..=19 => Action::AddVoter { on: Leader, node },
            20 | 21 => Action::Remove { on: Leader, node },
            22 => Action::AddLearner { on: Leader, node },
            23 => Action::Demote { on: Leader, node },
            24 => Action::SetAddress { on: Leader, node },
            25 | 26 => Action::Transfer {
                on: Leader,
                to: node,
            },
            27 => Action::Suspect {
                on: node,
                node: Leader,
            },
            28..=31 => Action::Timeout(node),
            32 => Action::Timeout(Leader),
            33 => Action::PauseCandidacy(node),
            34 => Action::ResumeCandidacy(node),
            35 => Action::Compact(node),
            _ => return None,
        })
    }

    fn fault_of_node(self) -> Option<Action> {
        let Choice {
            node, ms, count, ..
        } = self;
        let crash = |node, when| Action::Crash {
            node,
            when,
            loses: self.loses,
            down_ms: ms,
        };
        Some(match self.kind {
            36..=39 => crash(node, Moment::Now),
            40 => crash(Who::All, Moment::Now),
            41 | 42 => crash(node, Moment::AfterPolls(count)),
            43 | 44 => crash(node, Moment::InDiskCall(count)),
            45 => Action::FailDisk {
                node,
                after_calls: count,
            },
            46 | 47 => Action::Freeze { node, ms },
            48 | 49 => Action::SlowJob { node, ms },
            _ => return None,
        })
    }

    fn fault_of_network(self) -> Action {
        let is_inbound = matches!(self.kind, 56 | 57 | 59);
        let (from, to) = if is_inbound {
            (self.other, self.node)
        } else {
            (self.node, self.other)
        };
        let ms = self.ms;
        match self.kind {
            50 | 51 => Action::Lose { from, to },
            52 => Action::Repeat { from, to, ms },
            53 => Action::Delay { from, to, ms },
            54..=57 => Action::Hold { from, to, ms },
            58 | 59 => Action::Cut { from, to, ms },
            _ => Action::Partition { side: from, ms },
        }
    }
}

#[cfg(test)]
mod tests {
    use rand_core::Rng;

    use super::*;

    fn actions(bytes: &[u8]) -> Vec<Action> {
        script(bytes)
            .steps
            .iter()
            .map(|Step(_, action)| *action)
            .collect()
    }

    #[test]
    fn one_more_byte_changes_at_most_two_choices_of_two_steps_each() {
        let mut random = Random::new(0, Stream::Script);
        for _ in 0..1_000 {
            let mut bytes = vec![0; 80];
            random.fill_bytes(&mut bytes[1..]);
            let before = actions(&bytes);
            bytes.insert(random.between(1, 80) as usize, random.next_u32() as u8);
            let after = actions(&bytes);
            let is_equal = |(old, new): &(&Action, &Action)| old == new;
            let start = before.iter().zip(&after).take_while(is_equal).count();
            let ends = before.iter().rev().zip(after.iter().rev());
            assert!(start + ends.take_while(is_equal).count() + 4 >= after.len());
        }
    }

    #[test]
    fn a_printed_script_is_read_back_unchanged() {
        let mut random = Random::new(0, Stream::Script);
        for seed in 0..20 {
            let mut bytes = [0; 500];
            random.fill_bytes(&mut bytes);
            for script in [script(&bytes), seeded::script(seed)] {
                assert_eq!(Script::parse(&script.to_string()), Ok(script));
            }
        }
    }
}
