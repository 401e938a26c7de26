//! Secrets follow their files without a signal, and `raft reload` tells the truth about them.

use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::process::Command;

use raft_driver_mio::control::{Request, client};
use raft_driver_mio::start;

use crate::common::PATIENCE;
use crate::common::cluster::Cluster;
use crate::common::hosts::{Hosts, Node, raft, said};

/// The text of a key file with these ids.
fn keys(ids: &[u8]) -> String {
    let line = |id: &u8| format!("{id}:{}\n", id.to_string().repeat(64));
    ids.iter().map(line).collect()
}

fn start_with(hosts: &Hosts, variables: &[(&str, String)]) -> Node {
    let address = hosts.address(1);
    let password = hosts.path("password");
    let mut command = hosts.member(
        "node",
        1,
        &["--kv", &address, "--kv-password-file", &password],
    );
    command.envs(variables.iter().cloned());
    let node = Node::spawn(command, 1, hosts.state_dir(1));
    node.line(&["event=lease_gained"]);
    // From then on, the node watches its files.
    crate::common::wait_until("it reloads", || !reload(hosts).1.contains("still starting"));
    node
}

fn start_node(ids: &[u8]) -> (Hosts, Node) {
    let hosts = Hosts::new(1);
    hosts.write_secret("key", &keys(ids));
    hosts.write_secret("password", "first\n");
    let node = start_with(&hosts, &[]);
    (hosts, node)
}

fn reload(hosts: &Hosts) -> (Option<i32>, String) {
    let (status, text, error) = hosts.ask(1, &["reload"]);
    (status, text + &error)
}

fn accepts(hosts: &Hosts, password: &str) -> bool {
    let url = format!("--kv=redis://:{password}@{}", hosts.address(1));
    said(&mut raft(["kv", "del", "a", &url])).0 == Some(0)
}

#[test]
fn the_first_line_has_the_version_and_the_cluster() {
    let hosts = Hosts::new(1);
    let mut command = hosts.member("node", 1, &["--cluster=billing", "--exit"]);
    let (_, _, log) = said(command.env("RAFT_UNKNOWN", "1"));
    let expected = format!(
        "event=starting node=1 version={} cluster=billing",
        env!("CARGO_PKG_VERSION")
    );
    assert!(
        log.lines().next().expect("a line").ends_with(&expected),
        "{log}"
    );
}

#[test]
fn secrets_follow_a_swapped_link() {
    let hosts = Hosts::new(1);
    // As Kubernetes does it. A secret from a literal has no line break.
    let mount = |version: &str, ids: &[u8], password: &str| {
        fs::create_dir(hosts.path(version)).expect("a directory");
        hosts.write_secret(&format!("{version}/key"), &keys(ids));
        hosts.write_secret(&format!("{version}/password"), password);
        symlink(version, hosts.path("next")).expect("a link");
        fs::rename(hosts.path("next"), hosts.path("..data")).expect("a link");
    };
    mount("old", &[1], "first\n");
    fs::remove_file(hosts.path("key")).expect("a file");
    for name in ["key", "password"] {
        symlink(format!("..data/{name}"), hosts.path(name)).expect("a link");
    }
    let node = start_with(&hosts, &[]);
    mount("new", &[1, 2], "second");
    fs::remove_dir_all(hosts.path("old")).expect("a directory");
    node.line(&["event=keys_replaced", "seals_with=1 opens=1,2"]);
    node.line(&["event=reloaded", "trigger=file changed=password"]);
    assert!(accepts(&hosts, "second") && !accepts(&hosts, "first"));
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "its temporary directory is private")]
fn a_password_that_all_users_can_read_is_refused_at_the_start_and_at_a_reload() {
    let hosts = Hosts::new(1);
    let set_mode = |name, mode| {
        fs::set_permissions(hosts.path(name), Permissions::from_mode(mode)).expect("a mode")
    };
    let address = hosts.address(1);
    let password = hosts.path("password");
    let options = ["--kv", &address, "--kv-password-file", &password];
    hosts.write_secret("password", "first");
    for (folder, file, is_insecure, is_accepted) in [
        (0o755, 0o644, "false", false),
        (0o711, 0o604, "false", false),
        (0o755, 0o602, "false", false),
        (0o755, 0o644, "true", true),
        (0o750, 0o644, "false", true),
        (0o755, 0o660, "false", true),
    ] {
        set_mode("", folder);
        set_mode("password", file);
        let mut command = raft(["check-config"]);
        command.args(&hosts.options(1)[1..]).args(options);
        let (status, _, error) = said(command.env("RAFT_INSECURE", is_insecure));
        assert_eq!(
            status == Some(0),
            is_accepted,
            "{folder:o} {file:o}: {error}"
        );
        assert!(
            is_accepted || error.contains("run: chmod o-rwx /"),
            "{error}"
        );
    }
    let node = start_with(&hosts, &[("RAFT_INSECURE", "false".to_owned())]);
    set_mode("password", 0o644);
    fs::write(&password, "second").expect("a file");
    node.line(&[
        "event=reload_failed",
        "trigger=file",
        "every user of this host can read or change it",
    ]);
    assert!(accepts(&hosts, "first"));
    set_mode("password", 0o640);
    node.line(&["event=reloaded", "trigger=file changed=password"]);
    assert!(accepts(&hosts, "second"));
}

