//! The Debian package refuses to upgrade a node that would no longer start.
#![cfg(target_os = "linux")]

use std::fs;
use std::process::Command;

use crate::common::directory;
use crate::common::hosts::said;

const CONFIG: &str = "etc/raft/cluster.toml";
const DROP_IN: &str = "etc/systemd/system/raft.service.d/own.conf";

/// The error of the package's `preinst` on a host with these files, or `None` if it accepts the
/// upgrade.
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
fn a_node_without_a_key_is_not_upgraded() {
    let current = include_str!("../../deploy/cluster.toml");
    let open = &*current.replace("\nkey-file", "\n# key-file");
    let with = |line: &str| format!("{line}\n{open}");
    for (config, drop_in, is_refused) in [
        (open, "", true),
        (&with("insecure = false"), "", true),
        (&with("kv-tls-key-file = \"/etc/tls.key\""), "", true),
        (current, "ExecStart=raft node --config=/etc/open.toml", true),
        (open, "ExecStart=raft exec -- job --insecure", true),
        (open, "ExecStart=raft exec -- job --key-file /etc/key", true),
        (current, "", false),
        (&with("insecure = true"), "", false),
        (&with("key_file='/etc/key'"), "", false),
        (open, "Environment=\"RAFT_INSECURE=1\"", false),
        (open, "Environment=XDG_STATE_HOME=/var/lib/raft/keys", false),
        (open, "ExecStart=raft node --insecure", false),
        (open, "ExecStart=raft node --key-file /etc/key", false),
        (open, "EnvironmentFile=-/etc/variables", false),
    ] {
        let files = [
            ("etc/variables", "RAFT_KEY_FILE=/etc/key"),
            ("etc/open.toml", open),
            (CONFIG, config),
            (DROP_IN, drop_in),
        ];
        let error = refusal("0.2.0-1", &files);
        assert_eq!(error.is_some(), is_refused, "{drop_in}\n{config}");
        assert!(error.is_none_or(|error| error.contains("raft keygen")));
    }
    assert_eq!(refusal("0.3.0-1", &[(CONFIG, open)]), None);
    assert_eq!(refusal("0.2.0-1", &[]), None, "it has no configuration");
}
