//! Runs the code of the manual's chapter and of the READMEs.

use std::assert_matches;
use std::{sync::mpsc, thread, time::Duration};

use raft_driver_sim::{Check, Random};
use raft_rusqlite::{
    At, Command, Connection, Db, Error, OptionalExtension, Procedure, Settings, Sqlite, Start,
    Statement,
};
use tempfile::TempDir;

use crate::cluster::{Cluster, NODES, PATIENCE, stop};

const MIGRATIONS: &[&str] = &[
    "CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER NOT NULL);
     CREATE TABLE orders(id INTEGER PRIMARY KEY AUTOINCREMENT, item REFERENCES stock, at DEFAULT CURRENT_TIMESTAMP)",
    "CREATE INDEX orders_by_item ON orders(item)",
];

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
enum Shop {
    Order { item: String },
}

impl Procedure for Shop {
    type Output = i64;

    fn run(&self, db: &Connection, _: &At) -> Result<i64, Error> {
        let Shop::Order { item } = self;
        let n: i64 = db.query_row("SELECT n FROM stock WHERE item = ?", [item], |row| {
            row.get(0)
        })?;
        if n == 0 {
            return Err(Error::Rejected("sold out".into()));
        }
        db.execute("UPDATE stock SET n = ? WHERE item = ?", (n - 1, item))?;
        db.execute("INSERT INTO orders(item) VALUES(?)", [item])?;
        Ok(db.last_insert_rowid())
    }
}

#[test]
fn the_calls_work() -> Result<(), Error> {
    let cluster = Cluster::new();
    let db = Db::<Shop>::temporary_with_procedures()?;
    db.migrate(MIGRATIONS)?;

    db.execute("INSERT INTO stock VALUES(?, ?)", ("tea", 2))?;

    let outcomes = db.transaction([
        Statement::new("UPDATE stock SET n = n - 1 WHERE item = ?", ["tea"])?,
        Statement::new("INSERT INTO orders(item) VALUES(?) RETURNING id", ["tea"])?,
    ])?;
    let id: i64 = outcomes[1].row(|row| row.get("id"))?;

    let stock: Vec<(String, i64)> = db.query("SELECT * FROM stock", (), |row| row.try_into())?;
    let at: Option<String> = db.read(|connection| {
        let sql = "SELECT at FROM orders WHERE id = ?";
        connection.query_row(sql, [id], |row| row.get(0)).optional()
    })?;
    assert!(stock == [("tea".into(), 1)] && at.unwrap().starts_with("20"));

    let order = |item: &str| db.call(Shop::Order { item: item.into() });
    assert_eq!(order("tea")?, 2);
    assert_matches!(order("tea"), Err(Error::Rejected(message)) if message == "sold out");
    assert_matches!(
        order("rum"),
        Err(Error::Sql(rusqlite::Error::QueryReturnedNoRows))
    );
    stop(db);
    // The README's settings still have the default, which cannot bootstrap.
    let settings = cluster.alone("notes").with_start(Start::Restart);
    assert_eq!(readme(settings)?, ["hello"]);
    Ok(())
}

const MUST: &str = "CREATE VIEW must(holds) AS SELECT 1;
    CREATE TRIGGER must INSTEAD OF INSERT ON must WHEN new.holds IS NOT TRUE
    BEGIN SELECT RAISE(ABORT, 'a condition has failed'); END";

/// Returns false if the item is sold out.
fn order(db: &Db, item: &str) -> Result<bool, Error> {
    use raft_rusqlite::rusqlite::ffi::SQLITE_CONSTRAINT_TRIGGER;

    let in_stock = "INSERT INTO must VALUES((SELECT n > 0 FROM stock WHERE item = ?))";
    let result = db.transaction([
        Statement::new(in_stock, [item])?,
        Statement::new("UPDATE stock SET n = n - 1 WHERE item = ?", [item])?,
        Statement::new("INSERT INTO orders(item) VALUES(?)", [item])?,
    ]);
    match result {
        Err(error) if error.code() == Some(SQLITE_CONSTRAINT_TRIGGER) => Ok(false),
        result => result.map(|_| true),
    }
}

#[test]
fn a_condition_undoes_its_list() -> Result<(), Error> {
    let db = Db::temporary()?;
    db.migrate(&[MIGRATIONS, &[MUST]].concat())?;
    db.execute("INSERT INTO stock VALUES('tea', 1)", ())?;
    assert!(order(&db, "tea")? && !order(&db, "tea")? && !order(&db, "rum")?);
    db.migrate(
        &[
            MIGRATIONS,
            &[MUST, "CREATE VIRTUAL TABLE search USING fts5(body)"],
        ]
        .concat(),
    )?;
    let clear = |item| {
        let check = "INSERT INTO must VALUES((SELECT n = 0 FROM stock WHERE item = ?))";
        db.transaction([
            Statement::new("DELETE FROM orders", ())?,
            Statement::new("INSERT INTO search VALUES(?)", [item])?,
            Statement::new(check, [item])?,
        ])
    };
    clear("rum").unwrap_err();
    assert_eq!(clear("tea")?[0].changes(), 1);
    Ok(())
}

