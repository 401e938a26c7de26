//! Django's built-in migrations, as an example of the SQL that frameworks generate.

use std::io::{Write, stderr};
use std::{path::Path, process};

use raft_driver_mio::raft_replica::Database;
use rusqlite::Connection;
use serde_json::{Value, json};

use crate::sql::Db;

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
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../rusqlite/tests/sqlmigrate.py"
    );
    let output = process::Command::new(python).arg(script).output().ok()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    (output.status.code() != Some(MISSING))
        .then(|| serde_json::from_slice(&output.stdout).expect(&errors))
}

/// Returns the schema and all rows, as `query` shows them.
fn contents(query: impl Fn(&str) -> Vec<String>) -> Vec<String> {
    let objects = "FROM sqlite_schema WHERE name != 'raft_progress'";
    let mut contents = query(&format!("SELECT name || ifnull(sql, '') {objects}"));
    let selects = format!(
        "SELECT (SELECT 'SELECT json_array(' || group_concat('[' || name || ']')
        FROM pragma_table_info(t.name)) || ') FROM ' || name
        FROM (SELECT name {objects} AND type = 'table') t"
    );
    contents.extend(query(&selects).iter().flat_map(|it| query(it)));
    contents
}

#[test]
fn the_migrations_of_django_give_the_same_database_as_plain_sqlite() {
    let Some(migrations) = migrations() else {
        // Unlike `eprintln`, this is shown for a test that passes.
        let notice = "SKIPPED: the test of Django's migrations needs `pip install django`";
        return writeln!(stderr(), "{notice}").unwrap();
    };
    assert!(migrations.len() >= 15, "{migrations:?}");
    let (mut batched, mut restarted) = (Db::empty(), Db::empty());
    // Django runs its migrations without foreign keys.
    let plain = Connection::open_in_memory().unwrap();
    plain.execute_batch("PRAGMA foreign_keys = OFF").unwrap();
    for migration in &migrations {
        let lines = migration.lines();
        let mut request: Vec<_> = lines
            .filter(|it| !["BEGIN;", "COMMIT;"].contains(it))
            .collect();
        // The later migrations rebuild the tables to which these rows refer.
        if migration.contains(r#"CREATE TABLE "auth_user" "#) {
            request.extend(ROWS);
        }
        assert_eq!(batched.apply(&request).err(), None, "{migration}");
        restarted.apply(&request).unwrap();
        restarted.commit();
        restarted = restarted.restart();
        request
            .iter()
            .for_each(|it| plain.execute_batch(it).unwrap());
    }
    batched.commit();
    let expected = contents(|sql| {
        let mut statement = plain.prepare(sql).unwrap();
        let rows = statement.query_map([], |row| row.get(0)).unwrap();
        rows.map(Result::unwrap).collect()
    });
    let text = |row: &Value| row[0].as_str().unwrap().to_owned();
    let query = |sql: &str| {
        Vec::from_iter(
            batched
                .query(sql)
                .unwrap()
                .as_array()
                .unwrap()
                .iter()
                .map(text),
        )
    };
    assert_eq!(contents(query), expected);
    assert_eq!(
        batched.0.fingerprint().unwrap(),
        restarted.0.fingerprint().unwrap()
    );
    assert_eq!(
        batched.query("SELECT * FROM auth_user_groups"),
        Ok(json!([[1, 1, 1]]))
    );
}
