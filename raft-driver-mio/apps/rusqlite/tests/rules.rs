//! What SQL can and cannot do. No statement may stop a member, or depend on its connection.

use raft_driver_mio::Database;
use raft_rusqlite::{At, Command, Error, Sqlite, Statement, named_params};
use rusqlite::ffi;

use crate::member::{App, Member, assert_refused, at, owned, series, statements};

const SCHEMA: &str = "CREATE TABLE t(k INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE); CREATE TABLE log(v);
    CREATE TABLE child(k REFERENCES t ON DELETE CASCADE); CREATE VIEW same AS SELECT 1 a, 1 a, 1 a, 1 a, 1 a, 1 a;
    CREATE VIRTUAL TABLE f USING fts5(a, b); CREATE VIRTUAL TABLE r USING rtree(id, x, y);
    INSERT INTO t VALUES(1, 1); INSERT INTO child VALUES(1); INSERT INTO f VALUES('a', 'b'), ('b', 'c'), ('c', 'c'); ANALYZE";

/// Each statement, and a part of its refusal.
const REFUSED_EVERYWHERE: &[(&str, &str)] = &[
    ("ROLLBACK", "one transaction"),
    ("RELEASE saved", "one transaction"),
    ("ATTACH ':memory:' AS other", "ATTACH"),
    ("ATTACH '' || ':memory:' AS other", "ATTACH"),
    ("CREATE TEMP TABLE x(a)", "TEMP"),
    ("CREATE VIEW temp.x AS SELECT 1", "TEMP"),
    ("PRAGMA writable_schema = ON", "PRAGMA writable_schema"),
    ("PRAGMA hard_heap_limit = 1", "PRAGMA hard_heap_limit"),
    (
        "PRAGMA recursive_triggers = ON",
        "PRAGMA recursive_triggers",
    ),
];
const REFUSED_IN_WRITES: &[(&str, &str)] = &[
    ("DELETE FROM raft_progress", "raft_progress is reserved"),
    (
        "SELECT key FROM (SELECT 1 AS key) NATURAL JOIN [RAFT_progress]",
        "reserved",
    ),
    ("DELETE FROM raft_migrations", "reserved"),
    ("UPDATE raft_versions SET revision = 9", "reserved"),
    ("SELECT count(*) FROM dbstat", "reserved"),
    ("SELECT * FROM pragma_database_list", "PRAGMA database_list"),
    ("PRAGMA temp.user_version = 5", "TEMP"),
    ("SELECT fts5_locale('en', 'x')", "fts5_locale"),
    ("PRAGMA page_count", "PRAGMA page_count"),
    ("PRAGMA quick_check", "PRAGMA quick_check"),
    ("SELECT name FROM pragma_table_info('same')", "on a view"),
    (
        "SELECT total_changes()",
        "total_changes() is not deterministic",
    ),
    ("SELECT sqlite_version()", "not deterministic"),
    ("SELECT fts3_tokenizer('simple')", "not deterministic"),
    ("SELECT load_extension('nothing')", "not deterministic"),
    ("SELECT datetime('now', 'localtime')", "time zone"),
    (
        "INSERT INTO log(rowid) VALUES(9223372036854775807), (NULL)",
        "rowid",
    ),
    ("INSERT INTO f(rowid) VALUES(9223372036854775807)", "rowid"),
    ("INSERT INTO r VALUES(9223372036854775807, 0, 0)", "rowid"),
    (
        "INSERT INTO sqlite_sequence(rowid) VALUES(9223372036854775807)",
        "rowid",
    ),
    (
        "WITH s(i) AS (SELECT 1 UNION ALL SELECT i FROM s) INSERT INTO log SELECT i FROM s",
        "steps",
    ),
];

/// After each failure, the batch around it is as if it had never run.
fn assert_all_refused(cases: &[(&str, &str)], command: fn(&str) -> Command<App>) {
    let mut member = Member::new(SCHEMA);
    let mut untouched = Member::new(SCHEMA);
    for (sql, reason) in cases {
        println!("{sql:.200}");
        for _ in 0..2 {
            untouched.execute("INSERT INTO log VALUES(0)").unwrap();
            member.execute("INSERT INTO log VALUES(0)").unwrap();
            assert_refused(member.apply(command(sql)), reason);
        }
        assert_eq!(member.fingerprint(), untouched.fingerprint());
    }
}

