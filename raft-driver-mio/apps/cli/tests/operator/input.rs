//! Variations in how people type values and how editors save files.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::QUICK;
use crate::common::hosts::{Hosts, raft, said};

/// The text as an editor on Windows saves it.
fn saved(text: &str) -> String {
    format!("\u{feff}{}\r\n\r\n", text.replace('\n', "\r\n"))
}

fn succeeds(command: &mut Command) -> String {
    let (code, text, words) = said(command);
    assert_eq!(code, Some(0), "{command:?}: {words}");
    text
}

fn pipe(text: &str) -> std::io::PipeReader {
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(text.as_bytes()).expect("free space");
    reader
}

#[test]
fn values_mean_the_same_as_flags_variables_and_keys() {
    let check = || raft(["check-config", "--state-dir=none", "--insecure"]);
    let plain = "--cluster=a --id=1 --listen=127.0.0.1:1 --peer=2=127.0.0.1:2,3=127.0.0.1:3 --prefer=1,2 --election-timeout=90s";
    let expected = succeeds(check().args(plain.split(' ')));
    let typed = [
        ("cluster", "a"),
        ("id", " 1"),
        ("listen", "localhost:1"),
        ("peer", "2 = 127.0.0.1:2, 3=localhost:3,"),
        ("prefer", "1, 2"),
        ("election-timeout", "1m30s"),
        ("http", "http://localhost:4/"),
        ("kv", "redis://localhost:5/0"),
        ("kv-max-memory", "64 MiB"),
        ("log-level", "WARNING"),
        ("log-format", "JSON"),
    ];
    let flags = typed.map(|(name, value)| format!("--{name}={value}"));
    assert_eq!(succeeds(check().args(flags)), expected);
    let typed = typed.map(|(name, value)| (name.replace('-', "_"), value));
    let variables = typed.iter().map(|(name, value)| {
        (
            format!("RAFT_{}", name.to_uppercase()),
            format!("{value}\r"),
        )
    });
    assert_eq!(succeeds(check().envs(variables)), expected);
    let file = saved(
        &typed
            .map(|(name, value)| format!("{name} = {value:?}\n"))
            .concat(),
    );
    let mut command = check();
    command
        .arg("--config=/dev/stdin")
        .stdin(pipe(&file))
        .env("RAFT_ID", "");
    assert_eq!(succeeds(&mut command), expected);
}

#[test]
fn a_quoted_or_padded_data_directory_is_refused_as_a_flag_a_variable_and_a_key() {
    let check = || raft(["check-config", "--id=1", "--listen=127.0.0.1:1", "--alone"]);
    for dir in ["\"/none\"", " /none", "/none\r"] {
        let mut flag = check();
        let mut variable = check();
        let mut key = check();
        flag.arg(format!("--state-dir={dir}"));
        variable.env("RAFT_STATE_DIR", dir);
        key.arg("--config=/dev/stdin")
            .stdin(pipe(&format!("state-dir = {dir:?}")));
        for mut command in [flag, variable, key] {
            let (code, _, error) = said(&mut command);
            assert!(
                code == Some(78) && error.contains("state-dir: the path has quotes or white space"),
                "{command:?}: {error}"
            );
        }
    }
}

#[test]
fn a_switch_is_set_by_the_usual_words() {
    for (value, status) in [
        ("1", 0),
        ("Yes", 0),
        ("on\r", 0),
        ("0", 78),
        ("", 78),
        ("maybe", 2),
    ] {
        let mut command = raft([
            "check-config",
            "--id=1",
            "--listen=localhost:1",
            "--state-dir=none",
        ]);
        let (code, _, words) = said(command.env("RAFT_ALONE", value));
        assert_eq!(code, Some(status), "{value}: {words}");
    }
}

