//! Runs the code of "Upgrade your application", and follows its steps on real nodes.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use raft_driver_mio::status::LogStatus;
use raft_driver_mio::{
    CommandError, Handle, NodeId, Replicated, Settings, Start, Work, replicate, restore,
};

use crate::common::cluster::{Cluster, alone};
use crate::common::{Done, directory, wait_until};

include!("version_1.rs");
include!("version_2.rs");
include!("check_upgrade.rs");

pub(super) use v1::{Command as Visit, Visits as Original};

#[test]
fn the_guide_shows_the_tested_code() {
    let guide = include_str!("../../docs/manual/upgrades.md");
    let code = [
        include_str!("version_1.rs"),
        include_str!("version_2.rs"),
        include_str!("check_upgrade.rs"),
    ];
    super::assert_shows(guide, &code);
}

#[derive(Clone)]
enum Node {
    Old(Replicated<v1::Visits>),
    New(Replicated<v2::Visits>),
}

impl Node {
    fn handle(&self) -> &Handle {
        match self {
            Node::Old(node) => node,
            Node::New(node) => node,
        }
    }

    fn visit(&self) -> Result<u64, CommandError> {
        let page = "home".to_owned();
        match self {
            Node::Old(node) => node.propose(v1::Command::Visit { page }),
            Node::New(node) => node.propose(v2::Command::Visit { page }),
        }
    }

    fn log(&self) -> LogStatus {
        self.handle().latest().log.unwrap_or_default()
    }

    fn stop(&self) {
        self.handle().shutdown(Work::Ended);
        self.handle().join().expect("an orderly stop");
    }
}

struct Hosts(Cluster);

impl Hosts {
    fn settings(&self, index: usize) -> Settings {
        let mut settings = self.0.members[index].settings(false);
        // Frequent snapshots hold results of both versions.
        settings.max_log = 16 << 10;
        settings.with_start(Start::Auto)
    }

    fn old(&self, index: usize) -> Node {
        Node::Old(replicate(self.settings(index), v1::Visits::default()).expect("a start"))
    }

    fn upgraded(&self, index: usize, max_version: Option<u32>) -> Node {
        let mut settings = self.settings(index);
        settings.max_version = max_version;
        Node::New(replicate(settings, v2::Visits::default()).expect("a start"))
    }
}

#[test]
fn a_cluster_goes_to_version_2_back_and_forward_again_without_losing_a_command() {
    let dir = directory();
    let hosts = Hosts(Cluster::bind(3, "127.0.0.1").expect("the loopback"));
    let nodes = [0, 1, 2].map(|index| Mutex::new(hosts.old(index)));
    let node = |index: usize| nodes[index].lock().expect("no panic").clone();
    let is_over = AtomicBool::new(false);
    let counted = AtomicU64::new(0);
    let in_doubt = AtomicU64::new(0);
    let roll_out = |start: &dyn Fn(usize) -> Node| {
        for (index, slot) in nodes.iter().enumerate() {
            let before = counted.load(SeqCst);
            wait_until("the clients write", || counted.load(SeqCst) > before + 20);
            let mut slot = slot.lock().expect("no panic");
            slot.stop();
            *slot = start(index);
            wait_until("it is ready", || slot.handle().latest().is_ready());
        }
    };
    let backup = dir.path().join("backup");
    std::thread::scope(|scope| {
        let _end = Done(&is_over);
        for index in 0..3 {
            let node = &node;
            let is_over = &is_over;
            let counted = &counted;
            let in_doubt = &in_doubt;
            scope.spawn(move || {
                while !is_over.load(SeqCst) {
                    match node(index).visit() {
                        Ok(_) => _ = counted.fetch_add(1, SeqCst),
                        Err(CommandError::Unknown(_)) => _ = in_doubt.fetch_add(1, SeqCst),
                        Err(CommandError::Refused(_)) => std::thread::yield_now(),
                    }
                }
            });
        }
        roll_out(&|index| hosts.upgraded(index, Some(1)));
        wait_until("the limit holds", || node(2).log().max_version == Some(1));
        assert_eq!(node(2).log().version_held_by, [1, 2, 3].map(NodeId));
        let metrics = node(2).handle().metrics();
        assert!(metrics.contains("raft_version_held_by{"), "{metrics}");
        if let Node::New(node) = node(0) {
            node.backup(&backup).expect("a backup");
        }
        roll_out(&|index| hosts.old(index));
        roll_out(&|index| hosts.upgraded(index, None));
        wait_until("version 2 is active", || node(0).log().active_version == 2);
    });
    let counted = counted.into_inner();
    let total = node(0).visit().expect("a result") - 1;
    assert!((counted..=counted + in_doubt.into_inner()).contains(&total));
    (0..3).for_each(|index| node(index).stop());

    let settings = alone("restored", dir.path().join("restored"));
    let restored = Node::Old(
        restore(settings, v1::Visits::default(), backup).expect("the old binary reads it"),
    );
    assert!(restored.visit().expect("a result") > 60);
    restored.stop();
}