fn careless(sql: &str) -> Command<App> {
    Command::call(App::Careless(owned(&[
        "DELETE FROM child",
        sql,
        "INSERT INTO log VALUES(1)",
    ])))
}

#[test]
fn no_write_reaches_the_connection_or_the_host() {
    let cases = [REFUSED_EVERYWHERE, REFUSED_IN_WRITES].concat();
    assert_all_refused(&cases, |sql| statements(&["DELETE FROM child", sql]));
    assert_all_refused(&cases, |sql| {
        Command::migration(2, &format!("DROP TABLE child; {sql}"))
    });
    assert_all_refused(&cases, careless);
    assert_eq!(
        Member::new(SCHEMA).execute("PRAGMA data_version").unwrap(),
        "0:"
    );
}

#[test]
fn only_a_migration_changes_the_schema() {
    let changes = [
        "CREATE TABLE x(a)",
        "CREATE INDEX i ON t(v)",
        "ALTER TABLE t ADD w",
        "DROP TABLE log",
        "REINDEX",
        "DELETE FROM sqlite_stat1",
        "PRAGMA user_version = 1",
    ];
    let cases = changes.map(|sql| (sql, "`migrate`"));
    assert_all_refused(&cases, |sql| statements(&[sql]));
    assert_all_refused(&cases, careless);
    let mut member = Member::new(SCHEMA);
    changes
        .iter()
        .for_each(|sql| _ = member.migrate(sql).unwrap());
}

#[test]
fn statements_have_limits() {
    let long = format!("SELECT '{}'", "x".repeat(70_000));
    let cases = [
        (&*long, "64 KiB"),
        ("SELECT zeroblob(600000) FROM (VALUES(1), (2))", "1 MiB"),
        ("SELECT length(randomblob(7e7))", "too big"),
        ("SELECT 1; SELECT 2", "`transaction`"),
        ("DELETE FROM t\0 WHERE 0", "zero byte"),
        ("SELECT * FROM same", "same name"),
        ("EXPLAIN SELECT * FROM f", "EXPLAIN"),
        ("VACUUM", "`backup`"),
        ("COMMIT", "one transaction"),
        (
            "INSERT OR IGNORE INTO t VALUES(9223372036854775807, 1), (NULL, 2)",
            "AUTOINCREMENT",
        ),
    ];
    assert_all_refused(&cases, |sql| statements(&[sql]));
    assert_all_refused(&[("; /**/ EXPLAIN SELECT 1", "EXPLAIN")], careless);
    let mut member = Member::new(SCHEMA);
    assert_eq!(
        member
            .execute("INSERT INTO log VALUES(zeroblob(7e7))")
            .unwrap_err()
            .code(),
        Some(ffi::SQLITE_TOOBIG)
    );
    assert!(
        member
            .execute("DELETE FROM f_data")
            .unwrap_err()
            .to_string()
            .contains("may not be modified")
    );
    assert_eq!(member.execute("-- nothing").unwrap(), "0:");
}

