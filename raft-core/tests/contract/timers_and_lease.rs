//! `Deadlines` and `Lease` against simple models.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::message::Round;
use raft_core::report::LostReason;
use raft_core::{Deadlines, Event, Leadership, Lease, Term, Timer, TimerAction};

use super::arbitrary::{Choice, check};

const L: Duration = Duration::from_millis(400);

fn ms(time: u64) -> Duration {
    Duration::from_millis(time)
}

#[test]
fn deadlines_expire_in_the_order_of_their_times() {
    fn property(choices: Vec<Choice>) {
        let mut deadlines = Deadlines::new();
        let mut model: BTreeMap<Timer, (Duration, u64)> = BTreeMap::new();
        let mut now = Duration::ZERO;
        for (kind, a, b, c) in choices {
            let timer = Timer::ALL[usize::from(a) % 3];
            match kind % 7 {
                0..=3 => {
                    let number = u64::from(c);
                    let after = ms(u64::from(b % 32));
                    deadlines.carry_out(
                        &TimerAction::Set {
                            timer,
                            number,
                            after,
                        },
                        now,
                    );
                    model.insert(timer, (now + after, number));
                }
                4 => {
                    deadlines.carry_out(&TimerAction::Cancel(timer), now);
                    model.remove(&timer);
                }
                _ => {
                    now += ms(u64::from(b % 16));
                    loop {
                        let earliest = model.iter().map(|(timer, (due, _))| (*due, *timer)).min();
                        let due = earliest.filter(|(due, _)| *due <= now);
                        let expected = due.map(|(_, timer)| {
                            let (_, number) = model.remove(&timer).unwrap();
                            Event::TimerFired { timer, number }
                        });
                        assert_eq!(deadlines.expire(now), expected);
                        if expected.is_none() {
                            break;
                        }
                    }
                }
            }
            assert_eq!(
                deadlines.earliest(),
                model.values().map(|(due, _)| *due).min()
            );
        }
    }
    check(1_000, 100, property as fn(Vec<Choice>));
}

#[test]
fn a_timer_does_not_fire_early() {
    let mut deadlines = Deadlines::new();
    let timer = Timer::Heartbeat;
    let number = 3;
    let after = ms(10);
    let set = TimerAction::Set {
        timer,
        number,
        after,
    };
    deadlines.carry_out(&set, ms(5));
    assert_eq!(deadlines.get(timer), Some(ms(15)));
    assert_eq!(deadlines.expire(ms(15) - Duration::from_nanos(1)), None);
    let mut later = deadlines;
    let fired = Some(Event::TimerFired { timer, number });
    assert_eq!(deadlines.expire(ms(15)), fired);
    later.reschedule(timer, ms(20));
    assert_eq!((later.expire(ms(19)), later.expire(ms(20))), (None, fired));
    // A timer that is not set stays so.
    later.reschedule(timer, ms(30));
    assert_eq!(later.earliest(), None);
}

/// A leadership: its term, the start times of its rounds, and the number of confirmed rounds.
#[derive(Default)]
struct Model {
    term: u64,
    leads: bool,
    started: Vec<Duration>,
    confirmed: usize,
}

impl Model {
    /// The next change of leadership that the core could report.
    fn next(&mut self, choice: u8, now: Duration) -> Leadership {
        let term = Term(self.term);
        if !self.leads {
            *self = Model {
                term: self.term + 1,
                leads: true,
                ..Model::default()
            };
            let term = Term(self.term);
            return Leadership::Gained {
                term,
                predecessor_stopped: false,
            };
        }
        let ahead = self.started.len() - self.confirmed;
        match choice % 16 {
            0 => {
                self.leads = false;
                Leadership::Lost {
                    term,
                    reason: LostReason::HigherTerm,
                }
            }
            1..=6 if ahead > 0 => {
                self.confirmed += 1 + usize::from(choice / 16) % ahead;
                Leadership::Confirmed {
                    term,
                    round: Round(self.confirmed as u64),
                }
            }
            _ => {
                self.started.push(now);
                Leadership::RoundStarted {
                    term,
                    round: Round(self.started.len() as u64),
                }
            }
        }
    }

    fn ends(&self) -> Option<Duration> {
        let confirmed = self.confirmed.checked_sub(1)?;
        self.leads.then(|| self.started[confirmed] + L)
    }
}

#[test]
fn a_lease_ends_l_after_the_start_of_the_confirmed_round() {
    fn property(choices: Vec<(u8, u8)>) {
        let mut lease = Lease::new(Some(L));
        let mut model = Model::default();
        let mut never = Lease::new(None);
        let mut now = Duration::ZERO;
        for (choice, time) in choices {
            now += ms(u64::from(time));
            let action = model.next(choice, now);
            lease.carry_out(&action, || now);
            never.carry_out(&action, || now);
            assert_eq!(lease.ends(), model.ends());
            for asked in [now, now + L / 2, now + L - ms(1), now + L, now + 2 * L] {
                let valid = model.ends().is_some_and(|ends| asked < ends);
                assert_eq!(lease.valid_at(asked), valid.then_some(Term(model.term)));
                assert_eq!(never.valid_at(asked), None);
            }
            let granted = model.ends().map(|ends| (Term(model.term), ends));
            assert_eq!(lease.term_and_end(), granted);
            assert_eq!(never.term_and_end(), None);
        }
    }
    check(1_000, 150, property as fn(Vec<(u8, u8)>));
}

// A crashed node does not report that it lost its leadership. Without the rule: a driver that keeps
// the `Lease` of a restarted node has a valid lease from before the crash.
#[test]
fn a_new_leadership_starts_without_a_lease() {
    let mut lease = Lease::new(Some(L));
    let gained = |term| Leadership::Gained {
        term: Term(term),
        predecessor_stopped: false,
    };
    let term = Term(1);
    let round = Round(1);
    for action in [
        gained(1),
        Leadership::RoundStarted { term, round },
        Leadership::Confirmed { term, round },
    ] {
        lease.carry_out(&action, || ms(0));
    }
    assert_eq!(lease.valid_at(ms(1)), Some(term));
    lease.carry_out(&gained(2), || ms(0));
    assert_eq!(lease.valid_at(ms(1)), None);
}

// Thousands of unacknowledged rounds must neither exhaust memory nor extend a lease.
#[test]
fn a_lease_remembers_only_the_oldest_of_many_unconfirmed_rounds() {
    let term = Term(1);
    let lead = || {
        let mut lease = Lease::new(Some(L));
        let gained = Leadership::Gained {
            term,
            predecessor_stopped: false,
        };
        lease.carry_out(&gained, Duration::default);
        for round in 1..=1_000 {
            lease.carry_out(
                &Leadership::RoundStarted {
                    term,
                    round: Round(round),
                },
                || ms(round),
            );
        }
        lease
    };
    for (round, ends) in [
        (1, Some(ms(1) + L)),
        (255, Some(ms(255) + L)),
        // This round's start time was discarded, so the lease is measured from an older round and
        // is shorter.
        (744, Some(ms(255) + L)),
        (1_000, Some(ms(1_000) + L)),
    ] {
        let mut lease = lead();
        let confirmed = Leadership::Confirmed {
            term,
            round: Round(round),
        };
        lease.carry_out(&confirmed, || panic!("it reads the clock"));
        assert_eq!(lease.ends(), ends, "round {round}");
    }
}