#[test]
fn keys_passwords_and_backups_survive_an_editor_and_a_pipe() {
    let hosts = Hosts::new(1);
    let [key, password, backup] = ["key", "password", "backup"].map(|name| hosts.path(name));
    let read = |path| fs::read_to_string(path).expect("a file");
    fs::write(&key, saved("# a comment") + &saved(&read(&key))).expect("a file");
    fs::write(&password, saved("a/b\n")).expect("a file");
    let node = hosts.start(
        1,
        &[
            QUICK,
            "--kv",
            &hosts.address(1),
            "--kv-password-file",
            &password,
        ],
    );
    node.wait_for_log("kv_ready");
    let url = format!("redis://:a%2Fb@{}/0", hosts.address(1));
    let client = |arguments: &[&str]| raft([arguments, &["--kv", &url]].concat());
    let value = "\u{feff} $HOME\r\n";
    succeeds(&mut client(&["kv", "set", "a", value]));
    succeeds(client(&["backup", "~/backup"]).env("HOME", hosts.dir.path()));
    succeeds(client(&["backup", "before #42.jsonl"]).current_dir(hosts.dir.path()));
    succeeds(&mut raft(["verify", &hosts.path("before #42.jsonl")]));
    let text = saved(&read(&backup));
    fs::write(&backup, &text).expect("a file");
    for source in [&backup, "-", "/dev/stdin"] {
        succeeds(&mut client(&["kv", "del", "a"]));
        let cut = pipe(text.lines().next().expect("a key"));
        assert_eq!(said(client(&["restore", "-"]).stdin(cut)).0, Some(1));
        assert_eq!(said(&mut client(&["kv", "get", "a"])).0, Some(1));
        assert_eq!(
            succeeds(client(&["restore", "--same-cluster", source]).stdin(pipe(&text))),
            "1 keys\n"
        );
        assert_eq!(
            succeeds(&mut client(&["kv", "get", "a"])),
            format!("{value}\n")
        );
    }
}

#[test]
fn a_data_directory_is_expanded_unless_it_exists_as_written() {
    for name in ["~", "$HOME", "${HOME}"] {
        let hosts = Hosts::new(1);
        let dir = hosts.dir.path();
        fs::create_dir(dir.join("home")).expect("a directory");
        let text = format!("id = 1\nalone = 1\nlisten = 'localhost:0'\nstate-dir = '{name}/raft'");
        fs::write(dir.join("file"), text).expect("a file");
        let node = || {
            let mut command = raft(["node", "--config=file", "--exit"]);
            command.current_dir(dir).env("HOME", dir.join("home"));
            command
        };
        let (code, _, words) = said(node().arg("--init").env("HOME", ""));
        assert!(
            code == Some(78) && words.contains("HOME is not set"),
            "{words}"
        );
        succeeds(node().arg("--init"));
        assert!(dir.join("home/raft/state").exists() && !dir.join(name).exists());
        // An earlier release made the state there.
        fs::rename(dir.join("home"), dir.join(name)).expect("a directory");
        succeeds(&mut node());
    }
    let mut check = raft(["check-config", "--id=1", "--alone", "--listen=localhost:1"]);
    succeeds(
        check
            .arg("--state-dir=$STATE_DIRECTORY")
            .env_remove("STATE_DIRECTORY"),
    );
}

#[test]
fn a_shell_reads_the_path_in_a_printed_command_as_one_word() {
    let hosts = Hosts::new(1);
    let dir = hosts.dir.path();
    let name = "-it's a *; $(b)";
    let error = |more: &[&str]| {
        let mut node = raft(["node", "--id=1", "--listen=localhost:0"]);
        said(
            node.arg(format!("--state-dir={name}"))
                .args(more)
                .current_dir(dir),
        )
        .2
    };
    let shell = |script: &str| succeeds(Command::new("sh").args(["-c", script]).current_dir(dir));
    let words = error(&[]);
    let command = words.split('`').nth(1).expect("a command");
    let last = shell(&format!("raft() {{ printf %s \"$5\"; }}; {command}"));
    assert_eq!(last, format!("./{name}"));

    let key = dir.join(name);
    fs::rename(dir.join("key"), &key).expect("a file");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).expect("a mode");
    let words = error(&[&format!("--key-file={name}")]);
    shell(words.split_once("run: ").expect("a command").1);
    assert!(raft_driver_mio::Keyring::read(&key).is_ok());
}

#[test]
fn an_option_below_the_last_node_is_told_where_it_belongs() {
    let hosts = Hosts::new(1);
    let file = hosts.path("cluster.toml");
    for (key, remedy) in [
        ("stop-signal-to", "move it above the first [[node]]"),
        ("health_cmd", "move it above the first [[node]]"),
        ("hostname", "use id, address, host"),
    ] {
        let text = format!("[[node]]\nid = 1\naddress = '127.0.0.1:1'\n{key} = 'main'\n");
        std::fs::write(&file, text).expect("a file");
        let (code, _, error) = said(&mut raft(["check-config", "--config", &file]));
        assert!(
            code == Some(78) && error.contains(key) && error.contains(remedy),
            "{error}"
        );
    }
}