const SECRETS: &str = "CREATE TABLE secrets(name TEXT PRIMARY KEY, value BLOB);
    INSERT INTO secrets VALUES('cookies', randomblob(64))";

fn cookie_key(db: &Db) -> Result<Vec<u8>, Error> {
    let sql = "SELECT value FROM secrets WHERE name = 'cookies'";
    db.read(|connection| connection.query_row(sql, [], |row| row.get(0)))
}

fn follow(db: &Db, last: &mut i64, mut deliver: impl FnMut(String)) -> Result<(), Error> {
    let sql = "SELECT id, item FROM orders WHERE id > ? ORDER BY id LIMIT 100";
    loop {
        // This comes before the query, so that a write between the two ends the wait.
        let seen = db.member().applied();
        let rows: Vec<(i64, String)> = db.query(sql, [*last], |row| row.try_into())?;
        if rows.is_empty() {
            db.member().try_wait(seen, Duration::from_secs(60))?;
        }
        for (id, item) in rows {
            deliver(item);
            *last = id;
        }
    }
}

#[test]
fn members_share_a_key_and_follow_the_rows_of_each_other() -> Result<(), Error> {
    let cluster = Cluster::new();
    let [first, second, third] = NODES.map(|id| Db::open(cluster.settings(id)).unwrap());
    first.migrate(&[MIGRATIONS, &[SECRETS]].concat())?;
    assert_eq!(cookie_key(&second)?, cookie_key(&third)?[..64]);

    let (sender, items) = mpsc::channel();
    let db = third.clone();
    let follower = thread::spawn(move || follow(&db, &mut 0, |row| sender.send(row).unwrap()));
    for (db, item, count) in [
        (&first, "tea", 1),
        (&second, "rum", 250),
        (&first, "gin", 1),
    ] {
        db.execute("INSERT INTO stock VALUES(?, 0)", [item])?;
        db.transaction(vec![
            Statement::new(
                "INSERT INTO orders(item) VALUES(?)",
                [item]
            )?;
            count
        ])?;
        let next = |_| items.recv_timeout(PATIENCE).unwrap();
        assert_eq!(Vec::from_iter((0..count).map(next)), vec![item; count]);
        // Without AUTOINCREMENT, the next rows would get the same ids.
        db.execute("DELETE FROM orders", ())?;
    }
    stop(third);
    assert_matches!(follower.join().unwrap(), Err(Error::NotRun(_)));
    assert_eq!(items.iter().count(), 0);
    Ok(())
}

fn readme(settings: Settings) -> Result<Vec<String>, Error> {
    let db = raft_rusqlite::Db::open(settings.with_start(Start::Auto))?;
    db.migrate(&["CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT)"])?;
    db.execute("INSERT INTO notes(body) VALUES(?)", ["hello"])?;
    let notes: Vec<String> = db.query("SELECT body FROM notes", (), |row| row.get(0))?;
    Ok(notes)
}

#[ignore = "slow: .ci/run runs it"]
#[test]
fn the_stock_is_never_negative_in_ci() {
    // The directory outlasts a simulated crash.
    let open = |dir: &mut Option<TempDir>| {
        let dir = dir.get_or_insert_with(|| TempDir::new().unwrap());
        Sqlite::<Shop>::for_test(dir, MIGRATIONS).unwrap()
    };
    let generate = |random: &mut Random, _: &Sqlite<Shop>| {
        let item = format!("item {}", random.below(3));
        let refill = Statement::new("REPLACE INTO stock VALUES(?, 2)", [&item]).unwrap();
        match random.below(4) {
            0 => Command::transaction([refill]),
            _ => Command::call(Shop::Order { item }),
        }
    };
    let is_negative = |connection: &Connection| {
        connection
            .prepare("SELECT 1 FROM stock WHERE n < 0")?
            .exists([])
    };
    Check::database(open, generate)
        .invariant("no negative stock", |db| !db.read(is_negative).unwrap())
        .seeds(0..1)
        .run()
        .unwrap();
}

#[test]
fn the_documents_show_this_code() {
    let words = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let code = words(concat!(
        include_str!("manual.rs"),
        include_str!("../examples/notes.rs"),
        include_str!("../../../testbed/service/examples/notes.rs")
    ));
    let code = code.replace("_in_ci()", "()");
    let section = |text: &'static str, title| {
        text.split("\n## ")
            .find(|section| section.starts_with(title))
            .unwrap()
    };
    for text in [
        include_str!("../../../docs/manual/sqlite.md"),
        section(include_str!("../../../../README.md"), "Replicate SQLite"),
        include_str!("../README.md"),
    ] {
        let blocks = Vec::from_iter(text.split("```").filter(|block| block.starts_with("rust")));
        assert!(!blocks.is_empty());
        for block in blocks {
            assert!(
                code.contains(&words(block.split_once('\n').unwrap().1)),
                "{block}"
            );
        }
    }
}
