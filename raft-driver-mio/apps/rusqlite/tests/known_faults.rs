//! The table "Known faults of SQLite" of the reference. If a new engine fails this test, it has
//! fixed one of them, so delete that row.

use crate::member::{Member, series};

#[test]
fn each_fault_exists_and_its_remedy_works() {
    let mut member = Member::new(&format!(
        "CREATE TABLE scores(player, points INT); INSERT INTO scores VALUES('a', 2), ('b', 9), ('c', 4);
        CREATE TABLE clicks(page INT, is_new INT, agent TEXT); CREATE INDEX by_page ON clicks(page, is_new);
        {} INSERT INTO clicks SELECT i % 3, i > 290, 'the name of a browser' FROM s; ANALYZE;
        CREATE TABLE totals(n INTEGER)",
        series(300)
    ));
    let best = |order: &str| {
        format!(
            "WITH ranked AS (SELECT DISTINCT player, points FROM scores {order})
            SELECT points FROM ranked WHERE points = (SELECT max(points) FROM ranked) ORDER BY player"
        )
    };
    for (faulty, remedy, right) in [
        (&*best("ORDER BY points"), &*best(""), "9"),
        (
            "SELECT count(DISTINCT page) FILTER (WHERE is_new) FROM clicks",
            "SELECT count(DISTINCT iif(is_new, page, NULL)) FROM clicks",
            "3",
        ),
        ("VALUES(-1 * 0.0)", "VALUES(CAST(-1 * 0.0 AS INTEGER))", "0"),
    ] {
        let mut store = |rows: &str| {
            member.execute("DELETE FROM totals").unwrap();
            member
                .execute(&format!("INSERT INTO totals {rows}"))
                .unwrap();
            member.query("SELECT n FROM totals").unwrap()
        };
        assert_ne!(store(faulty), right, "{faulty}");
        assert_eq!(store(remedy), right, "{remedy}");
    }
}
