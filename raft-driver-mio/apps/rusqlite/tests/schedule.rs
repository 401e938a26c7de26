//! The decisions about checkpoints, in simulated time.

#[allow(dead_code)]
#[path = "../src/store/schedule.rs"]
mod source;

use std::assert_matches;
use std::time::Duration;

use source::{Load, LongRead, Schedule, Sizes};

const MIB: u64 = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);

fn with_wal(wal: u64) -> Sizes {
    Sizes {
        wal,
        wal_file: wal,
        free: u64::MAX,
        ..Sizes::default()
    }
}

/// Writes 8 MiB a second for a minute, beside reads that each outlast every wait. Returns how long
/// the writes have waited each time.
fn waits_beside_reads_of(seconds: u64, initial_wal: u64) -> Vec<Duration> {
    let mut schedule = Schedule::default();
    let mut now = Duration::ZERO;
    let mut waits = Vec::new();
    for round in 0..60 {
        let sizes = with_wal(initial_wal + round * 8 * MIB);
        schedule.checkpointed(now, now.as_secs() / seconds, sizes.wal);
        if let Some(wait) = schedule.wait(now, &sizes) {
            now += wait;
            schedule.waited_in_vain(now, &sizes, wait);
            waits.push(wait);
        }
        now += SECOND;
    }
    waits
}

#[test]
fn a_long_read_stalls_the_writes_at_most_once() {
    assert_eq!(waits_beside_reads_of(1000, 4 * MIB), []);
    assert_eq!(waits_beside_reads_of(1000, 64 * MIB), [2 * SECOND]);
}

#[test]
fn a_series_of_long_reads_leaves_the_writes_most_of_the_time() {
    let waits = waits_beside_reads_of(3, 64 * MIB);
    assert_eq!(waits.iter().max(), Some(&(2 * SECOND)));
    assert!(waits.iter().sum::<Duration>() < 15 * SECOND, "{waits:?}");
}

#[test]
fn a_rare_write_causes_no_checkpoint_unless_space_is_short() {
    let idle = |wal| Sizes {
        load: Load::Idle,
        ..with_wal(wal)
    };
    assert!(!idle(3 * MIB).is_checkpoint_due() && idle(4 * MIB).is_checkpoint_due());
    assert!(
        Sizes {
            free: 10 * MIB,
            ..idle(MIB)
        }
        .is_checkpoint_due()
    );
    assert!(
        Sizes {
            has_overflowed: true,
            ..idle(MIB)
        }
        .is_checkpoint_due()
    );
}

#[test]
fn heavy_writes_postpone_a_checkpoint_to_half_of_the_limit() {
    let heavy = |wal| Sizes {
        load: Load::Heavy,
        ..with_wal(wal)
    };
    assert!(!heavy(31 * MIB).is_checkpoint_due() && heavy(32 * MIB).is_checkpoint_due());
}

#[test]
fn the_warning_comes_before_a_rebuild_takes_the_whole_disk() {
    let share = |percent| Sizes {
        database: percent * MIB,
        file: percent * MIB,
        free: (100 - percent) * MIB,
        ..Sizes::default()
    };
    assert!(share(25).rebuild_fits(true) && !share(30).rebuild_fits(false));
    assert!(share(28).rebuild_fits(false) && !share(28).rebuild_fits(true));
}

/// What five minutes of writes beside some threads of readers have led to.
#[derive(Debug, Default)]
struct Outcome {
    peak: u64,
    vain_waits: Vec<Duration>,
    /// Whether there was a warning before the WAL last started over, and those since then.
    has_warned: bool,
    warnings: Vec<&'static str>,
}

/// Each thread repeats a read, and is given as the end of its first one and the duration of each,
/// in tenths of a second.
fn beside(threads: &[(u64, u64)], mebibytes_a_second: u64, is_cancelled: bool) -> Outcome {
    let time = |tenths| Duration::from_millis(100 * tenths);
    let mut schedule = Schedule::default();
    let mut outcome = Outcome::default();
    // The start, the end and the duration of each thread's current read.
    let mut reads = Vec::from_iter(threads.iter().map(|&(end, length)| (0, end, length)));
    let mut now = 0;
    let mut wal = 0;
    let mut ended = Vec::new();
    while now < 3000 {
        now += 1;
        wal += mebibytes_a_second * MIB / 10;
        outcome.peak = outcome.peak.max(wal / MIB);
        let sizes = with_wal(wal);
        let mut waiting = Vec::new();
        for (thread, read) in reads.iter_mut().enumerate().filter(|read| read.1.1 <= now) {
            if time(read.2) >= source::MAX_WAIT {
                let began = time(read.0);
                let waits = !is_cancelled && sizes.delays_long_read();
                ended.push(LongRead { began, waits });
                waiting.extend(waits.then_some(thread));
            }
            *read = (now, now + read.2, read.2);
        }
        let is_overdue = wal >= sizes.limit() && schedule.enforces_limit(time(now), &sizes);
        if now % 10 != 0 && waiting.is_empty() && !is_overdue {
            continue;
        }
        schedule.begin_round(time(now), ended.drain(..));
        let running = || {
            reads
                .iter()
                .enumerate()
                .filter(|read| !waiting.contains(&read.0))
        };
        let oldest = running().map(|read| read.1.0).min();
        schedule.checkpointed(time(now), oldest.unwrap_or(wal), wal);
        let needed = running().map(|read| read.1.1 - now).max().unwrap_or(0);
        match schedule.wait(time(now), &sizes) {
            Some(wait) if time(needed) <= wait => {
                now += needed;
                wal = 0;
                schedule.started_over();
                outcome.has_warned |= outcome.warnings.drain(..).count() > 0;
            }
            Some(wait) => {
                now += wait.as_millis() as u64 / 100;
                schedule.waited_in_vain(time(now), &sizes, wait);
                outcome.vain_waits.push(wait);
            }
            None => {}
        }
        for thread in waiting {
            reads[thread] = (now, now + reads[thread].2, reads[thread].2);
        }
        outcome
            .warnings
            .extend(schedule.warning(time(now), &with_wal(wal)));
    }
    outcome
}

