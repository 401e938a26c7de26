//! Nodes without `--key-file`, which use the key file of their user.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use raft_driver_mio::Keyring;
use testkit::skip::skip;

use crate::common::hosts::{Hosts, Node, leader, raft, said};

/// Node `id`, as a user whose home is the folder `home` of the hosts.
fn node(hosts: &Hosts, id: u64, home: &str) -> Command {
    let mut options = hosts.options(id);
    options.retain(|option| !option.starts_with("--key-file"));
    let mut command = raft(options);
    command.args(["--auto", hosts.election_timeout]);
    command.env("HOME", hosts.path(home));
    command.env_remove("XDG_STATE_HOME");
    command
}

fn start(hosts: &Hosts, id: u64, home: &str) -> Node {
    fs::create_dir_all(hosts.path(home)).expect("a home");
    Node::spawn(node(hosts, id, home), id, hosts.state_dir(id))
}

fn mode(path: &str) -> u32 {
    fs::metadata(path).expect(path).permissions().mode() & 0o777
}

#[test]
fn the_nodes_of_one_user_share_a_private_key_and_admit_no_other_user() {
    let hosts = Hosts::new(3);
    let mut nodes = Vec::from([1, 2, 3].map(|id| start(&hosts, id, "home")));
    leader(&nodes);
    let key = hosts.path("home/.raft-key");
    assert_eq!(mode(&key), 0o600);
    for node in &nodes {
        assert_eq!(hosts.ask(node.id, &["wait", "--ready"]).0, Some(0));
    }

    nodes.pop();
    fs::rename(hosts.state_dir(3), hosts.path("real-3")).expect("a directory");
    let stranger = start(&hosts, 3, "other");
    stranger.line(&["unauthentic", &hosts.path("other/.raft-key"), "--key-file"]);
    nodes[0].line(&["unauthentic", &key, "--key-file"]);
    let status = stranger.status().expect("a status");
    assert!(status.leader.is_none() && status.log.expect("a log").last.0 == 0);
}

#[test]
fn a_node_without_a_home_names_the_file_and_each_remedy_works() {
    let hosts = Hosts::new(1);
    let homeless = || {
        let mut command = node(&hosts, 1, "missing");
        command.arg("--exit");
        command
    };
    let (code, _, error) = said(&mut homeless());
    assert_eq!(code, Some(78), "{error}");
    let file = hosts.path("missing/.raft-key");
    for part in [&file, "XDG_STATE_HOME", "raft keygen", "--key-file"] {
        assert!(error.contains(part), "{error}");
    }
    assert!(!hosts.state_dir(1).exists());

    for command in [
        homeless().args(["--key-file", &hosts.path("key")]),
        homeless().arg("--insecure"),
        homeless().env("XDG_STATE_HOME", hosts.path("state")),
    ] {
        let (code, _, error) = said(command);
        assert_eq!(code, Some(0), "{error}");
    }
    assert_eq!(mode(&hosts.path("state")), 0o700);
    assert_eq!(mode(&hosts.path("state/raft-key")), 0o600);
    assert!(!Path::new(&hosts.path("missing")).exists());
}

#[test]
fn a_key_file_that_another_user_can_read_is_refused() {
    const NOBODY: u32 = 65534;
    let hosts = Hosts::new(1);
    let key = hosts.path(".raft-key");
    Keyring::write_new(key.as_ref()).expect("a key");
    let assert_refused = |cause: &str| {
        let (code, _, error) = said(node(&hosts, 1, "").arg("--exit"));
        assert_eq!(code, Some(78), "{error}");
        assert!(error.contains(cause) && error.contains(&key), "{error}");
    };
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).expect("a mode");
    assert_refused("chmod 600");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).expect("a mode");
    if chown(&key, Some(NOBODY), None).is_err() {
        return skip("root");
    }
    assert_refused("belongs to another user");
}
