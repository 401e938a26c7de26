//! Runs the code of the guides to the library, which the other files here contain.

use std::assert_matches;

use crate::common::cluster::alone;
use crate::common::{child_test, directory, wait_until};

mod lost_data;
mod recipes;
mod replay;
mod testing;
mod upgrades;

// These are never compiled as modules. Declaring them makes `cargo fmt` check the guide's code.
#[cfg(any())]
mod check_upgrade;
#[cfg(any())]
mod cluster;
#[cfg(any())]
mod dated_backup;
#[cfg(any())]
mod feed;
#[cfg(any())]
mod grow;
#[cfg(any())]
mod hotfix;
#[cfg(any())]
mod idempotency;
#[cfg(any())]
mod logging;
#[cfg(any())]
mod outbox;
#[cfg(any())]
mod own_write;
#[cfg(any())]
mod seats;
#[cfg(any())]
mod seats_apply;
#[cfg(any())]
mod seats_check;
#[cfg(any())]
mod seats_timer;
#[cfg(any())]
mod timers;
#[cfg(any())]
mod version_1;
#[cfg(any())]
mod version_2;

include!("cluster.rs");
include!("dated_backup.rs");
include!("grow.rs");
include!("logging.rs");
include!("outbox.rs");

const GUIDE: &str = include_str!("../../docs/manual/state-machine.md");
/// Set in the process that installs the global subscriber.
const LOG: &str = "TEST_GUIDE_LOG";

fn assert_shows(document: &str, files: &[&str]) {
    for code in files {
        assert!(
            document.contains(&format!("```rust,ignore\n{code}```")),
            "{code}"
        );
    }
}

#[test]
fn the_guide_shows_the_tested_code() {
    let code = [
        include_str!("grow.rs"),
        include_str!("logging.rs"),
        include_str!("outbox.rs"),
    ];
    assert_shows(GUIDE, &code);
    let recovery = include_str!("../../docs/manual/recovery.md");
    assert_shows(recovery, &[include_str!("dated_backup.rs")]);
}

#[test]
fn the_guide_names_the_dependencies_of_its_code() {
    let manifest = include_str!("../../Cargo.toml");
    let subscriber = manifest
        .lines()
        .find(|line| line.starts_with("tracing-subscriber"));
    assert!(GUIDE.contains(subscriber.expect("the dependency")));
}

#[test]
#[ignore = "another test runs it as a process"]
fn logging_process() {
    if std::env::var_os(LOG).is_some() {
        log_to_stderr();
        an_order_survives_the_loss_of_a_node();
    }
}

#[test]
fn the_subscriber_prints_the_events_of_the_nodes() {
    let mut process = child_test("guide::logging_process");
    process.env(LOG, "");
    let output = process.output().expect("it runs");
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && log.contains("event=") && log.contains("node=2"),
        "{log}"
    );
}

#[test]
fn a_receipt_is_sent_again_with_the_same_key_after_its_sender_has_crashed() {
    let dir = directory();
    let nodes = three_nodes(dir.path());
    let customer = "a@example.com".to_owned();
    nodes[0]
        .propose(Command::Order { customer })
        .expect("a result");
    for node in &nodes {
        assert_eq!(node.read(|shop| shop.outbox.len()), Ok(1));
    }
    let mut received = Vec::new();
    wait_until("the outbox is empty", || {
        nodes.iter().any(|node| {
            let sent = send_receipts(node, |key, customer| {
                received.push((key.to_owned(), customer.to_owned()));
                if received.len() == 1 {
                    node.abort();
                    node.join()?;
                }
                Ok(())
            });
            sent.is_ok() && node.try_peek(|shop| shop.outbox.is_empty()) == Ok(true)
        })
    });
    assert!(
        received.len() >= 2 && received.iter().all(|other| *other == received[0]),
        "{received:?}"
    );
}

/// Follows the steps of the guide.
#[test]
fn three_nodes_grow_to_five_which_survive_the_loss_of_two() {
    let dir = directory();
    let old = three_nodes(dir.path());
    let order = || Command::Order {
        customer: "a@example.com".to_owned(),
    };
    assert_eq!(old[0].propose(order()), Ok(1));

    let sockets = [4, 5, 6].map(|id| (NodeId(id), UdpSocket::bind("127.0.0.1:0").expect("a port")));
    let mut all: Vec<_> = old
        .iter()
        .map(|node| (node.id(), node.local_address()))
        .collect();
    all.extend(
        sockets
            .iter()
            .map(|(id, socket)| (*id, socket.local_addr().expect("an address"))),
    );
    let [fourth, fifth, _sixth] = sockets;
    let new = [fourth, fifth].map(|(id, socket)| {
        let mut settings = Settings::new("test", id, socket, dir.path().join(id.to_string()));
        settings.peers = all[..5].iter().map(|&(id, at)| (id, at.into())).collect();
        replicate(settings.with_start(Start::Auto), Shop::default()).expect("a node")
    });
    assert_eq!(grow(&old[1], &all[3..5]), Ok(()));
    // Repeating it is harmless. A sixth voter needs longer lists on the first three.
    assert_eq!(grow(&old[2], &all[3..5]), Ok(()));
    let refused = grow(&old[2], &all[5..]);
    assert_matches!(refused, Err(ChangeError::ShortPeerList(_)), "{refused:?}");

    for node in &old[..2] {
        node.abort();
        node.join().expect("no error");
    }
    assert_eq!(new[0].propose(order()), Ok(2));
    assert_eq!(new[1].read(|shop| shop.orders), Ok(2));
    assert_eq!(new[1].status().expect("it runs").voters, 5);
}

#[test]
fn a_backup_after_a_mistaken_deletion_leaves_the_earlier_one() {
    let dir = directory();
    let settings = |name| alone(name, dir.path().join(name)).with_start(Start::Auto);
    let mut state = Shop::default();
    let key = "receipt".to_owned();
    state.outbox.insert(key.clone(), "a@example.com".to_owned());
    let shop = replicate(settings("old"), state).expect("a node");
    let good = back_up(&shop, dir.path()).expect("a backup");

    let second = || std::time::UNIX_EPOCH.elapsed().expect("a clock").as_secs();
    let taken = second();
    wait_until("the date has changed", || second() > taken);
    shop.propose(Command::Sent { key }).expect("a result");
    back_up(&shop, dir.path()).expect("a backup");
    let restored = raft_driver_mio::restore(settings("new"), Shop::default(), good);
    assert_eq!(
        restored.expect("a node").read(|state| state.outbox.len()),
        Ok(1)
    );
}