#[test]
fn a_path_is_expanded_only_once_at_a_reload() {
    let hosts = Hosts::new(1);
    hosts.write_secret("pass$word", "first");
    let address = hosts.address(1);
    let password = hosts.path("pass$$word");
    let node = hosts.start(1, &["--kv", &address, "--kv-password-file", &password]);
    crate::common::wait_until("it reloads", || {
        !reload(&hosts).1.contains("still starting") && accepts(&hosts, "first")
    });
    hosts.write_secret("pass$word", "second");
    assert_eq!(reload(&hosts).0, Some(0));
    node.line(&["event=reloaded", "changed=password"]);
    assert!(accepts(&hosts, "second"));
}

#[test]
fn an_invalid_file_holds_up_no_other_and_a_change_can_be_undone() {
    let (hosts, node) = start_node(&[1]);
    hosts.write_secret("password", "");
    // As `cat` joins a file without its final line break to one from `raft keygen`.
    hosts.write_secret(
        "key",
        &format!("{}# raft key file\n{}", keys(&[1]).trim_end(), keys(&[2])),
    );
    node.line(&["event=reload_failed", "is empty"]);
    node.line(&["event=keys_replaced", "opens=1,2"]);
    assert!(accepts(&hosts, "first"));
    hosts.write_secret("password", "sec");
    hosts.write_secret("key", &keys(&[1]));
    node.line(&["event=reloaded", "changed=password"]);
    assert!(node.line(&["event=keys_replaced"]).ends_with("opens=1"));
    assert!(accepts(&hosts, "sec"));
}

#[test]
fn a_stalled_writer_changes_nothing_until_it_closes_the_file_or_the_operator_reloads() {
    let (hosts, node) = start_node(&[2, 1]);
    // Its first line alone is a valid step of a rotation.
    let mut file = File::create(hosts.path("key")).expect("a file");
    file.write_all(keys(&[2]).as_bytes()).expect("written");
    node.line(&["event=reload_failed", "trigger=file", "still writing"]);
    assert_eq!(reload(&hosts).1.lines().next(), Some("changed: keys"));
    assert!(node.line(&["event=keys_replaced"]).ends_with("opens=2"));
    file.write_all(keys(&[1, 3]).as_bytes()).expect("written");
    drop(file);
    let replaced = node.line(&["event=keys_replaced"]);
    assert!(replaced.ends_with("opens=2,1,3"), "{replaced}");
}

