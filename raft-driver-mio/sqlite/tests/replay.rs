//! Recovers a replicated SQLite from a command that stops every member.

#[path = "../../tests/guide/replay/procedure.rs"]
mod procedure;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

use raft_driver_mio::raft_replica::{At, Database, OnDisk, WriteImage};
use raft_sqlite::{Answer, Command, Sqlite};

use procedure::{Texts, assert_nothing_is_lost, fail_on};

/// Fails in the middle of a transaction.
struct Buggy(Sqlite);

impl Database for Buggy {
    type Command = String;
    type Answer = Answer;

    fn apply(&mut self, text: String, at: &At) -> io::Result<Answer> {
        let mut command = Command::new(vec![
            ("CREATE TABLE IF NOT EXISTS texts(text)".into(), Vec::new()),
            (
                "INSERT INTO texts VALUES(?)".into(),
                vec![text.clone().into()],
            ),
        ]);
        command.unix_millis = None;
        self.0.apply(command, at).inspect(|_| fail_on(&text))
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        self.0.commit(progress)
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.0.rollback()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        self.0.progress()
    }

    fn export(&self) -> io::Result<WriteImage> {
        self.0.export()
    }

    fn import(&mut self, from: &mut dyn Read, progress: &BTreeMap<u64, Vec<u8>>) -> io::Result<()> {
        self.0.import(from, progress)
    }
}

impl Texts for OnDisk<Buggy> {
    const PROCESS: &str = "replay::process";

    fn open(dir: &Path) -> Self {
        OnDisk::new(Buggy(Sqlite::open(dir).unwrap()))
    }

    fn add(text: String) -> String {
        text
    }

    fn texts(&self) -> Vec<String> {
        let query = Command::new(vec![("SELECT text FROM texts".into(), Vec::new())]);
        let rows = self.0.reader().unwrap().query(&query).unwrap().unwrap().1;
        rows.iter()
            .map(|row| row[0].as_str().unwrap().to_owned())
            .collect()
    }
}

#[test]
#[ignore = "other tests run it as a process"]
fn process() {
    procedure::process::<OnDisk<Buggy>>();
}

#[test]
fn the_procedure_loses_nothing_after_a_panic() {
    assert_nothing_is_lost::<OnDisk<Buggy>>("panic");
}

#[test]
fn the_procedure_loses_nothing_after_an_abort() {
    assert_nothing_is_lost::<OnDisk<Buggy>>("abort");
}

#[test]
fn the_procedure_loses_nothing_after_an_endless_loop() {
    assert_nothing_is_lost::<OnDisk<Buggy>>("loop");
}