#[test]
fn a_migration_cannot_leave_an_unsafe_schema() {
    let long = "SELECT 1;".repeat(30_000);
    let cases = [
        ("CREATE INDEX i ON t(date(v))", "substr"),
        ("CREATE TABLE x(a, b AS (unixepoch(a)))", "substr"),
        ("ALTER TABLE t ADD day AS (date(v))", "substr"),
        ("CREATE VIRTUAL TABLE x USING fts4(a)", "fts4"),
        (
            "CREATE VIRTUAL TABLE x USING fts5(value, content = 'raft_progress')",
            "reserved",
        ),
        ("ALTER TABLE t ADD CHECK(random() > 0)", "rebuild"),
        ("ALTER TABLE t ALTER v SET NOT NULL", "rebuild"),
        (
            "CREATE INDEX i ON t(v) WHERE oid < 0; ALTER TABLE t ADD OID DEFAULT -1; DELETE FROM t",
            "rebuild",
        ),
        ("ALTER TABLE t RENAME v TO [true]", "rebuild"),
        ("CREATE TABLE x AS SELECT * FROM same", "same name"),
        (
            "ALTER TABLE log RENAME TO Pragma_foreign_key_check",
            "pragma_",
        ),
        (
            "CREATE TABLE x_content(a); CREATE VIRTUAL TABLE x USING fts5(a, content = x_content)",
            "the table x_content",
        ),
        ("INSERT INTO log VALUES(?)", "parameters"),
        (&long, "256 KiB"),
    ];
    assert_all_refused(&cases, |sql| Command::migration(2, sql));
    let index = Member::new(SCHEMA).migrate("CREATE INDEX u ON f_docsize(sz)");
    assert!(
        index
            .unwrap_err()
            .to_string()
            .contains("may not be indexed")
    );
    for script in [
        r#"CREATE INDEX i ON t(v) WHERE v != "x""#,
        r#"ALTER TABLE t ADD g AS ("x")"#,
        "ALTER TABLE t ADD g AS (unknown(v))",
    ] {
        let error = Member::new(SCHEMA).migrate(script).unwrap_err();
        assert!(
            error.to_string().starts_with("migration 2: no such"),
            "{error}"
        );
    }
}

#[test]
fn an_index_that_sqlite_gets_wrong_stops_no_member() {
    let mut member =
        Member::new("CREATE TABLE t(a, b); CREATE INDEX i ON t(b) WHERE json_quote(a) != a");
    let insert = "INSERT INTO t VALUES(json('[1]'), 1)";
    let delete = "DELETE FROM t WHERE b";
    member.execute(insert).unwrap();
    assert_eq!(member.execute(delete).unwrap(), "1:");
    // Undoing this repeats both.
    let error = member.apply(statements(&[insert, delete])).unwrap_err();
    assert_eq!(error.code(), Some(ffi::SQLITE_CORRUPT_INDEX));
    assert_eq!(member.query("SELECT count(*) FROM t").unwrap(), "0");
}

#[test]
fn a_default_that_sqlite_rounds_in_two_ways_stops_no_member() {
    let mut member = Member::new(
        "CREATE TABLE t(a); INSERT INTO t VALUES(1);
        ALTER TABLE t ADD b REAL DEFAULT 9007199254740993; CREATE INDEX i ON t(b)",
    );
    member.execute("UPDATE t SET a = 2").unwrap();
    assert_eq!(member.execute("DELETE FROM t WHERE a").unwrap(), "1:");
    assert_eq!(member.query("PRAGMA integrity_check").unwrap(), "ok");
}

#[test]
fn a_search_index_is_the_same_after_a_restart() {
    let schema = "CREATE VIRTUAL TABLE f USING fts5(a, content = '', contentless_delete = 1)";
    let writes = [
        "INSERT INTO f(f, rank) VALUES('rank', 'bm25(10)')",
        "INSERT INTO f(rowid, a) VALUES(1, '')",
        "INSERT INTO f(rowid, a) VALUES(2, 'x')",
        "INSERT INTO f(f) VALUES('delete-all')",
    ];
    for length in 3..=4 {
        let mut batched = Member::new("");
        let mut restarted = Member::new("");
        batched.migrate(schema).unwrap();
        restarted.migrate(schema).unwrap();
        let mut running = Member::new("");
        running.migrate(schema).unwrap();
        for sql in &writes[..length] {
            running.commit();
            restarted.commit();
            restarted = restarted.restart();
            for member in [&mut batched, &mut running, &mut restarted] {
                member.execute(sql).unwrap();
            }
        }
        assert_eq!(
            [batched.fingerprint(), running.fingerprint()],
            [restarted.fingerprint(); 2]
        );
    }
}

#[test]
fn a_table_may_be_created_with_the_names_of_the_rowid() {
    let mut member = Member::new(
        "CREATE TABLE x(rowid INTEGER PRIMARY KEY, oid, [true]); CREATE INDEX i ON x(oid) WHERE oid < 0 AND true;
        INSERT INTO x VALUES(1, -1, 1), (2, -1, 0); ALTER TABLE x ADD more; ALTER TABLE x RENAME TO y",
    );
    member = member.restart();
    assert_eq!(
        member.execute("DELETE FROM y WHERE rowid > 0").unwrap(),
        "2:"
    );
    assert_eq!(member.query("PRAGMA integrity_check").unwrap(), "ok");
}

