//! Chooses the next command and its time, for the checks that run without a cluster.
//!
//! Bugs need different paces. A limit is reached only if many commands arrive before anything
//! expires, and a lifetime only if days pass. So the pace changes now and then. Commands also
//! arrive late, because a generator that sees the state would never confirm a hold twice.

use core::time::Duration;

use raft_replica::StateMachine;

use crate::random::{Chance, Random};

/// The longest pause between two commands, for each pace. The first one never waits for the alarm
/// either.
const PACES_IN_SECONDS: [u64; 8] = [BUSY, BUSY, BUSY, 30, 300, 3_600, 2 * 86_400, 60 * 86_400];
const BUSY: u64 = 1;
const PACE_CHANGES: Chance = Chance::percent(3);
const WAITS_FOR_ALARM: Chance = Chance::percent(15);
/// Otherwise, a client's command is applied while the alarm is due.
const ALARM_IS_FIRST: Chance = Chance::percent(50);
const IS_DELAYED: Chance = Chance::percent(25);
/// An alarm that lies centuries ahead stands for "never".
pub(super) const NEVER: Duration = Duration::from_secs(u32::MAX as u64);

#[derive(Default)]
pub(super) struct Clock {
    pub(super) now: Duration,
    pace: Option<u64>,
}

impl Clock {
    fn advance(&mut self, random: &mut Random, alarm: Option<Duration>) {
        if self.pace.is_none() || random.chance(PACE_CHANGES) {
            self.pace = random.pick(PACES_IN_SECONDS);
        }
        let pace = self.pace.unwrap_or(BUSY);
        self.now = match alarm {
            Some(due) if due < NEVER && pace != BUSY && random.chance(WAITS_FOR_ALARM) => {
                self.now.max(due)
            }
            _ => {
                let most_millis = pace * random.pick([0, 1, 30, 1_000]).unwrap_or(0);
                self.now + Duration::from_millis(random.between(0, most_millis))
            }
        };
    }
}

/// Advances the clock, and returns the command for that time. `delayed` has the commands that are
/// still on their way.
pub(super) fn next_command<S: StateMachine>(
    state: &S,
    generate: &dyn Fn(&mut Random, &S) -> S::Command,
    delayed: &mut Vec<S::Command>,
    clock: &mut Clock,
    random: &mut Random,
) -> S::Command {
    let alarm = state.alarm();
    clock.advance(random, alarm.as_ref().map(|alarm| alarm.0));
    if let Some((due, command)) = alarm
        && due <= clock.now
        && random.chance(ALARM_IS_FIRST)
    {
        // A leader repeats it until the alarm changes.
        delayed.extend(random.chance(IS_DELAYED).then(|| command.clone()));
        return command;
    }
    if let Some(index) = (0..delayed.len()).find(|_| random.chance(IS_DELAYED)) {
        return delayed.remove(index);
    }
    if random.chance(IS_DELAYED) {
        delayed.push(generate(random, state));
    }
    generate(random, state)
}
