//! Recovers a cluster from a procedure that stops every member.

use std::path::Path;

use raft_driver_mio::OnDisk;
use raft_rusqlite::{Command, Db, Sqlite};

use crate::cluster::Cluster;
use crate::member::{App, rows};
pub(crate) use test_nodes::replay::fail_on;
use test_nodes::replay::{self as procedure, Texts, assert_nothing_is_lost};

struct Table;

impl Texts for Table {
    type State = OnDisk<Sqlite<App>>;

    const PROCESS: &str = "replay::process";

    fn open(dir: &Path) -> Self::State {
        OnDisk::new(Sqlite::for_test(dir, &["CREATE TABLE t(text)"]).unwrap())
    }

    fn add(text: String) -> Command<App> {
        Command::call(App::Buggy(text))
    }

    fn texts(state: &Self::State) -> Vec<String> {
        let all = state
            .read(|connection| rows(connection, "SELECT text FROM t"))
            .unwrap();
        all.split(' ').map(String::from).collect()
    }

    fn check_backup(backup: &Path, texts: &[String]) {
        let cluster = Cluster::new();
        let db = Db::<App>::with_procedures(cluster.alone("new"), Some(backup)).unwrap();
        assert_eq!(db.member().read(Self::texts).unwrap(), texts);
    }
}

#[test]
#[ignore = "other tests run it as a process"]
fn process() {
    procedure::process::<Table>();
}

#[test]
fn nothing_is_lost_after_an_abort_or_an_endless_loop() {
    for bug in ["abort", "loop"] {
        assert_nothing_is_lost::<Table>(bug);
    }
}
