//! The decisions about checkpoints, in simulated time.

#[allow(dead_code)]
#[path = "../src/store/schedule.rs"]
mod source;

use std::time::Duration;

use source::{Load, Schedule, Sizes};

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

/// Writes 8 MiB a second for a minute, beside reads that each outlast every wait. Returns how long the writes have waited each time.
fn waits_beside_reads_of(seconds: u64, initial_wal: u64) -> Vec<Duration> {
    let (mut schedule, mut now, mut waits) = (Schedule::default(), Duration::ZERO, Vec::new());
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
