//! The mixed load of a service, on all three members. Reports overlap without a gap, which keeps
//! SQLite from restarting its write-ahead log by itself.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};
use std::{fs, thread};

use raft_rusqlite::rusqlite::ffi::SQLITE_CONSTRAINT_UNIQUE;
use raft_rusqlite::{Connection, Db, Statement};
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::JoinSet};

use crate::systems;

const ACCOUNTS: u32 = 100_000;
/// The clients of each member. Each waits for its result before it sends the next call.
const CLIENTS: usize = 16;
const REPORTERS: usize = 2;
const LONGEST_REPORT_MS: u32 = 500;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq)]
enum Call {
    Query,
    Transaction,
    Failure,
    Report,
}

/// From 1 to `most`.
fn random(most: u32) -> u32 {
    RandomState::new().hash_one(()) as u32 % most + 1
}

async fn run(db: &Db, call: Call) {
    let id = random(ACCOUNTS);
    match call {
        Call::Query => {
            let name = db.query_async("SELECT name FROM accounts WHERE id = ?", [id], |row| {
                row.get::<_, String>(0)
            });
            assert_eq!(name.await.unwrap().len(), 1);
        }
        Call::Transaction => {
            let all = [
                "UPDATE accounts SET balance = balance + 1 WHERE id = ?",
                "INSERT INTO payments(account) VALUES(?)",
            ];
            db.transaction_async(all.map(|sql| Statement::new(sql, [id]).unwrap()))
                .await
                .unwrap();
        }
        Call::Failure => {
            let duplicate =
                db.execute_async("INSERT INTO accounts(name) VALUES('user ' || ?)", [id]);
            assert_eq!(
                duplicate.await.unwrap_err().code(),
                Some(SQLITE_CONSTRAINT_UNIQUE)
            );
        }
        Call::Report => {
            let report = move |db: &Connection| {
                let sql = "SELECT sum(balance) FROM accounts WHERE id BETWEEN ?1 AND ?1 + 999";
                db.query_row(sql, [id], |_| Ok(()))?;
                // Six reports that computed for this long would leave no CPU for the rest.
                thread::sleep(Duration::from_millis(random(LONGEST_REPORT_MS).into()));
                Ok(())
            };
            db.read_async(report).await.unwrap();
        }
    }
}

async fn client(db: Db, is_reporter: bool, end: Instant) -> Vec<(Call, Duration)> {
    let mut latencies = Vec::new();
    while Instant::now() < end {
        let call = match random(100) {
            _ if is_reporter => Call::Report,
            1 => Call::Failure,
            2..=10 => Call::Transaction,
            _ => Call::Query,
        };
        let began = Instant::now();
        run(&db, call).await;
        latencies.push((call, began.elapsed()));
    }
    latencies
}

pub fn measure(seconds: usize) {
    let dir = TempDir::new().unwrap();
    let members = [1, 2, 3]
        .map(systems::settings(dir.path()))
        .map(|settings| Db::open(settings).unwrap());
    let schema = format!(
        "CREATE TABLE accounts(id INTEGER PRIMARY KEY, name TEXT UNIQUE, balance INTEGER, profile TEXT);
        CREATE TABLE payments(id INTEGER PRIMARY KEY, account INTEGER REFERENCES accounts, at DEFAULT CURRENT_TIMESTAMP);
        CREATE INDEX payments_by_account ON payments(account);
        WITH RECURSIVE series(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM series LIMIT {ACCOUNTS})
        INSERT INTO accounts SELECT n, 'user ' || n, 100, printf('%100d', n) FROM series"
    );
    members
        .iter()
        .for_each(|member| member.migrate(&[&schema]).unwrap());

    let runtime = Runtime::new().unwrap();
    let mut clients = JoinSet::new();
    let end = Instant::now() + Duration::from_secs(seconds as u64);
    for db in &members {
        for number in 0..REPORTERS + CLIENTS {
            clients.spawn_on(
                client(db.clone(), number < REPORTERS, end),
                runtime.handle(),
            );
        }
    }
    let mut peak = 0;
    while Instant::now() < end {
        for id in 1..=members.len() {
            let wal = dir.path().join(format!("{id}/db/0.sqlite-wal"));
            peak = peak.max(fs::metadata(wal).unwrap().len());
        }
        thread::sleep(SAMPLE_INTERVAL);
    }
    let mut all = runtime.block_on(clients.join_all()).concat();
    all.sort_by_key(|sample| sample.1);

    println!("| call | per second | median, ms | 99th percentile, ms | slowest, ms |");
    for (call, name) in [
        (Call::Query, "point query"),
        (Call::Transaction, "transaction"),
        (Call::Failure, "failing write"),
        (Call::Report, "report"),
    ] {
        let latencies = Vec::from_iter(
            all.iter()
                .filter(|sample| sample.0 == call)
                .map(|sample| sample.1),
        );
        let [median, high, slowest] = [50, 99, 100]
            .map(|percent| latencies[(latencies.len() - 1) * percent / 100].as_secs_f64() * 1e3);
        let rate = latencies.len() / seconds;
        println!("| {name} | {rate} | {median:.2} | {high:.0} | {slowest:.0} |");
    }
    println!("largest write-ahead log: {} MiB", peak >> 20);
}
