//! The Debian package refuses to upgrade a node that would no longer start.
#![cfg(target_os = "linux")]

use std::fs;
use std::process::Command;

use crate::common::directory;
use crate::common::hosts::said;

const CONFIG: &str = "etc/raft/cluster.toml";
const DROP_IN: &str = "etc/systemd/system/raft.service.d/own.conf";
const KEY: (&str, &str) = ("etc/raft/key", "");

/// The error of the package's `preinst` on a host with these files, or `None` if it accepts the upgrade.
fn refusal(from: &str, files: &[(&str, &str)]) -> Option<String> {
    let root = directory();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, format!("{text}\n")).expect("a file");
    }
    let mut script = Command::new("sh");
    script.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/deploy/debian/preinst"
    ));
    let (status, _, error) = said(script.args(["upgrade", from]).env("DPKG_ROOT", root.path()));
    assert_eq!(status == Some(0), error.is_empty(), "{error}");
    (status != Some(0)).then_some(error)
}

#[test]
fn a_store_without_a_password_is_not_upgraded() {
    let current = include_str!("../../deploy/cluster.toml");
    let open = &*current.replace("\nkv-password-file", "\n# kv-password-file");
    let no_store = &*open.replace("\nkv =", "\n# kv =");
    let with = |line: &str| format!("{line}\n{open}");
    for (config, drop_in, is_refused) in [
        (open, "", true),
        (&with("insecure = false"), "", true),
        (no_store, "Environment=RAFT_KV=127.0.0.1:6379", true),
        (no_store, "ExecStart=raft node --kv 127.0.0.1:6379", true),
        (
            no_store,
            "ExecStart=raft node --config=/etc/open.toml",
            true,
        ),
        (open, "ExecStart=raft exec -- job --insecure", true),
        (current, "", false),
        (no_store, "", false),
        (
            no_store,
            "ExecStart=raft exec -- job --kv 127.0.0.1:6379",
            false,
        ),
        (&with("insecure = true"), "", false),
        (&with("kv_password_file='/etc/secret'"), "", false),
        (open, "Environment=\"RAFT_INSECURE=1\"", false),
        (open, "ExecStart=raft node --insecure", false),
        (open, "EnvironmentFile=-/etc/variables", false),
    ] {
        let variables = ("etc/variables", "RAFT_KV_PASSWORD_FILE=/etc/secret");
        let others = [KEY, variables, ("etc/open.toml", open)];
        let files = [&others[..], &[(CONFIG, config), (DROP_IN, drop_in)]].concat();
        let error = refusal("0.1.8-1", &files);
        assert_eq!(error.is_some(), is_refused, "{drop_in}\n{config}");
        assert!(error.is_none_or(|it| it.contains("AUTH default PASSWORD")));
    }
    assert_eq!(refusal("0.2.0-1", &[KEY, (CONFIG, open)]), None);
    assert_eq!(refusal("0.1.8-1", &[(CONFIG, open)]), None, "it never ran");
}

#[test]
fn a_node_behind_a_proxy_without_a_key_is_not_upgraded() {
    for (lines, is_refused) in [
        ("[[node]]\naddress = \"proxy.example:7402\"", true),
        ("peer = \"2=127.0.0.1:7402,3=10.0.0.3:7400\"", true),
        ("peer = [\"2=localhost:7402\", \"3=10.0.0.3:7400\"]", true),
        (
            "[[node]]\naddress = \"[::1]:7402\"\nkv-address = \"host:1\"",
            false,
        ),
        ("key-file = \"/etc/key\"\npeer = \"3=10.0.0.3:7400\"", false),
    ] {
        let error = refusal("0.1.8-1", &[KEY, (CONFIG, lines)]);
        assert_eq!(error.is_some(), is_refused, "{lines}");
        assert!(error.is_none_or(|it| it.contains("raft keygen")));
    }
}
