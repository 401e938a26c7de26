//! The peak memory of three members in this process, while their database grows and is copied.

use std::fs;

use raft_rusqlite::Db;
use tempfile::TempDir;

use crate::cluster::until;
use crate::systems::{self, CREATE, megabyte};

fn report(after: &str) {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    println!("{} after {after}", peak.unwrap().trim());
}

pub fn measure(megabytes: usize) {
    let dir = TempDir::new().unwrap();
    let settings = systems::settings(dir.path());
    let [db, _second, third] = [1, 2, 3].map(|id| Db::open(settings(id)).unwrap());
    db.migrate(&[CREATE]).unwrap();
    for number in 0..megabytes {
        db.transaction(megabyte(number)).unwrap();
    }
    report("loading");
    until(|| db.backup(dir.path().join("backup")).ok());
    report("a backup");

    third.member().abort();
    third.member().join().unwrap();
    drop(third);
    fs::remove_dir_all(settings(3).state_dir).unwrap();
    let third = Db::open(settings(3)).unwrap();
    until(|| third.read(|_| Ok(())).ok());
    report("healing a wiped member");
    until(|| {
        let comparison = db.member().compare().ok()?;
        assert_eq!(comparison.differing(), []);
        comparison
            .members
            .iter()
            .all(|member| member.fingerprint.is_some())
            .then_some(())
    });
    report("a comparison");
    db.migrate(&[
        CREATE,
        "UPDATE t SET body = upper(body); CREATE INDEX i ON t(substr(body, 1, 200))",
    ])
    .unwrap();
    report("a migration that rewrites every row");
}