fn stalls(outcome: &Outcome) -> usize {
    outcome
        .vain_waits
        .iter()
        .filter(|wait| **wait > SECOND)
        .count()
}

#[test]
fn the_wal_starts_over_between_two_long_reads() {
    for threads in [&[(50, 50)][..], &[(50, 50), (3, 7), (5, 9)], &[(300, 300)]] {
        for rate in [1, 4, 50] {
            let outcome = beside(threads, rate, false);
            let bound = 64 + rate * (threads[0].1 / 10 + 1);
            assert!(
                outcome.peak <= bound && stalls(&outcome) <= 1,
                "{threads:?} {rate} {outcome:?}"
            );
        }
    }
    assert!(!beside(&[(50, 50)], 50, false).has_warned);
}

#[test]
fn long_reads_without_a_gap_stall_the_calls_once_and_cause_one_warning() {
    for (threads, is_cancelled, cause) in [
        (&[(50, 50), (25, 50)][..], false, "overlap"),
        (&[(50, 50), (40, 50)], false, "overlap"),
        (&[(50, 50), (70, 70), (90, 90)], false, "overlap"),
        (&[(50, 50)], true, "without a gap"),
        (&[(5000, 5000), (50, 50)], false, "one long"),
    ] {
        for rate in [4, 50] {
            let outcome = beside(threads, rate, is_cancelled);
            let waited: Duration = outcome.vain_waits.iter().sum();
            assert!(waited < 3 * SECOND, "{threads:?} {rate} {outcome:?}");
            assert_matches!(
                outcome.warnings[..],
                [warning] if warning.contains(cause),
                "{threads:?} {rate} {outcome:?}"
            );
        }
    }
}

#[test]
fn the_limit_holds_again_as_soon_as_the_wal_has_started_over_after_a_backup() {
    let mut schedule = Schedule::default();
    let sizes = with_wal(64 * MIB);
    schedule.waited_in_vain(2 * SECOND, &sizes, 2 * SECOND);
    assert!(!schedule.enforces_limit(3 * SECOND, &sizes));
    schedule.started_over();
    assert!(schedule.enforces_limit(3 * SECOND, &sizes));
}

#[test]
fn short_queries_keep_the_limit_without_a_warning() {
    let outcome = beside(&[(3, 7), (5, 9), (10, 10)], 50, false);
    assert!(
        outcome.peak < 70 && stalls(&outcome) == 0 && !outcome.has_warned,
        "{outcome:?}"
    );
}

#[test]
fn only_a_series_of_deletions_waits_for_its_space_to_be_returned() {
    let debt = |before, after| source::debt(before * MIB, after * MIB) / MIB;
    assert_eq!(debt(20, 30), 10);
    // These are a single deletion, writes after it, and a deletion beside the long list that a
    // dropped table has left.
    for (before, after) in [(0, 100), (100, 100), (100, 90), (20, 2000), (2000, 2010)] {
        assert_eq!(debt(before, after), 0);
    }
}

#[test]
fn beside_a_long_read_only_a_debt_is_returned_and_only_on_an_ample_disk() {
    let mut schedule = Schedule::default();
    schedule.checkpointed(Duration::ZERO, 0, MIB);
    schedule.checkpointed(3 * SECOND, 0, MIB);
    let vacuum = |debt, free| {
        let unused = 30 * MIB;
        let debt = debt * MIB;
        schedule.vacuum(&Sizes {
            unused,
            debt,
            free,
            ..with_wal(100 * MIB)
        })
    };
    assert_eq!(vacuum(10, 1000 * MIB), Some(10 * MIB));
    for (debt, free) in [(0, 1000 * MIB), (10, 300 * MIB), (10, u64::MAX)] {
        assert_eq!(vacuum(debt, free), None);
    }
}
