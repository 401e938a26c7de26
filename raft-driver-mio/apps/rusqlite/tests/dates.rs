//! The cache of the date functions.

use crate::member::{Member, at, series, statements};

/// A call of SQLite's date function allocates several times, and a repeated result at most once.
#[test]
fn a_date_is_not_computed_again_for_each_row() {
    const ROWS: u64 = 500;
    let mut db = Member::new(&format!(
        "CREATE TABLE t AS {} SELECT i FROM s",
        series(ROWS)
    ));
    for call in [
        "datetime('now')",
        "julianday('2020-01-01')",
        "unixepoch('subsec')",
        "CURRENT_TIMESTAMP",
    ] {
        let sql = format!("DELETE FROM t WHERE i = {call} OR i = date('now', '+1 day')");
        let counts = allocation_counter::measure(|| _ = db.execute(&sql).unwrap());
        assert!(counts.count_total < 3 * ROWS, "{call}: {counts:?}");
    }
}

#[test]
fn a_date_is_reused_only_for_the_same_call_at_the_same_time() {
    let mut db = Member::new("");
    let calls = "SELECT date(), time(), date(2460000), date(2460000.0, '+1 day'), date('2460002'),
        strftime('%Y', '2020-01-01'), strftime('%Y2020-01-01'), strftime(1, 0), strftime(1.0, 0)";
    let rest = "00:00:00|2023-02-24|2023-02-25|2023-02-26|2020|20302020-01-01|1|1.0";
    for (seconds, day) in [(86_400, "2030-01-02"), (172_800, "2030-01-03")] {
        let result = db.apply_at(statements(&[calls]), &at(seconds));
        assert_eq!(result.unwrap(), format!("0:{day}|{rest}"));
    }
}
