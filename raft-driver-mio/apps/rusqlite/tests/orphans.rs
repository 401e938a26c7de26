//! Rows that lacked their parent in an existing file fail no migration, but further ones do.

use std::path::{Path, PathBuf};

use raft_rusqlite::rusqlite::ffi::SQLITE_CONSTRAINT_FOREIGNKEY;
use raft_rusqlite::{Connection, Db};

use crate::cluster::{Cluster, NODES, announce, assert_equal, lead, stop, until};
use crate::member::{assert_refused, rows};

/// User 7 and the region `(nz, 9)` are missing, and so is the table `gone`.
const FILE: &str = "CREATE TABLE users(id INTEGER PRIMARY KEY);
    CREATE TABLE logins(user REFERENCES Users ON DELETE CASCADE);
    CREATE TABLE orders(user REFERENCES users(ID) DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE regions(country TEXT COLLATE NOCASE, code INT, PRIMARY KEY(code, country));
    CREATE TABLE shops(name PRIMARY KEY, a, b, FOREIGN KEY(b, a) REFERENCES regions) WITHOUT ROWID;
    CREATE TABLE leftovers(k REFERENCES gone);
    INSERT INTO users VALUES(1); INSERT INTO logins VALUES(1), ('7'), (NULL), (7);
    INSERT INTO regions VALUES('nz', 1); INSERT INTO shops VALUES('a', 'NZ', '1'), ('b', 'nz', 9);
    INSERT INTO leftovers VALUES(3)";
const REBUILD: &str = "CREATE TABLE new(id INTEGER PRIMARY KEY, name);
    INSERT INTO new(id) SELECT id FROM users; DROP TABLE users; ALTER TABLE new RENAME TO users;";
const OFF: &str = "PRAGMA foreign_keys = OFF;";

fn file(cluster: &Cluster) -> PathBuf {
    let path = cluster.path("app.db");
    let db = Connection::open(&path).unwrap();
    db.execute_batch(&[OFF, FILE].concat()).unwrap();
    path
}

fn query(db: &Db, sql: &str) -> String {
    db.read(|db| rows(db, sql)).unwrap()
}

fn revision(db: &Db) -> String {
    query(db, "SELECT revision FROM raft_versions")
}

fn alone(cluster: &Cluster, file: &Path) -> Db {
    Db::open_from(cluster.alone("db"), file).unwrap()
}

#[test]
fn a_script_may_keep_move_and_remove_old_orphans() {
    let cluster = Cluster::new();
    let db = alone(&cluster, &file(&cluster));
    let scripts = [
        REBUILD,
        // The copy has other rowids, and another type.
        "CREATE TABLE new(user INTEGER REFERENCES users ON DELETE CASCADE, at);
            INSERT INTO new(user) SELECT user FROM logins ORDER BY user DESC;
            DROP TABLE logins; ALTER TABLE new RENAME TO logins",
        "UPDATE shops SET a = a, b = b",
        &format!("{OFF} ALTER TABLE logins RENAME TO visits; CREATE TABLE logins(user)"),
        &format!("{REBUILD} ALTER TABLE users RENAME TO people"),
        // The deletion must still cascade.
        "UPDATE visits SET user = user; DELETE FROM people",
        &format!("{OFF} DELETE FROM visits WHERE rowid = 1"),
    ];
    db.migrate(&scripts).unwrap();
    assert_eq!(query(&db, "SELECT user FROM visits"), "7 NULL");
    for table in ["visits(user)", "orders"] {
        let result = db.execute(&format!("INSERT INTO {table} VALUES(7)"), ());
        assert_eq!(
            result.unwrap_err().code(),
            Some(SQLITE_CONSTRAINT_FOREIGNKEY)
        );
    }
    db.execute("INSERT INTO people(id) VALUES(7)", ()).unwrap();
}

#[test]
fn a_script_may_add_no_orphan_even_if_it_removes_another() {
    let cluster = Cluster::new();
    let db = alone(&cluster, &file(&cluster));
    for script in [
        "INSERT INTO logins VALUES(7)",
        "UPDATE logins SET user = 8 WHERE user = 7",
        "DELETE FROM logins WHERE user = 7; INSERT INTO orders VALUES(7)",
        "CREATE TABLE copy(user REFERENCES users); INSERT INTO copy SELECT * FROM logins",
        "UPDATE shops SET b = 8 WHERE b = 9",
        "DELETE FROM regions",
        "CREATE TABLE new(id INTEGER PRIMARY KEY); DROP TABLE users; ALTER TABLE new RENAME TO users",
    ] {
        for script in [script, &[OFF, script].concat()] {
            let error = db.migrate(&[script]).expect_err(script);
            assert_eq!(error.code(), Some(SQLITE_CONSTRAINT_FOREIGNKEY), "{error}");
            assert!(error.to_string().contains("further rows"), "{error}");
        }
    }
    let error = db.migrate(&[&format!("{OFF} UPDATE leftovers SET k = 4")]);
    assert!(error.unwrap_err().to_string().contains("leftovers"));
    assert_eq!(revision(&db), "1");
}

#[test]
fn only_a_script_that_keeps_old_orphans_waits_for_all_members_and_ends_the_way_back() {
    let cluster = Cluster::new();
    let file = file(&cluster);
    let open = |id| Db::open_from(cluster.settings(id), &file).unwrap();
    let [first, second, third] = NODES.map(open);
    until(|| first.engines().is_ok_and(|all| all.len() == 3));
    announce(&first, 3, 3);
    let scripts = ["CREATE TABLE plain(v)", REBUILD];
    assert_refused(
        first.migrate(&scripts),
        "node 3 has not announced revision 4",
    );
    assert_eq!(query(&first, "SELECT number FROM raft_migrations"), "1");
    assert_eq!(revision(&first), "1");

    lead(&[&first, &second, &third], &second);
    stop(third);
    let third = open(3);
    until(|| first.migrate(&scripts).is_ok());
    third.migrate(&scripts).unwrap();
    assert_eq!(revision(&third), "4");
    assert_equal(&first);
}

#[test]
fn a_script_that_removes_all_orphans_leaves_the_way_back() {
    let cluster = Cluster::new();
    let db = alone(&cluster, &file(&cluster));
    let cleanup = "DROP TABLE leftovers; DELETE FROM shops; DELETE FROM logins WHERE user != 1;";
    let scripts = [&[cleanup, REBUILD].concat(), REBUILD];
    db.migrate(&scripts).unwrap();
    assert_eq!(revision(&db), "1");
    // Without old orphans, a violation gets no second attempt.
    let error = db.migrate(&[scripts[0], REBUILD, "INSERT INTO logins VALUES(7)"]);
    assert_eq!(
        error.unwrap_err().to_string(),
        "migration 3: FOREIGN KEY constraint failed"
    );
}
