//! Django's built-in migrations, as an example of the SQL that frameworks generate.

use std::{path::Path, process};

use rusqlite::Connection;

use crate::member::{Member, rows};

/// The exit status of the script without Django.
const MISSING: i32 = 77;
const ROWS: [&str; 6] = [
    "INSERT INTO django_content_type(id, app_label, model) VALUES(1, 'auth', 'user')",
    "INSERT INTO auth_user_user_permissions VALUES(1, 1, 1)",
    "INSERT INTO auth_permission(id, name, content_type_id, codename) VALUES(1, 'add', 1, 'add')",
    "INSERT INTO auth_user VALUES(1, '', '2020-01-01', 0, 'ada', '', '', '', 0, 1, '2020-01-01')",
    "INSERT INTO auth_user_groups VALUES(1, 1, 1)",
    "INSERT INTO auth_group VALUES(1, 'staff')",
];

fn migrations() -> Option<Vec<String>> {
    // `.ci/install` puts Django there.
    let installed = concat!(env!("CARGO_TARGET_TMPDIR"), "/../tools/python/bin/python");
    let is_installed = Path::new(installed).exists();
    let python = if is_installed { installed } else { "python3" };
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sqlmigrate.py");
    let output = process::Command::new(python).arg(script).output().ok()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    (output.status.code() != Some(MISSING))
        .then(|| serde_json::from_slice(&output.stdout).expect(&errors))
}

/// Returns the schema and all rows.
fn contents(db: &Connection) -> rusqlite::Result<Vec<String>> {
    let objects = "FROM sqlite_schema WHERE name NOT GLOB 'raft_*'";
    let tables = rows(
        db,
        &format!("SELECT name {objects} AND type = 'table' ORDER BY name"),
    )?;
    let queries = tables
        .split(' ')
        .map(|table| format!("SELECT * FROM {table}"));
    let schema = format!("SELECT name, sql {objects} ORDER BY name");
    queries.chain([schema]).map(|sql| rows(db, &sql)).collect()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_migrations_of_django_give_the_same_database_as_plain_sqlite_in_ci() {
    let Some(migrations) = migrations() else {
        return testkit::skip::skip("`pip install django`");
    };
    assert!(migrations.len() >= 15, "{migrations:?}");
    let mut batched = Member::new("");
    let mut restarted = Member::new("");
    // Django runs its migrations without foreign keys.
    let plain = Connection::open_in_memory().unwrap();
    plain.execute_batch("PRAGMA foreign_keys = OFF").unwrap();
    for mut script in migrations {
        // The later migrations rebuild the tables to which these rows refer.
        if script.contains(r#"CREATE TABLE "auth_user" "#) {
            script += &ROWS.join(";");
        }
        batched.migrate(&script).expect(&script);
        restarted.migrate(&script).unwrap();
        restarted.commit();
        restarted = restarted.restart();
        plain.execute_batch(&script).unwrap();
    }
    assert_eq!(batched.fingerprint(), restarted.fingerprint());
    assert_eq!(
        batched.db.read(contents).unwrap(),
        contents(&plain).unwrap()
    );
    assert_eq!(
        batched.query("SELECT * FROM auth_user_groups").unwrap(),
        "1|1|1"
    );
}
