//! `Check` reaches the code behind random ids and timers, finds broken invariants, and says what it
//! has covered.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use raft_driver_sim::{Check, Random};
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

use crate::check_upgrade::assert_names;
use crate::inert::{NEW, OLD, Value, inert};

const DAY: Duration = Duration::from_secs(86_400);
const MOST_HOLDS: usize = 12;

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
enum Bug {
    #[default]
    None,
    ConfirmsTwice,
    IndexAsToken,
    ExpiryKeepsSeat,
    LateConfirmKeepsSeat,
    ExceedsLimit,
    CachesSeats,
    ExpiresInHashOrder,
    PanicsAtRepeatedAlarm,
    NeverExpiresOddSeats,
    StoresTimeAndNeverExpires,
    /// This is correct, although the alarm stays due for a while.
    ExpiresLateAndSingly,
    // Only version 2 has these.
    OtherFee,
    OtherLimit,
    OtherDeadline,
    NoMigration,
    MigratesInHashOrder,
}

/// Version 2 also lists the booked seats. The bug is part of the state, so that all tests share two
/// types.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Hall<const VERSION: u32> {
    bug: Bug,
    holds: BTreeMap<u64, (u64, Duration)>,
    bookings: BTreeMap<u64, u64>,
    taken: BTreeSet<u64>,
    revenue: u64,
    last_expired: u64,
    listed: Option<Vec<u64>>,
    #[serde(skip)]
    cache: BTreeSet<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Hold { seat: u64 },
    Confirm(u64),
    Expire,
}

impl<const VERSION: u32> Hall<VERSION> {
    fn skip_expiries(&mut self, bug: Bug, due: &mut Vec<u64>, at: &At) {
        match bug {
            Bug::NeverExpiresOddSeats => due.retain(|seat| self.holds[seat].0.is_multiple_of(2)),
            Bug::StoresTimeAndNeverExpires => {
                self.last_expired = at.time.as_nanos() as u64;
                due.clear();
            }
            Bug::ExpiresLateAndSingly => {
                due.retain(|seat| self.holds[seat].1.as_secs() < at.time.as_secs());
                due.truncate(at.seed as usize % 2);
            }
            _ => {}
        }
    }
}

impl<const VERSION: u32> StateMachine for Hall<VERSION> {
    type Command = Command;
    type Answer = Option<()>;
    const VERSION: u32 = VERSION;

    fn apply(&mut self, command: Command, at: &At) -> Option<()> {
        let bug = if VERSION == 2 { self.bug } else { Bug::None };
        if at.version >= 2 && self.listed.is_none() {
            let seats = self.bookings.values().copied();
            self.listed = Some(match bug {
                Bug::NoMigration => Vec::new(),
                Bug::MigratesInHashOrder => seats.collect::<HashSet<_>>().into_iter().collect(),
                _ => seats.collect(),
            });
        }
        match command {
            Command::Hold { seat } => {
                let most = MOST_HOLDS + usize::from(bug == Bug::ExceedsLimit)
                    - usize::from(bug == Bug::OtherLimit);
                let taken = if bug == Bug::CachesSeats {
                    &self.cache
                } else {
                    &self.taken
                };
                (self.holds.len() < most && !taken.contains(&seat)).then_some(())?;
                let token = if bug == Bug::IndexAsToken {
                    at.index.0
                } else {
                    at.seed
                };
                self.holds.insert(token, (seat, at.time + DAY));
                self.taken.insert(seat);
                self.cache.insert(seat);
            }
            Command::Confirm(token) => {
                self.revenue +=
                    u64::from(bug == Bug::ConfirmsTwice && self.bookings.contains_key(&token));
                let (seat, end) = self.holds.remove(&token)?;
                if end < at.time || end == at.time && bug != Bug::OtherDeadline {
                    self.taken
                        .retain(|taken| *taken != seat || bug == Bug::LateConfirmKeepsSeat);
                    return None;
                }
                self.bookings.insert(token, seat);
                self.revenue += 1 + u64::from(bug == Bug::OtherFee);
                self.listed.iter_mut().for_each(|list| list.push(seat));
            }
            Command::Expire => {
                let due = self.holds.iter().filter(|hold| hold.1.1 <= at.time);
                let mut due: Vec<_> = due.map(|hold| *hold.0).collect();
                assert!(
                    bug != Bug::PanicsAtRepeatedAlarm || !due.is_empty(),
                    "nothing is due"
                );
                if bug == Bug::ExpiresInHashOrder {
                    due = Vec::from_iter(HashSet::<u64>::from_iter(due));
                }
                self.skip_expiries(bug, &mut due, at);
                for token in due {
                    self.last_expired = self.holds.remove(&token)?.0;
                    self.taken
                        .retain(|taken| *taken != self.last_expired || bug == Bug::ExpiryKeepsSeat);
                }
            }
        }
        Some(())
    }

    fn alarm(&self) -> Option<(Duration, Command)> {
        Some((
            self.holds.values().map(|hold| hold.1).min()?,
            Command::Expire,
        ))
    }
}

