//! A pause across restarts, and a transfer that follows it at once.

use crate::common::hosts::{Hosts, Node, leader};
use crate::common::wait_until;

/// A sole voter needs nobody's vote, so it would be the first to lead before its pause takes
/// effect.
#[test]
fn only_a_persistent_pause_outlasts_restarts_and_resume_ends_it() {
    let hosts = Hosts::new(1);
    let mut node = hosts.start_all().remove(0);
    let is_paused_after = |node: &mut Node, command: &[&str]| {
        assert_eq!(hosts.ask(1, command).0, Some(0));
        node.kill();
        *node = hosts.start_all().remove(0);
        let status = node.status().expect("a status");
        assert!(!(status.paused && status.active));
        status.paused
    };
    assert!(!is_paused_after(&mut node, &["pause"]));
    for command in [
        &["pause", "--persist"][..],
        &["pause", "--persist"],
        &["pause"],
    ] {
        assert!(is_paused_after(&mut node, command));
    }
    assert!(!is_paused_after(&mut node, &["resume"]));
    wait_until("it leads", || {
        node.status().is_some_and(|status| status.active)
    });
}

#[test]
fn a_pause_that_cannot_be_recorded_is_an_error() {
    let hosts = Hosts::new(1);
    let _nodes = hosts.start_all();
    std::fs::create_dir(hosts.path("1/paused")).expect("a directory");
    let (code, _, error) = hosts.ask(1, &["pause", "--persist"]);
    assert!(
        code == Some(1) && error.contains("only until it restarts"),
        "{error}"
    );
}

#[test]
fn a_transfer_just_after_a_pause_is_refused_with_the_names_of_the_paused_voters() {
    let hosts = Hosts::new(3);
    // The leader learns of a pause with its next heartbeat.
    let nodes = Vec::from_iter((1..=3).map(|id| hosts.start(id, &["--heartbeat=1s"])));
    for _ in 0..2 {
        let id = leader(&nodes);
        let others = Vec::from_iter((1..=3).filter(|other| *other != id));
        let term = || {
            nodes[id as usize - 1]
                .status()
                .map(|status| (status.active, status.term))
        };
        let before = term();
        for other in &others {
            assert_eq!(hosts.ask(*other, &["pause"]).0, Some(0));
        }
        let first = others[0].to_string();
        let second = others[1];
        for (command, names) in [
            (
                &["step-down"][..],
                format!("nodes {first}, {second} are paused"),
            ),
            (
                &["transfer", &first],
                format!("node {first} would not campaign"),
            ),
        ] {
            let (code, _, error) = hosts.ask(id, command);
            assert!(code == Some(1) && error.contains(&names), "{error}");
            assert!(error.contains("raft resume"), "{error}");
        }
        assert_eq!(term(), before);
        // One voter that may lead is enough.
        assert_eq!(hosts.ask(second, &["resume"]).0, Some(0));
        wait_until("it steps down", || {
            hosts.ask(id, &["step-down"]).0 == Some(0)
        });
        assert_eq!(hosts.ask(others[0], &["resume"]).0, Some(0));
    }
}
