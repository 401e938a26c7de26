//! A pause across restarts.

use crate::common::hosts::{Hosts, Node};
use crate::common::wait_until;

/// A sole voter needs nobody's vote, so it would be the first to lead before its pause takes effect.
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
    wait_until("it leads", || node.status().is_some_and(|it| it.active));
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