#[test]
fn a_link_to_a_file_that_is_still_open_changes_nothing() {
    let (hosts, node) = start_node(&[1]);
    fs::create_dir(hosts.path("new")).expect("a directory");
    let mut file = File::create(hosts.path("new/password")).expect("a file");
    file.write_all(b"sec").expect("written");
    symlink("new/password", hosts.path("next")).expect("a link");
    fs::rename(hosts.path("next"), hosts.path("password")).expect("a link");
    let line = node.line(&["event=reload", "trigger=file"]);
    assert!(line.contains("still writing"), "{line}");
    assert!(accepts(&hosts, "first"));
    file.write_all(b"ond").expect("written");
    drop(file);
    node.line(&["event=reloaded", "changed=password"]);
    assert!(accepts(&hosts, "second"));
}

#[test]
fn a_named_pipe_is_refused_and_blocks_no_later_reload() {
    let (hosts, node) = start_node(&[1]);
    for (name, text) in [("key", &*keys(&[1, 2])), ("password", "second\n")] {
        fs::remove_file(hosts.path(name)).expect("a file");
        let made = Command::new("mkfifo").arg(hosts.path(name)).status();
        assert!(made.expect("mkfifo").success());
        let (status, error) = reload(&hosts);
        assert!(
            status == Some(1) && error.contains("regular file"),
            "{error}"
        );
        fs::remove_file(hosts.path(name)).expect("a pipe");
        hosts.write_secret(name, text);
        node.line(&["event=reloaded", &format!("trigger=file changed={name}")]);
    }
}

#[test]
fn a_reload_reports_exactly_what_changed() {
    let (hosts, node) = start_node(&[1]);
    hosts.write_secret("key", &format!("# The same key.\n{}", keys(&[1])));
    hosts.write_secret("password", "first\r\n");
    let same = "nothing changed: the node was up to date\nkeys: encrypts with 1, accepts 1\nkey fingerprints: 1=4a3c77c9\n";
    assert_eq!(reload(&hosts), (Some(0), same.to_owned()));

    // The password changes only in a reload that succeeds. While its file is open, it does not
    // change by itself.
    let mut password = File::create(hosts.path("password")).expect("a file");
    password.write_all(b"second").expect("written");
    hosts.write_secret("key", "1:short\n");
    let (status, text) = reload(&hosts);
    assert!(status == Some(1) && text.contains("line 1"), "{text}");
    assert!(accepts(&hosts, "first"));
    hosts.write_secret("key", &keys(&[1]));
    assert_eq!(reload(&hosts).1.lines().next(), Some("changed: password"));
    node.line(&["event=reloaded", "trigger=command changed=password"]);
    assert_eq!(reload(&hosts), (Some(0), same.to_owned()));
    assert!(!node.log().contains("keys_replaced"));

    // Another key under the same id.
    hosts.write_secret("key", &format!("1:{}\n", "ab".repeat(32)));
    let (status, text) = reload(&hosts);
    assert_eq!(status, Some(0));
    assert!(text.ends_with("\nkey fingerprints: 1=9553f61c\n"), "{text}");
    node.line(&["event=reloaded", "changed=keys"]);
}

#[test]
fn a_credential_follows_its_original_or_fails_the_reload() {
    let hosts = Hosts::new(1);
    fs::create_dir(hosts.path("etc")).expect("a directory");
    for (name, text) in [("key", &*keys(&[1])), ("password", "first\n")] {
        hosts.write_secret(name, text);
    }
    hosts.write_secret("etc/key", &keys(&[1]));
    hosts.write_secret("etc/password", "not the original\n");
    let variables = [
        ("CREDENTIALS_DIRECTORY", hosts.path("")),
        ("CONFIGURATION_DIRECTORY", hosts.path("etc")),
    ];
    let node = start_with(&hosts, &variables);
    hosts.write_secret("etc/key", &keys(&[1, 2]));
    node.line(&["event=keys_replaced", "opens=1,2"]);
    let (status, text) = reload(&hosts);
    assert_eq!(status, Some(1));
    assert!(
        text.contains("credential `password` cannot be reloaded") && !text.contains("`key`"),
        "{text}"
    );
    assert!(accepts(&hosts, "first"));
    assert_eq!(node.log().matches("keys_replaced").count(), 1);
}

