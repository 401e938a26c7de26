//! Reads a fuzzer's bytes as a script.
//!
//! A byte from 192 on begins a step and gives its kind. The lower bytes after it are its arguments,
//! and those before the first step are the setup. A missing argument counts as zero, and a surplus
//! one is ignored. So a byte that is changed, inserted or deleted affects at most two choices.

use core::time::Duration;

use raft_core::Limits;

use super::script::{Action, Leases, Loss, Moment, Script, Setup, Step, Who, ms};
use crate::time::Time;

const FIRST_KIND: u8 = 192;

/// The last kinds also make the followers campaign, so that a new leader takes only one choice.
const FIRST_DEPOSITION: usize = 61;

/// Further steps are ignored, so that every run is short.
const MAX_STEPS: usize = 200;

/// Node 0 campaigns at once, so that no input has to wait for the first election.
pub(super) const FIRST_ELECTION: Step =
    Step(Time::from_nanos(10_000_000), Action::Timeout(Who::Node(0)));

/// The first step comes after that election, unless the setup asks for an early one.
const ELECTION_TIME: Duration = ms(20);

/// The time before a step. A poll takes 10 µs, and a packet and each half of a job take 1 ms.
const GAPS_US: [u64; 16] = [
    10_000, 0, 20, 50, 500, 1_000, 1_000, 2_000, 3_000, 4_000, 5_000, 7_000, 15_000, 30_000,
    60_000, 600_000,
];

/// The length of a fault, from less than a round trip to several election timeouts.
const LENGTHS_MS: [u16; 8] = [30, 1, 4, 10, 60, 150, 700, 1_500];

/// The numbers of polls and of calls to the disk before a delayed fault.
const COUNTS: [u8; 8] = [0, 1, 2, 3, 4, 5, 6, 7];

struct Arguments<'a>(&'a [u8]);

impl Arguments<'_> {
    fn next(&mut self) -> usize {
        self.0.split_off_first().copied().unwrap_or(0).into()
    }

    fn one_of<T: Copy, const N: usize>(&mut self, items: [T; N]) -> T {
        items[self.next() % N]
    }

    /// Zero stands for the usual choice of the step.
    fn who(&mut self, usual: Who, nodes: usize) -> Who {
        let number = self.next();
        let node = number / 8 % nodes;
        match number % 8 {
            0 => usual,
            1 => Who::Leader,
            2 => Who::Followers,
            3 => Who::Pair(node, number / 8 / nodes % nodes),
            _ => Who::Node(node),
        }
    }
}

pub(super) fn script(bytes: &[u8]) -> Script {
    let is_argument = |byte: &u8| *byte < FIRST_KIND;
    let header_length = bytes.iter().take_while(|byte| is_argument(byte)).count();
    let (header, body) = bytes.split_at(header_length);
    let mut header = Arguments(header);
    let setup = read_setup(&mut header);
    let Step(mut time, _) = FIRST_ELECTION;
    time += header.one_of([ELECTION_TIME, ELECTION_TIME, Duration::ZERO]);
    let mut steps = vec![FIRST_ELECTION];
    for chunk in body.chunk_by(|_, next| is_argument(next)).take(MAX_STEPS) {
        let mut arguments = Arguments(chunk);
        let kind = arguments.next() - usize::from(FIRST_KIND);
        time += Duration::from_micros(arguments.one_of(GAPS_US));
        steps.push(Step(time, read_action(kind, &mut arguments, setup.nodes)));
        if kind >= FIRST_DEPOSITION {
            steps.push(Step(time, Action::Timeout(Who::Followers)));
        }
    }
    Script { setup, steps }
}

fn read_setup(header: &mut Arguments<'_>) -> Setup {
    use Leases::{ForReads, Off, On};

    let (nodes, voters) = header.one_of([(3, 3), (5, 5), (3, 2), (5, 3)]);
    Setup {
        nodes,
        voters,
        snapshot_bytes: header.one_of([256, 64, 1_024, 4_096]),
        packet_bytes: header.one_of([256, 64, 1_024, Limits::default().packet_bytes]),
        timeout_ms: header.one_of([2_000, 500]),
        leases: header.one_of([Off, Off, Off, Off, Off, Off, On, ForReads]),
        seed: header.next() as u64,
        drill: None,
    }
}

fn read_action(kind: usize, arguments: &mut Arguments<'_>, nodes: usize) -> Action {
    use Loss::{AllUnsynced, Nothing, SomeUnsynced};
    use Who::{All, Followers, Leader};

    // The first argument matters most, because a step often has few.
    let usual = if let 11..=32 = kind {
        Followers
    } else {
        Leader
    };
    let node = arguments.who(usual, nodes);
    let ms = arguments.one_of(LENGTHS_MS);
    let other = arguments.who(All, nodes);
    let count = arguments.one_of(COUNTS);
    let loses = arguments.one_of([AllUnsynced, SomeUnsynced, Nothing]);
    let crash = |node, when| Action::Crash {
        node,
        when,
        loses,
        down_ms: ms,
    };
    match kind {
        0..=9 => Action::Append(node),
        10 => Action::AppendLarge {
            on: node,
            bytes: 32 << count,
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
        36..=39 => crash(node, Moment::Now),
        40 => crash(All, Moment::Now),
        41 | 42 => crash(node, Moment::AfterPolls(count)),
        43 | 44 => crash(node, Moment::InDiskCall(count)),
        45 => Action::FailDisk {
            node,
            after_calls: count,
        },
        46 | 47 => Action::Freeze { node, ms },
        48 | 49 => Action::SlowJob { node, ms },
        50 | 51 => Action::Lose {
            from: node,
            to: other,
        },
        52 => Action::Repeat {
            from: node,
            to: other,
            ms,
        },
        53 => Action::Delay {
            from: node,
            to: other,
            ms,
        },
        54 | 55 => Action::Hold {
            from: node,
            to: other,
            ms,
        },
        56 | 57 => Action::Hold {
            from: other,
            to: node,
            ms,
        },
        58 => Action::Cut {
            from: node,
            to: other,
            ms,
        },
        59 => Action::Cut {
            from: other,
            to: node,
            ms,
        },
        _ => Action::Partition { side: node, ms },
    }
}

#[cfg(test)]
mod tests {
    use rand_core::Rng;

    use super::*;
    use crate::random::{Random, Stream};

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
            let mut bytes = vec![FIRST_KIND; 100];
            random.fill_bytes(&mut bytes[1..]);
            let before = actions(&bytes);
            bytes.insert(random.between(1, 100) as usize, random.next_u32() as u8);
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
            for script in [script(&bytes), super::super::seeded::script(seed)] {
                assert_eq!(Script::parse(&script.to_string()), Ok(script));
            }
        }
    }
}
