//! A data directory in a process without free file descriptors. Windows has no such limit.
#![cfg(unix)]

use std::{env, fs, iter, thread};

use raft_files::StateDir;
use raft_replica::files::Dir;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit applies to a whole process, so this test runs itself in another one.
#[test]
fn files_are_written_while_something_takes_every_free_descriptor() {
    let Some(path) = env::var_os("DESCRIPTORS_TEST_DIR") else {
        let dir = tempfile::tempdir().unwrap();
        let test = thread::current();
        let mut child = testkit::child_test(test.name().unwrap());
        let output = child.env("DESCRIPTORS_TEST_DIR", dir.path()).output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(output.contains(" 1 passed"), "{output}");
    };
    let dir = StateDir::create(path.as_ref()).unwrap();
    let limit = Rlimit {
        current: Some(64),
        ..getrlimit(Resource::Nofile)
    };
    setrlimit(Resource::Nofile, limit).unwrap();
    let mut leaked = Vec::new();
    for vote in 0..50 {
        leaked.extend(iter::from_fn(|| fs::File::open(&path).ok()));
        let file = dir.create("new").unwrap();
        file.write_at(0, &[vote]).unwrap();
        assert!(dir.is_short_of_descriptors());
        drop(file);
        assert!(!dir.is_short_of_descriptors());
        dir.rename("new", "vote").unwrap();
        dir.sync("").unwrap();
        assert!(dir.list("").unwrap().contains(&"vote".to_owned()));
    }
    drop(leaked);
    assert_eq!(fs::read(dir.path("vote")).unwrap(), [49]);
}