#[test]
fn commands_wait_until_the_node_uses_a_new_password() {
    let (hosts, _node) = start_node(&[1]);
    let file = hosts.path("password");
    let backup = hosts.path("backup");
    let store = ["--kv", &hosts.address(1), "--kv-password-file", &file];
    for (password, command) in [
        ("second", &["kv", "del", "a"][..]),
        ("third", &["backup", &backup]),
    ] {
        hosts.write_secret("new", password);
        fs::rename(hosts.path("new"), &file).expect("a file");
        let (status, _, error) = said(raft(command).args(store));
        assert_eq!(status, Some(0), "{error}");
    }
    assert!(accepts(&hosts, "third") && !accepts(&hosts, "second"));
}

#[test]
fn a_hook_gets_the_password_file_that_the_node_follows() {
    let hosts = Hosts::new(1);
    for directory in ["etc", "credentials"] {
        fs::create_dir(hosts.path(directory)).expect("a directory");
        hosts.write_secret(&format!("{directory}/password"), "first\n");
    }
    let hook = hosts.path("hook");
    let seen = hosts.path("seen");
    let script = format!("#!/bin/sh\necho \"$RAFT_KV_PASSWORD_FILE\" >> {seen}\n");
    fs::write(&hook, script).expect("a file");
    fs::set_permissions(&hook, Permissions::from_mode(0o700)).expect("a mode");
    let config = hosts.path("config");
    let configure = |file: &str| {
        fs::write(&config, format!("kv-password-file = '{file}'")).expect("a file");
    };
    let wait_for_hook = |file: &str| {
        crate::common::wait_until(file, || {
            fs::read_to_string(&seen).is_ok_and(|text| text.contains(&hosts.path(file)))
        });
    };
    configure("$CREDENTIALS_DIRECTORY/password");
    let address = hosts.address(1);
    let options = ["--kv", &address, "--config", &config, "--on-change", &hook];
    let mut command = hosts.member("node", 1, &options);
    command.env("CREDENTIALS_DIRECTORY", hosts.path("credentials"));
    command.env("CONFIGURATION_DIRECTORY", hosts.path("etc"));
    let node = Node::spawn(command, 1, hosts.state_dir(1));
    wait_for_hook("etc/password");

    hosts.write_secret("other", "second\n");
    configure(&hosts.path("other"));
    assert_eq!(reload(&hosts).0, Some(0));
    assert_eq!(hosts.ask(1, &["kv", "del", "a"]).0, Some(0));
    node.signal(rustix::process::Signal::TERM);
    wait_for_hook("other");
}

#[test]
fn pending_reloads_are_limited_and_block_no_other_request() {
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    let mut settings = cluster.members[0].settings(true);
    settings.control_socket = true;
    let dir = settings.state_dir.clone();
    let node = start(settings).expect("a node");
    let error = client::ask(&dir, &Request::Reload).expect_err("nobody reloads");
    assert!(error.to_string().contains("does not reload"), "{error}");

    // The test plays the binary, whose reload takes long.
    let requests = node.reload_requests();
    node.status().expect("it has taken the command");
    let clients = [(); 8].map(|()| {
        let mut client = UnixStream::connect(dir.join("control.sock")).expect("a socket");
        client.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let lines = b"{\"command\":\"reload\"}\n{\"command\":\"pause\"}\n";
        client.write_all(lines).expect("sent");
        client
    });
    assert!(!client::status(&dir).expect("a status").paused);
    let error = client::ask(&dir, &Request::Reload).expect_err("one too many");
    assert!(error.to_string().starts_with("8 reloads"), "{error}");
    for request in requests.iter().take(8) {
        node.respond_to_reload(request, &"done".into());
    }
    for client in clients {
        let lines = BufReader::new(client).lines().map_while(Result::ok);
        let lines: Vec<_> = lines.take(2).collect();
        assert_eq!(lines, ["\"done\"", "{\"ok\":true}"]);
    }
}