#[test]
fn a_query_changes_neither_the_data_nor_its_connection() {
    let mut member = Member::new(SCHEMA);
    let endless = format!("{} SELECT count(*) FROM s", series(u32::MAX.into()));
    for (sql, reason) in [
        REFUSED_EVERYWHERE,
        &[
            ("DELETE FROM t", "`execute`"),
            ("COMMIT", "transaction"),
            (&endless, "steps"),
        ],
    ]
    .concat()
    {
        assert_refused(member.query(sql), reason);
    }
    for sql in [
        "PRAGMA integrity_check(t)",
        "EXPLAIN SELECT 1",
        "SELECT date('now', 'localtime')",
        "SELECT * FROM raft_migrations",
    ] {
        member.query(sql).unwrap();
    }
    assert_eq!(member.query("SELECT count(*) FROM f('a')").unwrap(), "1");
    member.execute("INSERT INTO f VALUES('a', 'a')").unwrap();
    assert_eq!(member.query("SELECT count(*) FROM f('a')").unwrap(), "2");
}

#[test]
fn a_procedure_cannot_continue_after_its_transaction_has_ended() {
    assert_all_refused(
        &[("INSERT OR ROLLBACK INTO t VALUES(2, 1)", "ABORT")],
        careless,
    );
    let mut member = Member::new(SCHEMA);
    assert_eq!(
        member
            .apply(careless("INSERT INTO t VALUES(2, 1)"))
            .unwrap(),
        "[true, false, true]"
    );
}

#[test]
fn the_step_limit_is_the_same_whatever_is_cached() {
    let command = |length: u64| {
        let count = "WITH s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < ?) SELECT count(*) FROM s";
        Command::transaction([Statement::new(count, [length as i64]).unwrap()])
    };
    let lengths = Vec::from_iter(10_000..40_000);
    let too_long =
        lengths[lengths.partition_point(|length| Member::new("").apply(command(*length)).is_ok())];
    let mut member = Member::new("");
    for warm_up in [10, 30, 50] {
        member.apply(command(warm_up)).unwrap();
        member.apply(command(too_long - 1)).unwrap();
        assert_refused(member.apply(command(too_long)), "steps");
    }
    // Together, these runs of one cached statement take more steps than a call may.
    (0..20).for_each(|_| _ = member.apply(command(too_long / 10)).unwrap());
}

#[test]
fn an_option_of_a_search_index_is_forgotten_when_it_is_rolled_back() {
    let mut member = Member::new(SCHEMA);
    let rank = |member: &mut Member| member.execute("SELECT rank FROM f('a')").unwrap();
    let set = "INSERT INTO f(f, rank) VALUES('rank', 'bm25(9, 1)')";
    let before = rank(&mut member);
    member
        .apply(statements(&[set, "INSERT INTO t VALUES(1, 1)"]))
        .unwrap_err();
    assert_eq!(rank(&mut member), before);
    member.execute(set).unwrap();
    assert_ne!(rank(&mut member), before);
}

#[test]
fn a_script_for_the_shell_rebuilds_a_table_without_cascading() {
    let rebuild = "CREATE TABLE new(k INTEGER PRIMARY KEY, v NOT NULL); INSERT INTO new SELECT * FROM t; DROP TABLE t;
        ALTER TABLE new RENAME TO t";
    let mut member = Member::new(SCHEMA);
    for script in [
        rebuild,
        &format!(
            "\u{feff}PRAGMA journal_mode = DELETE;\r\nPRAGMA foreign_keys = OFF; BEGIN; {rebuild}; COMMIT; PRAGMA foreign_keys = ON"
        ),
        "PRAGMA foreign_keys = OFF; DELETE FROM t; INSERT INTO t VALUES(1, 2)",
        "PRAGMA defer_foreign_keys = ON; UPDATE t SET k = 2; UPDATE t SET k = 1",
    ] {
        member.migrate(script).unwrap();
        assert_eq!(member.query("SELECT * FROM child").unwrap(), "1");
    }
    let code = |result: Result<String, Error>| result.unwrap_err().code().unwrap();
    for script in [
        "DROP TABLE t",
        "PRAGMA foreign_keys = 0; DELETE FROM t",
        "PRAGMA defer_foreign_keys = 1; UPDATE t SET k = 2",
    ] {
        member.execute("INSERT INTO log VALUES(0)").unwrap();
        assert_eq!(
            code(member.migrate(script)),
            ffi::SQLITE_CONSTRAINT_FOREIGNKEY
        );
        assert_eq!(
            code(member.execute("INSERT INTO child VALUES(9)")),
            ffi::SQLITE_CONSTRAINT_FOREIGNKEY
        );
    }
}

