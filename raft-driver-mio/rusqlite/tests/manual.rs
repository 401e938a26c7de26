//! Runs the code of the manual's chapter and of the READMEs.

use raft_driver_sim::{Check, Random};
use raft_rusqlite::{
    At, Command, Connection, Db, Error, Procedure, Settings, Sqlite, Start, Statement,
};
use tempfile::TempDir;

use crate::cluster::{Cluster, stop};

const MIGRATIONS: &[&str] = &[
    "CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER NOT NULL);
     CREATE TABLE orders(id INTEGER PRIMARY KEY, item REFERENCES stock, at DEFAULT CURRENT_TIMESTAMP)",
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
        let n: i64 = db.query_row("SELECT n FROM stock WHERE item = ?", [item], |it| it.get(0))?;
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
    let settings = cluster.alone("shop");
    let db = Db::<Shop>::with_procedures(settings, None)?;
    db.migrate(MIGRATIONS)?;

    db.execute("INSERT INTO stock VALUES(?, ?)", ("tea", 2))?;

    let outcomes = db.transaction([
        Statement::new("UPDATE stock SET n = n - 1 WHERE item = ?", ["tea"])?,
        Statement::new("INSERT INTO orders(item) VALUES(?) RETURNING id", ["tea"])?,
    ])?;
    let id: i64 = outcomes[1].row(|row| row.get("id"))?;

    let stock: Vec<(String, i64)> = db.query("SELECT * FROM stock", (), |row| row.try_into())?;
    let at: String = db.read(|connection| {
        connection.query_row("SELECT at FROM orders WHERE id = ?", [id], |row| row.get(0))
    })?;
    assert!(stock == [("tea".into(), 1)] && at.starts_with("20"));

    let order = |item: &str| db.call(Shop::Order { item: item.into() });
    assert_eq!(order("tea")?, 2);
    assert!(matches!(order("tea"), Err(Error::Rejected(it)) if it == "sold out"));
    assert!(matches!(
        order("rum"),
        Err(Error::Sql(rusqlite::Error::QueryReturnedNoRows))
    ));
    stop(db);
    // The README's settings still have the default, which cannot bootstrap.
    let settings = cluster.alone("notes").with_start(Start::Restart);
    assert_eq!(readme(settings)?, ["hello"]);
    Ok(())
}

fn readme(settings: Settings) -> Result<Vec<String>, Error> {
    let db = raft_rusqlite::Db::open(settings.with_start(Start::Auto))?;
    db.migrate(&["CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT)"])?;
    db.execute("INSERT INTO notes(body) VALUES(?)", ["hello"])?;
    let notes: Vec<String> = db.query("SELECT body FROM notes", (), |row| row.get(0))?;
    Ok(notes)
}

#[test]
fn the_stock_is_never_negative() {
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
    let is_negative = |it: &Connection| it.prepare("SELECT 1 FROM stock WHERE n < 0")?.exists([]);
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
        include_str!("../examples/notes.rs")
    ));
    let section = |text: &'static str, title| {
        text.split("\n## ")
            .find(|it| it.starts_with(title))
            .unwrap()
    };
    for text in [
        section(include_str!("../../docs/manual/database.md"), "SQLite"),
        section(include_str!("../../../README.md"), "Replicate SQLite"),
        include_str!("../README.md"),
    ] {
        let blocks = Vec::from_iter(text.split("```").filter(|it| it.starts_with("rust")));
        assert!(!blocks.is_empty());
        for block in blocks {
            assert!(
                code.contains(&words(block.split_once('\n').unwrap().1)),
                "{block}"
            );
        }
    }
}
