//! What an application learns when its state machine panics or hangs, or when its calls fail.

use std::io::{self, Read};
use std::time::Duration;

use raft_driver_mio::raft_replica::{At, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Replicated, replicate};

use crate::common::cluster::Cluster;
use crate::common::wait_until;

/// Panics in the method that the latest command has named.
#[derive(Default)]
struct Fragile(String);

impl Fragile {
    fn pass(&self, method: &str) {
        assert!(self.0 != method, "a planted bug");
    }
}

impl StateMachine for Fragile {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, command: String, _: &At) {
        self.0 = command;
        self.pass("apply");
    }

    fn alarm(&self) -> Option<(Duration, String)> {
        self.pass("alarm");
        None
    }

    fn size_hint(&self) -> Option<u64> {
        self.pass("size_hint");
        None
    }
}

impl Storage for Fragile {
    fn image(&self) -> io::Result<WriteImage> {
        self.pass("image");
        Ok(Box::new(|_| Ok(())))
    }

    fn save(&mut self, _: &[u8]) -> io::Result<bool> {
        self.pass("save");
        Ok(false)
    }

    fn restore(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

fn fragile() -> (Cluster, Replicated<Fragile>) {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = replicate(cluster.members[0].settings(true), Fragile::default());
    (cluster, member.expect("a member"))
}

#[test]
fn a_panic_names_the_method_and_its_message() {
    for method in ["apply", "alarm", "size_hint", "save", "image"] {
        let (_cluster, member) = fragile();
        let _ = member.propose(method.to_owned());
        if method == "image" {
            assert!(member.compact().is_err());
        }
        wait_until("the member fails", || member.failure().is_some());
        let error = member.join().expect_err("a panic").to_string();
        let is_named = error.contains(&format!("panicked in `{method}`"));
        assert!(is_named && error.contains("(a planted bug)"), "{error}");
    }
}
