//! Sends the same random SQL to members whose batches, rollbacks, restarts and imports differ, and
//! to a plain SQLite.
//!
//! `SQLITE_TEST_SEEDS` sets the number of seeds.

use std::sync::{Arc, Mutex};
use std::{collections::BTreeMap, env, path::Path};

use chacha20::ChaCha20Rng;
use raft_driver_mio::Database;
use raft_rusqlite::{At, Command, Connection, Error, Procedure};
use rand_core::{Rng, SeedableRng};
use rusqlite::functions::FunctionFlags;

use crate::member::{App, Member, at, rows, series, statements};

const COMMANDS: usize = 400;
const SCHEMA: &str = "
    CREATE TABLE notes(id INTEGER PRIMARY KEY AUTOINCREMENT, k UNIQUE, body COLLATE backwards, at DEFAULT CURRENT_TIMESTAMP,
        doc DEFAULT '{}', n AS (doc ->> 'n'));
    CREATE INDEX by_body ON notes(body); CREATE INDEX by_twice ON notes(twice(k)) WHERE k > 5;
    CREATE TABLE later(k REFERENCES notes(k) DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE tags(name TEXT COLLATE NOCASE PRIMARY KEY, uses INT) WITHOUT ROWID, STRICT;
    CREATE TABLE links(tag REFERENCES tags ON DELETE CASCADE, token DEFAULT (hex(randomblob(4))));
    CREATE TABLE audit(id INTEGER PRIMARY KEY, what); CREATE INDEX by_what ON audit(what);
    CREATE VIRTUAL TABLE search USING fts5(body, content = notes, content_rowid = id);
    CREATE VIRTUAL TABLE texts USING fts5(a, b, tokenize = porter, prefix = 2);
    CREATE VIRTUAL TABLE words USING fts5vocab(texts, row);
    CREATE VIRTUAL TABLE places USING rtree(id, x0, x1, +name);
    CREATE VIEW recent AS SELECT * FROM notes ORDER BY id DESC LIMIT 3;
    CREATE TRIGGER added AFTER INSERT ON notes BEGIN INSERT INTO search(rowid, body) VALUES(new.id, new.body); END;
    CREATE TRIGGER deleted AFTER DELETE ON notes BEGIN INSERT INTO search(search, rowid, body) VALUES('delete', old.id, old.body); END;
    CREATE TRIGGER veto AFTER INSERT ON audit WHEN new.what = 13 BEGIN SELECT RAISE(ROLLBACK, 'unlucky'); END;";

/// `$a` is a digit, `$k` a key, and `$b` a larger number.
const STATEMENTS: &[&str] = &[
    "INSERT INTO notes(k, body) VALUES($k, 'w$a w$b ' || hex(randomblob(3))) RETURNING *",
    "INSERT INTO notes(k, body) VALUES($b, 'w$a'), ($k + 500, 'w$k')",
    "INSERT OR IGNORE INTO notes(k, body) VALUES($k, 'w$a')",
    "INSERT OR ROLLBACK INTO notes(k, body) VALUES($k, 'w$a')",
    "INSERT OR FAIL INTO notes(k, body) VALUES($b, 'w$a'), ($k, 'w$a')",
    "DELETE FROM notes WHERE k = $k RETURNING id",
    // This leaves the search index stale, which is a common mistake.
    "UPDATE notes SET body = 'w$a w1 w2 w3 w4' WHERE k = $k AND $a = 0",
    "UPDATE notes SET doc = json_set(doc, '$.n', $b * 1.19, '$.on', date('now', '+$k days')) WHERE k % 9 = $a RETURNING n",
    "INSERT INTO later VALUES($k)",
    "DELETE FROM later WHERE k % 9 = $a",
    "INSERT INTO tags VALUES('t$a', 1), ('T$k', 1) ON CONFLICT DO UPDATE SET uses = uses + 1 RETURNING *",
    "INSERT INTO links(tag) SELECT name FROM tags ORDER BY random() LIMIT 2 RETURNING *",
    "DELETE FROM tags WHERE name = 'T$a'",
    "INSERT INTO audit(what) VALUES($k)",
    "INSERT INTO audit(what) VALUES(last_insert_rowid() * 1000 + changes())",
    "INSERT INTO audit(what) VALUES(random()), (unixepoch('now')), (strftime('%j %H:%M:%f', 'now'))",
    "INSERT INTO audit(what) SELECT rank FROM search('w$a') ORDER BY rank LIMIT 2",
    "INSERT INTO audit(what) SELECT j.value FROM recent, json_each(doc) j",
    "INSERT INTO audit(what) SELECT sum(length(block)) FROM texts_data",
    "DELETE FROM audit WHERE id % 9 = $a",
    "INSERT INTO texts VALUES('w$a running', 'w$a w$b')",
    "INSERT INTO texts SELECT body, 'w$a' FROM recent",
    "UPDATE texts SET a = 'w$k' WHERE rowid = $k",
    "DELETE FROM texts WHERE texts MATCH 'w$a' AND rowid % 3 = 0",
    "INSERT INTO texts(texts, rank) VALUES('rank', 'bm25($a, $k)')",
    "INSERT INTO texts(texts, rank) VALUES('secure-delete', $a % 2), ('automerge', $a)",
    "INSERT INTO texts(texts) SELECT 'optimize' WHERE $a = 0",
    "SELECT rank, highlight(texts, 0, '[', ']') FROM texts('w$a*') ORDER BY rank LIMIT 3",
    "REPLACE INTO bare(rowid, a) VALUES($k, iif($a % 2, 'w$a', ''))",
    "INSERT INTO texts(texts) SELECT 'rebuild' WHERE $a < 3",
    "SELECT * FROM words LIMIT 3",
    "INSERT INTO places SELECT NULL, $b + id % 50, $b + 50 + $a, what FROM audit LIMIT 12",
    "DELETE FROM places WHERE x0 BETWEEN $b AND $b + 9",
    "DELETE FROM places WHERE id IN (SELECT id FROM places WHERE x0 > $b LIMIT 1)",
    "SELECT id FROM places WHERE x1 > $b LIMIT 3",
    "SELECT notes.id FROM notes JOIN audit ON what = k WHERE k > $a AND body > 'w$a' LIMIT 3",
    "SELECT * FROM audit WHERE what > $k LIMIT 2",
    "INSERT INTO extra$a VALUES($k, $b) RETURNING *",
];
const REFUSED: &[&str] = &[
    "COMMIT",
    "DROP TABLE audit",
    "INSERT INTO audit(what) VALUES(total_changes())",
    "INSERT INTO audit(what) SELECT count(*) FROM raft_progress",
    "INSERT INTO audit(id) VALUES(9223372036854775807), (NULL)",
];
const MIGRATIONS: &[&str] = &[
    "ANALYZE",
    "REINDEX",
    "CREATE VIRTUAL TABLE bare USING fts5(a, content = '', contentless_delete = 1)",
    "CREATE TABLE extra$a(a UNIQUE, b DEFAULT (random()))",
    "CREATE VIRTUAL TABLE extra$a USING fts5(a, b)",
    "DROP TABLE IF EXISTS extra$a",
    "ALTER TABLE texts RENAME TO other; INSERT INTO other VALUES('w$a', ''); ALTER TABLE other RENAME TO texts",
    "DROP TABLE places; CREATE VIRTUAL TABLE places USING rtree(id, x0, x1, +name)",
    "ALTER TABLE audit ADD c$k DEFAULT $a CHECK(c$k < 8)",
    "CREATE INDEX i$k ON audit(what, id DESC)",
    "CREATE TRIGGER t$a BEFORE INSERT ON links BEGIN INSERT INTO audit(what) VALUES(last_insert_rowid() || '.$a'); END",
    "INSERT INTO search(search) VALUES('rebuild')",
    "DROP TABLE search; CREATE TABLE x(a); wrong",
];

pub(crate) struct Dice(ChaCha20Rng);

impl Dice {
    pub(crate) fn new(seed: u64) -> Dice {
        Dice(ChaCha20Rng::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    fn sql(&mut self, templates: &[&str]) -> String {
        let template = templates[self.below(templates.len() as u64) as usize].to_owned();
        [("$a", 9), ("$k", 40), ("$b", 500)]
            .iter()
            .fold(template, |sql, (name, bound)| {
                sql.replace(name, &self.below(*bound).to_string())
            })
    }

    fn write(&mut self) -> Write {
        let mut all = Vec::from_iter((0..=self.below(3)).map(|_| self.sql(STATEMENTS)));
        match self.below(100) {
            0..4 => all.push(self.sql(REFUSED)),
            // This needs one pass, two passes, or more steps than it may take.
            4 => all.push(format!(
                "{} INSERT INTO audit(what) SELECT count(*) FROM s",
                series(self.below(36_000))
            )),
            5 | 6 => all.insert(1, self.sql(&["ANALYZE", "ANALYZE audit"])),
            _ => {}
        }
        match self.below(16) {
            0 => Write::Migrate(format!("{}; {}", all[0], self.sql(MIGRATIONS))),
            1 | 2 => Write::Careless(all),
            3..6 => Write::Call(all),
            _ => Write::Statements(all),
        }
    }
}

#[derive(Debug)]
enum Write {
    Statements(Vec<String>),
    Call(Vec<String>),
    Careless(Vec<String>),
    Migrate(String),
}

struct Ending {
    results: Vec<Result<String, Error>>,
    tables: BTreeMap<String, String>,
    fingerprint: u64,
}

/// Member 0 commits each command, and never restarts.
fn run_member(writes: &[Write], seed: u64, id: u64) -> Ending {
    let mut dice = Dice::new(!seed ^ id << 32);
    let mut member = Member::new(SCHEMA);
    let mut results = Vec::new();
    while results.len() < writes.len() {
        let first = results.len();
        for (index, write) in (2..)
            .zip(writes)
            .skip(first)
            .take(1 + dice.below(1 + id * id * 6) as usize)
        {
            let command = match write {
                Write::Statements(all) => statements(all),
                Write::Call(all) => Command::call(App::Run(all.clone())),
                Write::Careless(all) => Command::call(App::Careless(all.clone())),
                Write::Migrate(script) => Command::migration(index as u32, script),
            };
            results.push(member.apply_at(command, &at(index)));
        }
        if id > 0 && dice.below(5) == 0 {
            member.db.rollback().unwrap();
            results.truncate(first);
            continue;
        }
        let record = vec![0; dice.below(9000) as usize];
        member
            .db
            .commit(&BTreeMap::from([(dice.below(9), Some(record))]))
            .unwrap();
        match dice.below(10) {
            0 | 1 if id > 0 => member = member.restart(),
            2 if id > 0 => member.import_own_export(),
            _ => {}
        }
    }
    Ending {
        results,
        tables: member.db.read(tables).unwrap(),
        fingerprint: member.fingerprint(),
    }
}

fn tables(db: &Connection) -> rusqlite::Result<BTreeMap<String, String>> {
    let names = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'raft%' AND name NOT LIKE 'sqlite_stat%'";
    let table = |name: &str| {
        Ok((
            name.into(),
            rows(db, &format!("SELECT * FROM {name} NOT INDEXED"))?,
        ))
    };
    rows(db, names)?.split(' ').map(table).collect()
}

/// A new connection has its counters at zero. This one gets the time and the random numbers of a
/// command.
fn open_plain(file: &Path, at: &At, now: String) -> rusqlite::Result<Connection> {
    let db = Connection::open(file)?;
    App::connect(&db)?;
    let mut key = [0; 32];
    key[..8].copy_from_slice(&at.seed.to_le_bytes());
    let generator = Arc::new(Mutex::new(ChaCha20Rng::from_seed(key)));
    let random = move || generator.lock().unwrap().next_u64();
    let byte = random.clone();
    let flags = FunctionFlags::SQLITE_UTF8;
    db.create_scalar_function("random", 0, flags, move |_| Ok(random() as i64))?;
    db.create_scalar_function("randomblob", 1, flags, move |context| {
        Ok(Vec::from_iter(
            (0..context.get::<i64>(0)?).map(|_| byte() as u8),
        ))
    })?;
    db.create_scalar_function("current_timestamp", 0, flags, move |_| Ok(now.clone()))?;
    // FTS5 reads its options. The table is missing only before the first migration.
    let _ = rows(&db, "SELECT 1 FROM texts('none')");
    db.execute_batch("PRAGMA synchronous = OFF; BEGIN")
        .map(|()| db)
}

fn run_plain(file: &Path, write: &Write, at: &At) -> Result<String, Error> {
    let now = format!(
        "2030-01-01 00:{:02}:{:02}",
        at.time.as_secs() / 60,
        at.time.as_secs() % 60
    );
    let db = open_plain(file, at, now.clone())?;
    let dated = |sql: &String| sql.replace("'now'", &format!("'{now}'"));
    let outcome = |sql: String| {
        rows(&db, &sql).map(|rows| {
            format!(
                "{}:{rows}",
                if sql.starts_with("SELECT") || sql.starts_with("ANALYZE") {
                    0
                } else {
                    db.changes()
                }
            )
        })
    };
    let result = match write {
        Write::Statements(all) => all
            .iter()
            .map(dated)
            .map(outcome)
            .collect::<Result<Vec<_>, _>>()?
            .join(";"),
        Write::Call(all) => App::Run(all.iter().map(dated).collect()).run(&db, at)?,
        Write::Careless(all) => App::Careless(all.iter().map(dated).collect()).run(&db, at)?,
        Write::Migrate(script) => db.execute_batch(&dated(script)).map(|()| String::new())?,
    };
    db.execute_batch("COMMIT")?;
    Ok(result)
}

fn assert_same_tables(
    ours: &BTreeMap<String, String>,
    theirs: &BTreeMap<String, String>,
    context: &str,
) {
    let differing = Vec::from_iter(
        ours.keys()
            .chain(theirs.keys())
            .filter(|key| ours.get(*key) != theirs.get(*key)),
    );
    assert!(differing.is_empty(), "{context}: {differing:?}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn members_agree_with_each_other_and_with_a_plain_sqlite_in_ci() {
    for seed in 0..env::var("SQLITE_TEST_SEEDS").map_or(3, |count| count.parse().unwrap()) {
        let mut dice = Dice::new(seed);
        let writes = Vec::from_iter((0..COMMANDS).map(|_| dice.write()));
        let first = run_member(&writes, seed, 0);
        for id in 1..3 {
            let other = run_member(&writes, seed, id);
            for ((ours, theirs), write) in first.results.iter().zip(&other.results).zip(&writes) {
                assert_eq!(
                    format!("{ours:?}"),
                    format!("{theirs:?}"),
                    "seed {seed}, member {id}: {write:?}"
                );
            }
            assert_same_tables(
                &first.tables,
                &other.tables,
                &format!("seed {seed}, member {id}"),
            );
            assert_eq!(
                first.fingerprint, other.fingerprint,
                "seed {seed}, member {id}"
            );
        }
        let succeeded = first.results.iter().flatten().count();
        assert!(
            (COMMANDS / 2..COMMANDS * 19 / 20).contains(&succeeded),
            "seed {seed}: {succeeded} commands succeed"
        );

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("plain");
        run_plain(&file, &Write::Migrate(SCHEMA.into()), &at(1)).unwrap();
        for ((index, write), ours) in (2..).zip(&writes).zip(&first.results) {
            if !matches!(ours, Err(Error::Refused(_))) {
                let plain = run_plain(&file, write, &at(index));
                assert_eq!(
                    ours.as_ref().map_err(Error::code),
                    plain.as_ref().map_err(Error::code),
                    "seed {seed}: {write:?}: {ours:?}, {plain:?}"
                );
            }
        }
        let plain = tables(&open_plain(&file, &at(0), String::new()).unwrap()).unwrap();
        assert_same_tables(&first.tables, &plain, &format!("seed {seed}, plain"));
    }
}
