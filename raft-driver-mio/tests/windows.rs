//! What Windows lacks is reported.
#![cfg(windows)]

use std::fs::{self, File};

use raft_driver_mio::control::client;
use raft_driver_mio::{Keyring, start};

use crate::common::cluster::Cluster;
use crate::common::{directory, wait_until};

#[test]
fn a_control_socket_is_refused_and_the_node_starts_without_it() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = &cluster.members[0];
    let mut settings = member.settings(true);
    settings.control_socket = true;
    let refusal = start(settings).unwrap_err().to_string();
    assert!(refusal.contains("on Windows: turn off"), "{refusal}");
    let _node = member.start(true);
    let error = client::status(&member.state_dir).unwrap_err().to_string();
    assert!(error.contains("not supported on Windows"), "{error}");
}

#[test]
fn writing_and_reading_a_key_file_each_warn() {
    // If another thread reaches the warning first, tracing turns it off until the next subscriber
    // is created.
    wait_until("both warn", || {
        let dir = directory();
        let [key, log] = ["key", "log"].map(|name| dir.path().join(name));
        let subscriber = tracing_subscriber::fmt().with_writer(File::create(&log).unwrap());
        tracing::subscriber::with_default(subscriber.finish(), || {
            Keyring::write_new(&key).unwrap();
            Keyring::read(&key).unwrap();
        });
        let log = fs::read_to_string(log).unwrap();
        log.matches("key_file_unprotected").count() == 2
    });
}
