//! Three processes write and migrate while they are killed, lose their files and run out of space.
//! As in a container with a read-only root, only their own directories are writable.
#![cfg(target_os = "linux")]

use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{collections::BTreeSet, env, fs, fs::File, process, thread, time::Duration};

use raft_driver_mio::Database;
use raft_rusqlite::{Command, Connection, Db, Error, NodeId, Settings, Sqlite, Start, Statement};
use testkit::{Process, child_test, skip::skip};

use crate::cluster::{MAX_LOG, NODES, until};
use crate::member::{App, at, owned, rows, series};

const ROOT: &str = "SQLITE_TEST_ROOT";
const NODE: &str = "SQLITE_TEST_NODE";
/// The database of node 1 has a disk of its own, so that it is certain to be SQLite which finds
/// that full.
const MOUNTS: &str = r#"ip link set lo up; root=$SQLITE_TEST_ROOT
    for it in "" 1/db 2; do mkdir -p "$root/$it"; mount -t tmpfs -o size=200m tmpfs "$root/$it"; done
    for it in /var/tmp /usr/tmp /tmp; do if [ -d $it ]; then mount --rbind $it $it; mount -o remount,bind,ro $it; fi; done
    cd /tmp; unset TMPDIR SQLITE_TMPDIR; exec "$@""#;
/// The tables have no unique key, so a write that ran twice would leave two rows.
const SCHEMA: &str = "CREATE TABLE keys(key); CREATE VIRTUAL TABLE search USING fts5(key); CREATE TABLE ballast(n NOT NULL, body)";
/// The update needs a temporary file.
const MIGRATION: &str =
    "UPDATE ballast SET n = n + 1; DROP INDEX IF EXISTS i; CREATE INDEX i ON keys(key)";

