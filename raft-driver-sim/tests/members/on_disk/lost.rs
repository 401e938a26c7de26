//! A database that is lost while the other members have crashed.

use super::*;

/// The intact member has every entry of the other's checkpoint, but its crash has taken back the knowledge that they are committed.
#[test]
fn a_member_that_fell_back_to_its_last_sync_offers_an_export() {
    for is_third_up in [false, true] {
        let mut test = Test::with_rows(3);
        let longest = test.hosts.leader().unwrap();
        let [intact, third] = others(longest);
        test.insert(intact, 5);
        test.cut_power(intact);
        test.compact(longest);
        test.compact(third);
        test.insert(longest, 1);
        let checkpoint = test.status(longest).snapshot;
        test.hosts.crash(third, Crash::Kill);
        test.restart_with(longest, Tables::default());
        if is_third_up {
            test.restart_with(third, Tables::default());
        }
        test.hosts.start(intact);
        let status = test.status(intact);
        assert!(status.commit < checkpoint && checkpoint <= status.last);
        test.expect_rows(intact, 9);
        test.expect_rows(longest, 9);
    }
}