#[test]
fn a_full_cluster_accepts_only_deletions() {
    let shrinks = Sqlite::<App>::shrinks;
    assert!(shrinks(&statements(&[
        "/* two\nlines */ -- one\n delete FROM t"
    ])));
    assert!(shrinks(&Command::migration(
        2,
        "DROP TABLE log; DELETE FROM t;"
    )));
    assert!(!shrinks(&statements(&[
        "DELETE FROM t",
        "/*\ndelete */ INSERT INTO log VALUES(1)"
    ])));
}

#[test]
fn the_fingerprint_sees_whatever_affects_a_later_result() {
    let mut member = Member::new(SCHEMA);
    let mut seen = vec![member.fingerprint()];
    for sql in [
        "INSERT INTO log VALUES(1)",
        "UPDATE log SET v = 1.0",
        "UPDATE log SET rowid = 5",
        "UPDATE sqlite_sequence SET seq = 7",
    ] {
        member.execute(sql).unwrap();
        assert!(!seen.contains(&member.fingerprint()), "{sql}");
        seen.push(member.fingerprint());
    }
}

/// Logs, progress records and other members of later releases rely on these values.
#[test]
fn revision_1_keeps_its_commands_its_results_and_its_hash() {
    const COMMAND: &str = r#"{"revision": 1, "inputs": [1709210096789, [0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]], "work": {"Sql": [
        ["INSERT INTO t VALUES(random(), datetime('now', 'subsec'), ?) RETURNING *", {"List": [{"b": [1]}]}]]}}"#;
    // The number is the start of ChaCha20's stream for a key of zeros.
    const RESULT: &str = r#"{"Ok":{"Sql":[{"changes":1,"columns":["a","b","c"],"rows":[[{"i":-8053014886254331786},{"t":"2024-02-29 12:34:56.789"},{"b":[1]}]]}]}}"#;
    let mut member = Member::new("CREATE TABLE t(a, b, c)");
    let result = member
        .db
        .apply(serde_json::from_str(COMMAND).unwrap(), &at(2))
        .unwrap();
    assert_eq!(serde_json::to_string(&result).unwrap(), RESULT);
    assert_eq!(member.fingerprint(), 14_216_255_236_377_693_208);
    let named = Statement::new("", named_params! {":a": 0.5, ":b": f64::NAN}).unwrap();
    assert_eq!(
        serde_json::to_string(&named).unwrap(),
        r#"["",{"Named":[[":a",{"r":0.5}],[":b","n"]]}]"#
    );

    let newer =
        serde_json::from_str(&COMMAND.replace(r#""revision": 1"#, r#""revision": 5"#)).unwrap();
    assert!(
        member
            .db
            .apply(newer, &at(3))
            .unwrap_err()
            .to_string()
            .contains("revision 5")
    );
}

#[test]
fn the_version_of_the_procedures_belongs_to_the_data() {
    let mut member = Member::new("");
    let version = |member: &mut Member, version| {
        member
            .apply_at(Command::call(App::Version), &At { version, ..at(2) })
            .unwrap()
    };
    assert_eq!(version(&mut member, 2), "2");
    member.db.rollback().unwrap();
    assert_eq!(version(&mut member, 1), "1");
    version(&mut member, 2);
    member.commit();
    // A cluster that starts from a backup begins at version 1.
    assert_eq!(version(&mut member, 1), "2");
    drop(member.db);
    let error = Sqlite::<()>::open(member.dir.path()).err().unwrap();
    assert!(error.to_string().contains("version 2"), "{error}");
}