/// Runs the current test again with its own mounts, network and processes, and there returns its
/// directory.
pub(crate) fn enter_container() -> Option<PathBuf> {
    if let Some(root) = env::var_os(ROOT) {
        return Some(root.into());
    }
    let unshare = || {
        let mut command = process::Command::new("unshare");
        command.args([
            "--map-root-user",
            "--net",
            "--pid",
            "--fork",
            "--mount-proc",
        ]);
        command
    };
    let root = tempfile::tempdir().unwrap();
    let test = thread::current().name().unwrap().to_owned();
    if !unshare()
        .arg("true")
        .status()
        .is_ok_and(|status| status.success())
    {
        skip("namespaces");
        return None;
    }
    let mut command = unshare();
    command
        .args(["sh", "-ec", MOUNTS, "sh"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", "--include-ignored", "--nocapture", &test]);
    let output = command.env(ROOT, root.path()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("{text}");
    assert!(output.status.success() && text.contains(" 1 passed"));
    None
}

/// The settings of a node in a container, which has all ports to itself.
pub(crate) fn settings(root: &Path, id: u64) -> Settings {
    let address = |id: u64| SocketAddr::from(([127, 0, 0, 1], 7500 + id as u16));
    let mut settings = Settings::new("test", NodeId(id), address(id), root.join(id.to_string()));
    settings.peers = NODES.map(|id| (NodeId(id), address(id).into())).into();
    settings.max_log = MAX_LOG;
    settings.with_start(Start::Auto)
}

pub(crate) fn fill(file: &Path) {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(file)
        .unwrap();
    assert_eq!(
        io::copy(&mut io::repeat(1).take(1 << 30), &mut file)
            .unwrap_err()
            .kind(),
        io::ErrorKind::StorageFull
    );
}

fn write(db: &Db<App>, key: &str, count: u64) -> Result<(), Error> {
    let inserts = ["keys", "search"].map(|table| format!("INSERT INTO {table} VALUES('{key}')"));
    if count.is_multiple_of(10) {
        let applied: u32 = db.read(|connection| {
            connection.query_row("SELECT count(*) FROM raft_migrations", [], |row| row.get(0))
        })?;
        db.migrate(&vec![MIGRATION; applied as usize + 1])?;
    }
    match count % 2 {
        0 => db
            .transaction(inserts.iter().flat_map(|sql| Statement::new(sql, ())))
            .map(drop),
        _ => db.call(App::Careless(inserts.into())).map(drop),
    }
}

#[test]
#[ignore = "another test runs it as a process"]
fn node() {
    let Ok(id) = env::var(NODE) else { return };
    tracing_subscriber::fmt().init();
    let root = PathBuf::from(env::var_os(ROOT).unwrap());
    let db = Db::with_procedures(
        settings(&root, id.parse().unwrap()),
        Some(&root.join("app.db")),
    )
    .unwrap();
    for count in 1.. {
        let key = format!("k{}n{count}", process::id());
        match write(&db, &key, count) {
            Ok(()) => println!("acknowledged {key}"),
            Err(Error::NotRun(_) | Error::MayHaveRun) if db.member().failure().is_none() => {}
            Err(error) => panic!("{error}: {:?}", db.member().failure()),
        }
        let request = root.join(format!("{id}.request"));
        let has_all_voters = db
            .member()
            .latest()
            .log
            .is_some_and(|log| log.members.iter().filter(|status| status.votes).count() == 3);
        if request.exists() && has_all_voters && db.backup(root.join("backup")).is_ok() {
            assert_eq!(db.member().compare().unwrap().differing(), []);
            fs::remove_file(request).unwrap();
        }
        thread::sleep(Duration::from_millis(30));
    }
}

struct Nodes(PathBuf, [Option<Process>; 4]);

impl Nodes {
    fn start(&mut self, id: u64) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.0.join(format!("{id}.log")))
            .unwrap();
        let mut command = child_test("processes::node");
        command.env(NODE, id.to_string()).stdout(log);
        self.1[id as usize] = Some(Process(command.spawn().unwrap()));
    }

    fn kill(&mut self, id: u64) {
        self.1[id as usize].take().unwrap().kill();
    }

    fn log(&self, id: u64) -> String {
        fs::read_to_string(self.0.join(format!("{id}.log"))).unwrap()
    }

    #[track_caller]
    fn until(&mut self, condition: impl Fn(&Nodes) -> bool) {
        until(|| {
            assert!(
                self.1
                    .iter_mut()
                    .flatten()
                    .all(|process| process.0.try_wait().unwrap().is_none()),
                "a node has exited"
            );
            condition(self)
        });
    }

    fn acknowledged(&self, id: u64) -> Vec<String> {
        self.log(id)
            .split_inclusive('\n')
            .filter_map(|line| {
                Some(
                    line.strip_prefix("acknowledged ")?
                        .strip_suffix('\n')?
                        .into(),
                )
            })
            .collect()
    }

    /// Only a migration keeps a temporary file open.
    fn is_migrating(&self, id: u64) -> bool {
        let files = fs::read_dir(format!(
            "/proc/{}/fd",
            self.1[id as usize].as_ref().unwrap().0.id()
        ))
        .unwrap();
        files
            .flatten()
            .flat_map(|entry| fs::read_link(entry.path()))
            .any(|path| {
                path.to_string_lossy().ends_with(" (deleted)")
                    && path.parent().is_some_and(|path| path.ends_with("db"))
            })
    }

    /// Every node writes again, has each acknowledged row exactly once, and has run no command in
    /// part.
    fn verify(&mut self, after: &str) {
        for (id, before) in NODES.map(|id| (id, self.acknowledged(id).len())) {
            self.until(|nodes| nodes.acknowledged(id).len() > before + 3);
        }
        let acknowledged = NODES.map(|id| self.acknowledged(id)).concat();
        for id in NODES {
            let request = self.0.join(format!("{id}.request"));
            File::create(&request).unwrap();
            self.until(|_| !request.exists());
            let db = Connection::open(self.0.join("backup")).unwrap();
            let query = |sql| rows(&db, sql).unwrap();
            let all = query("SELECT key FROM keys ORDER BY rowid");
            let keys = BTreeSet::from_iter(all.split(' '));
            assert_eq!(keys.len(), all.split(' ').count());
            assert!(
                acknowledged.iter().all(|key| keys.contains(&**key)),
                "node {id} has lost a row after {after}"
            );
            assert_eq!(query("SELECT key FROM search('k*')"), all);
            assert_eq!(
                query("SELECT DISTINCT n FROM ballast"),
                query("SELECT count(*) FROM raft_migrations")
            );
            assert_eq!(query("PRAGMA integrity_check"), "ok");
            fs::remove_file(self.0.join("backup")).unwrap();
        }
        println!("{} rows after {after}", acknowledged.len());
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for id in NODES.into_iter().filter(|_| thread::panicking()) {
            self.log(id)
                .lines()
                .filter(|line| !line.starts_with("acknowledged"))
                .for_each(|line| println!("node {id}: {line}"));
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_acknowledged_row_exists_once_on_every_node_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let ballast = format!(
        "{} INSERT INTO ballast SELECT 0, zeroblob(200) FROM s",
        series(2000)
    );
    Connection::open(root.join("app.db"))
        .unwrap()
        .execute_batch(&format!("{SCHEMA}; {ballast}"))
        .unwrap();
    let mut nodes = Nodes(root.clone(), Default::default());
    NODES.into_iter().for_each(|id| nodes.start(id));
    nodes.verify("the start");
    for victims in [&[1][..], &[2], &[3], &NODES] {
        nodes.until(|nodes| nodes.is_migrating(victims[0]));
        victims.iter().for_each(|id| nodes.kill(*id));
        victims.iter().for_each(|id| nodes.start(*id));
        nodes.verify(&format!("killing {victims:?}"));
    }
    for (id, lost) in [(2, "2/db"), (1, "1/raft"), (3, "3")] {
        nodes.kill(id);
        fs::remove_dir_all(root.join(lost)).unwrap();
        nodes.start(id);
        nodes.verify(&format!("losing {lost}"));
    }
    for (id, filler) in [(1, "1/db/filler"), (2, "2/filler")] {
        let before = nodes.log(id).len();
        nodes.until(|nodes| {
            fill(&root.join(filler));
            nodes.log(id)[before..].contains(r#"event="disk_full""#)
        });
        let before = nodes.acknowledged(3).len();
        nodes.until(|nodes| nodes.acknowledged(3).len() > before + 10);
        fs::remove_file(root.join(filler)).unwrap();
        nodes.verify(&format!("filling the disk of {id}"));
    }
}

#[test]
fn a_full_disk_fails_the_batch_even_if_a_procedure_ignores_it() {
    let Some(root) = enter_container() else {
        return;
    };
    let dir = root.join("2");
    raft_rusqlite::internal::keep_temporary_files_in(&dir).unwrap();
    let mut db = Sqlite::<App>::for_test(&dir, &["CREATE TABLE t(v)"]).unwrap();
    // The first fills the write-ahead log, and the second a temporary file.
    for (done, sql) in [
        "INSERT INTO t SELECT zeroblob(9000) FROM s",
        "SELECT count(DISTINCT printf('%9000d', i)) FROM s",
    ]
    .iter()
    .enumerate()
    {
        let call = Command::call(App::Careless(owned(&[
            &format!("{} {sql}", series(900)),
            "INSERT INTO t VALUES(1)",
        ])));
        fill(&dir.join("filler"));
        assert_eq!(
            db.apply(call.clone(), &at(2)).unwrap_err().kind(),
            io::ErrorKind::StorageFull
        );
        db.rollback().unwrap();
        fs::remove_file(dir.join("filler")).unwrap();
        db.apply(call, &at(2)).unwrap().unwrap();
        db.commit(&Default::default()).unwrap();
        assert_eq!(
            db.read(|connection| rows(connection, "SELECT count(*) FROM t"))
                .unwrap(),
            (901 + done).to_string()
        );
    }
}