fn hall<const VERSION: u32>(bug: Bug) -> Check<'static, Hall<VERSION>> {
    let command = |random: &mut Random, hall: &Hall<VERSION>| match random.pick(hall.holds.keys()) {
        Some(token) if random.below(3) == 0 => Command::Confirm(*token),
        _ => Command::Hold {
            seat: random.below(100),
        },
    };
    Check::new(
        Hall {
            bug,
            ..Hall::default()
        },
        command,
    )
    .invariant("seats", |hall| {
        hall.taken.len() == hall.holds.len() + hall.bookings.len()
    })
    .invariant("revenue", |hall| hall.revenue == hall.bookings.len() as u64)
    .invariant("limit", |hall| hall.holds.len() <= MOST_HOLDS)
    .invariant("list", |hall| {
        VERSION == 1 || hall.listed.as_ref().unwrap().len() == hall.bookings.len()
    })
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_correct_service_passes_and_every_variant_has_an_effect_in_ci() {
    let check = hall::<2>(Bug::None).seeds(0..2);
    for coverage in [check.run(), check.run_upgrade_from(&hall::<1>(Bug::None))] {
        let coverage = coverage.unwrap();
        assert!(coverage.without_effect().is_empty(), "{coverage}");
        let runs = coverage.runs("Confirm");
        let changes = coverage.changes("Confirm");
        assert!((runs / 2..runs).contains(&changes), "{coverage}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_bug_is_reported_with_a_short_list_of_commands_in_ci() {
    for (bug, name, commands) in [
        (Bug::ConfirmsTwice, "\"revenue\"", 3),
        (Bug::IndexAsToken, "\"seats\"", 2),
        (Bug::ExpiryKeepsSeat, "\"seats\"", 2),
        (Bug::LateConfirmKeepsSeat, "\"seats\"", 2),
        (Bug::ExceedsLimit, "\"limit\"", MOST_HOLDS + 1),
        (Bug::PanicsAtRepeatedAlarm, "nothing is due", 1),
        (Bug::NeverExpiresOddSeats, "never cleared", 1),
        (Bug::StoresTimeAndNeverExpires, "never cleared", 1),
    ] {
        let text = hall::<2>(bug).run().unwrap_err().to_string();
        assert!(text.contains(name) && text.contains("(seed "), "{text}");
        // A bug in the first commands of a cluster shows only with the next one, once version 2 is
        // active.
        let listed = text.matches(" at index ").count();
        assert!((commands..=commands + 1).contains(&listed), "{text}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_alarm_may_need_several_commands_in_ci() {
    hall::<2>(Bug::ExpiresLateAndSingly)
        .seeds(0..2)
        .run()
        .unwrap();
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_divergence_is_found_after_a_snapshot_and_behind_a_long_timer_in_ci() {
    assert_names(hall::<2>(Bug::CachesSeats).run(), &["snapshot"]);
    assert_names(
        hall::<2>(Bug::ExpiresInHashOrder).run(),
        &["`last_expired`", "HashSet"],
    );
}

#[test]
fn the_systematic_search_checks_invariants() {
    let check = hall::<1>(Bug::None).invariant("unused", |hall| hall.holds.is_empty());
    assert_names(check.run_every_fault(), &["\"unused\"", "Hold", "plan"]);
}

#[test]
fn wrong_upgrades_are_found_behind_ids_limits_and_timers() {
    for (bug, parts) in [
        (Bug::OtherFee, ["`revenue`", "At::version"]),
        (Bug::OtherLimit, ["Hold", "At::version"]),
        (Bug::OtherDeadline, ["Confirm", "At::version"]),
        (Bug::NoMigration, ["\"list\"", "migration is missing"]),
        (Bug::MigratesInHashOrder, ["`listed", "HashSet: sort"]),
    ] {
        assert_names(hall::<2>(bug).run_upgrade_from(&hall::<1>(bug)), &parts);
    }
}

#[test]
fn the_coverage_shows_that_guessed_ids_test_nothing() {
    let guess = |random: &mut Random, _: &Hall<1>| Command::Confirm(random.below(20));
    let coverage = Check::new(Hall::default(), guess)
        .seeds(0..1)
        .run()
        .unwrap();
    assert_eq!(coverage.without_effect(), ["Confirm", "Expire", "Hold"]);
    assert!(coverage.runs("Confirm") > 500 && coverage.runs("Hold") == 0);
    assert!(coverage.to_string().contains("not tested"), "{coverage}");
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(crate) enum Tagged {
    Open { user: String },
    Close,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Envelope {
    command: Command,
    user: String,
}

#[test]
fn the_coverage_finds_the_variant_in_a_tag_or_a_field() {
    let assert_variants = |command: Value, variants: &[&str], sent| {
        let old = inert::<OLD>(0_u8, command.clone());
        let new = inert::<NEW>(0_u8, command).seeds(0..1);
        let coverage = new.run_upgrade_from(&old).unwrap();
        assert_eq!(coverage.without_effect(), variants);
        assert!(coverage.runs(sent) > 100, "{coverage}");
    };
    let user = || "ann".to_owned();
    let open = Tagged::Open { user: user() };
    assert_variants(open.into(), &["close", "open"], "open");
    let envelope = Envelope {
        command: Command::Confirm(1),
        user: user(),
    };
    assert_variants(envelope.into(), &["Confirm", "Expire", "Hold"], "Confirm");
    assert_variants(user().into(), &["command"], "command");
}
