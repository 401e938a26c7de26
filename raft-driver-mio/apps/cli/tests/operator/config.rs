//! Options on the command line, in the environment and in the configuration file.

use std::assert_matches;
use std::fs;

use raft_driver_mio::raft_core::NodeId;
use rustix::process::Signal;

use crate::common::hosts::{Hosts, Node, leader, raft, said};

/// Writes a file for all three nodes. It names no state directory, because all nodes run on this
/// host.
fn for_all(hosts: &Hosts) -> String {
    let mut text = format!(
        "cluster = \"shared\"\nkey-file = {:?}\nelection-timeout = \"1s\"\nheartbeat = \"40ms\"\n",
        hosts.path("key")
    );
    for id in 1..=3 {
        let address = hosts.address(id);
        let witness = id == 3;
        text += &format!("[[node]]\nid = {id}\naddress = {address:?}\nwitness = {witness}\n");
    }
    let file = hosts.path("cluster.toml");
    fs::write(&file, text).expect("a file");
    file
}

#[test]
fn nodes_on_all_hosts_share_one_file() {
    let hosts = Hosts::new(3);
    let file = for_all(&hosts);
    let start = |id: u64| {
        let id_option = format!("--id={id}");
        let state = hosts.path(id);
        let command = [
            "node",
            "--config",
            &file,
            &id_option,
            "--state-dir",
            &state,
            "--init",
        ];
        Node::spawn(raft(command), id, state)
    };
    let nodes: Vec<Node> = (1..=3).map(start).collect();
    assert_ne!(leader(&nodes), 3, "a witness leads");
    for node in &nodes {
        let status = node.status().expect("a status");
        assert_eq!(
            (status.cluster.as_str(), status.node_id),
            ("shared", NodeId(node.id))
        );
        assert_eq!(status.listen.to_string(), hosts.address(node.id));
        assert_eq!(status.witness, node.id == 3);
        assert_eq!(status.peers.len(), 2);
    }
}

#[test]
fn errors_in_a_file_for_all_hosts_name_the_place_and_the_remedy() {
    let hosts = Hosts::new(3);
    let file = for_all(&hosts);
    let good = fs::read_to_string(&file).expect("a file");
    let state = hosts.path(1);
    let run = |text: &str, more: &[&str]| {
        fs::write(&file, text).expect("a file");
        let command = ["node", "--config", &file, "--state-dir", &state, "--init"];
        let (status, _, words) = said(raft(command).args(more));
        assert_eq!(status, Some(78), "{words}");
        assert!(
            !fs::exists(&state).expect("a readable directory"),
            "it made state"
        );
        words
    };
    let two = format!("\"{}\"", hosts.address(2));
    let of_two = format!("--peer=2={}", hosts.address(2));
    for (text, more, parts) in [
        (good.clone(), vec!["--id=4"], ["id: 4", "1, 2, 3"]),
        (good.clone(), vec![], ["pass --id", "`host`"]),
        (
            good.clone(),
            vec!["--id=1", &of_two],
            ["[[node]]", "remove either"],
        ),
        (
            format!("id = 1\n{good}"),
            vec![],
            ["cluster.toml: id:", "[[node]]"],
        ),
        (
            format!("witness = true\n{good}"),
            vec!["--id=1"],
            ["witness:", "per node"],
        ),
        (
            good.replace("id = 2", "id = 1"),
            vec!["--id=1"],
            ["two nodes have the id 1", "cluster.toml"],
        ),
        (
            good.replace(&two, "\"beta\""),
            vec!["--id=1"],
            ["node 2", "`beta`"],
        ),
        (
            good.replace(&two, &format!("\"{}\"", hosts.address(3))),
            vec!["--id=1"],
            ["2 and 3", &hosts.address(3)],
        ),
        (
            good.replace("witness", "wittness"),
            vec!["--id=1"],
            ["wittness", "cluster.toml"],
        ),
    ] {
        let words = run(&text, &more);
        assert!(
            parts.iter().all(|part| words.contains(part)),
            "{words} does not contain all of {parts:?}"
        );
    }
}

#[test]
fn the_command_line_has_precedence_over_the_environment_and_the_file() {
    let hosts = Hosts::new(3);
    let file = hosts.path("node.toml");
    fs::write(&file, "cluster = \"file\"\nid = 7\nheartbeat = \"20ms\"\n").expect("a file");
    let peers = format!("2={},3={}", hosts.address(2), hosts.address(3));
    let mut command = raft(["node", "--id=1", "--init"]);
    command
        .env("RAFT_CONFIG", &file)
        .env("RAFT_CLUSTER", "environment")
        .env("RAFT_ID", "9")
        .env("RAFT_LISTEN", hosts.address(1))
        .env("RAFT_PEER", peers)
        .env("RAFT_STATE_DIR", hosts.path(1))
        .env("RAFT_KEY_FILE", hosts.path("key"))
        .env("RAFT_WITNESS", "true")
        .env("RAFT_LOG_FORMAT", "json");
    let node = Node::spawn(command, 1, hosts.path(1));
    let ready = node.line(&["\"event\":\"ready\""]);
    let ready: serde_json::Value = serde_json::from_str(&ready).expect("JSON");
    assert_eq!(ready["node"], 1);
    let mut status = raft(["status", "--json"]);
    status.env("RAFT_STATE_DIR", hosts.path(1));
    let (code, json, words) = said(&mut status);
    assert_eq!(code, Some(2), "{words}");
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(
        (&json["cluster"], &json["node_id"]),
        (&"environment".into(), &1.into())
    );
    assert_eq!(
        (&json["witness"], json["peers"].as_array().map(Vec::len)),
        (&true.into(), Some(2))
    );

    let mut wrong = raft(["node", "--init"]);
    wrong.env("RAFT_HEARTBEAT", "50");
    let (code, _, words) = said(&mut wrong);
    assert_eq!(code, Some(2));
    assert!(words.contains("`50` is not a valid duration"), "{words}");
}

#[test]
fn a_command_finds_its_node_by_the_file() {
    let hosts = Hosts::new(1);
    let file = hosts.path("node.toml");
    fs::write(&file, format!("state-dir = {:?}\n", hosts.path(1))).expect("a file");
    let mut node = hosts.start(1, &[]);
    node.line(&["event=lease_gained"]);
    let (code, text, words) = said(&mut raft(["status", "--config", &file]));
    assert_eq!(code, Some(0), "{words}");
    assert!(text.contains("node 1 at "), "{text}");
    let (code, _, words) = said(&mut raft(["status"]));
    assert_eq!(code, Some(78));
    assert!(words.contains("pass --state-dir"), "{words}");
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    assert_eq!(hosts.ask(1, &["status"]).0, Some(3));
}

#[test]
fn check_config_checks_all_nodes_and_starts_nothing() {
    let hosts = Hosts::new(3);
    let file = for_all(&hosts);
    let good =
        format!("state-dir = {:?}\n", hosts.path(1)) + &fs::read_to_string(&file).expect("a file");
    let check = |text: &str| {
        fs::write(&file, text).expect("a file");
        said(&mut raft(["check-config", "--config", &file]))
    };
    let (code, text, words) = check(&good);
    assert_eq!(code, Some(0), "{words}");
    for part in [
        "shared, 3 voters, 1 may fail",
        "datagrams         encrypted",
        "heartbeat         40.0 ms",
        "election timeout  1000 ms",
        "lease             800 ms",
        "kill budget       180 ms",
        "984 ms on average after a crash, 2000 ms at most",
    ] {
        assert!(text.contains(part), "{text} does not contain {part}");
    }
    assert!(
        !fs::exists(hosts.path(1)).expect("a readable directory"),
        "it made state"
    );

    let two = hosts.address(2);
    for (text, parts) in [
        (good.replace("40ms", "400ms"), ["400ms", "--heartbeat"]),
        (
            good.replace(&two, "[::1]:7400"),
            ["[::1]:7400", "IPv4 or IPv6"],
        ),
        (
            good.replace(&two, "beta.example:7400"),
            ["node 2: ", "add `listen`"],
        ),
        (
            good.replace("key-file", "# key-file"),
            ["node 1: ", "no key"],
        ),
        (good.replace("/key\"", "/no-key\""), ["node 1: ", "no-key"]),
        (
            good.replace("id = 3", "id = 2"),
            ["node 1: ", "node 2 is named twice"],
        ),
        (
            good.replace("state-dir", "state-dri"),
            ["cluster.toml", "state-dri"],
        ),
        (
            good.clone() + "[[node]]\nid = 4\n",
            ["cluster.toml", "address"],
        ),
    ] {
        // Loopback needs no key; an address elsewhere does.
        let text = if text.contains("# key-file") {
            let other = hosts.address(1).replace("127.", "10.");
            text.replace(&hosts.address(1), &other)
        } else {
            text
        };
        let (code, out, words) = check(&text);
        assert_eq!((code, out.as_str()), (Some(78), ""), "{words}");
        assert!(
            words.starts_with("raft check-config: ")
                && parts.iter().all(|part| words.contains(part)),
            "{words} does not contain all of {parts:?}"
        );
    }
}

#[test]
fn check_config_refuses_a_grace_that_exec_refuses() {
    let hosts = Hosts::new(3);
    let file = for_all(&hosts);
    let good =
        format!("state-dir = {:?}\n", hosts.path(1)) + &fs::read_to_string(&file).expect("a file");
    let check = |more: &str, options: &[&str]| {
        fs::write(&file, more.to_owned() + &good).expect("a file");
        said(raft(["check-config", "--config", &file]).args(options))
    };
    // The lease leaves 180 ms of an election timeout of a second.
    for (more, options) in [
        ("grace = \"1s\"\n", &[][..]),
        ("grace = \"1s\"\nkill-delay = \"1s\"\n", &[]),
        ("", &["--grace=1s", "--kill-delay=1s"]),
    ] {
        let (code, text, words) = check(more, options);
        assert_eq!((code, text.as_str()), (Some(78), ""), "{words}");
        assert!(
            words.contains("node 1: grace: 1s") && words.contains("--kill-delay of at least 1.18"),
            "{words}"
        );
    }
    let (code, text, words) = check("grace = \"1s\"\nkill-delay = \"2s\"\n", &[]);
    assert_eq!(code, Some(0), "{words}");
    assert!(text.contains("kill delay        2000 ms: "), "{text}");
}

/// The check must come first, because the node would otherwise have bootstrapped before it fails.
#[test]
fn an_open_store_is_refused_before_there_is_state() {
    let hosts = Hosts::new(1);
    let options = hosts.options(1);
    let password = hosts.path("password");
    let check = |subcommand: &str, more: &[&str]| {
        let mut command = raft([subcommand]);
        let (status, _, words) = said(command.args(&options[1..]).args(more));
        (status, words)
    };
    let of_file = |path: &str| format!("--kv-password-file={path}");
    let open = "--kv=0.0.0.0:0";
    let local = "--kv=127.0.0.1:0";
    for (more, part) in [
        (&[local][..], "raft keygen --password FILE"),
        (&[open, "--insecure"], "0.0.0.0:0 is not loopback"),
        (&[local, &of_file(&password)], "raft keygen --password /"),
        (&[open, &of_file(&password)], "password: No such file"),
        (
            &[open, &of_file("$CREDENTIALS_DIRECTORY/password")],
            "LoadCredential=",
        ),
    ] {
        let (status, words) = check("node", &[&["--init"], more].concat());
        assert_eq!(status, Some(78), "{words}");
        assert!(words.contains(part), "{words}");
    }
    assert!(!hosts.state_dir(1).exists(), "it made state");
    assert_eq!(check("check-config", &[open]).0, Some(78));
    let hidden = of_file("$CREDENTIALS_DIRECTORY/password");
    assert_eq!(check("check-config", &[open, &hidden]).0, Some(0));
    assert_eq!(check("check-config", &[local, "--insecure"]).0, Some(0));
    assert_eq!(
        said(&mut raft(["keygen", "--password", &password])).0,
        Some(0)
    );
    let right = [open, &of_file(&password)];
    assert_eq!(check("check-config", &right).0, Some(0));
}

/// The exit status and the error of `raft check-config` for a single node.
fn check_alone(options: &str) -> (Option<i32>, String) {
    let own = "check-config --id=1 --alone --listen=127.0.0.1:7400 --state-dir=unused";
    let (status, _, error) = said(raft(own.split(' ')).args(options.split(' ')));
    (status, error)
}

#[test]
fn credentials_that_cannot_be_checked_do_not_hide_a_missing_password() {
    for credentials in [
        "--key-file=$CREDENTIALS_DIRECTORY/key",
        "--kv-tls-cert-file=$CREDENTIALS_DIRECTORY/a --kv-tls-key-file=$CREDENTIALS_DIRECTORY/b",
    ] {
        let (status, error) = check_alone(&format!("--kv=127.0.0.1:6379 {credentials}"));
        assert_eq!(status, Some(78), "{credentials}");
        assert!(error.contains("there is no password"), "{error}");
    }
}

#[test]
fn two_listeners_cannot_share_a_tcp_port() {
    for (options, clash) in [
        ("--kv=127.0.0.1:1 --http=127.0.0.1:1", Some("--http")),
        ("--kv=127.0.0.1:1 --http=0.0.0.0:1", Some("--http")),
        ("--kv=127.0.0.1:1 --kv-sentinel=127.0.0.1:1", Some("--kv,")),
        ("--kv=127.0.0.1:7400 --tcp", Some("--listen")),
        ("--http=127.0.0.1:7400 --tcp", Some("--listen")),
        ("--kv=127.0.0.1:7400", None),
        ("--kv=127.0.0.1:0 --http=127.0.0.1:0", None),
        ("--kv=127.0.0.1:1 --http=127.0.0.2:1", None),
        ("--kv=[::1]:1 --http=0.0.0.0:1", None),
    ] {
        let hidden = "--http-public --insecure";
        let (status, error) = check_alone(&format!("{options} {hidden}"));
        assert_eq!(status, Some(clash.map_or(0, |_| 78)), "{options}: {error}");
        assert!(error.contains(clash.unwrap_or_default()), "{error}");
    }
}

#[test]
fn without_a_key_all_members_must_be_on_loopback() {
    for (peers, is_valid) in [
        ("2=192.0.2.9:7400", false),
        ("2=host2.example:7400", false),
        ("2=localhost.example:7400", false),
        ("2=127.0.0.2:7400,1=192.0.2.1:7400", false),
        ("2=192.0.2.9:7400 --insecure", true),
        (
            "2=192.0.2.9:7400 --key-file=$CREDENTIALS_DIRECTORY/key",
            true,
        ),
        ("2=127.0.0.2:7400,3=localhost:7403,1=0.0.0.0:7400", true),
    ] {
        let own = "check-config --id=1 --tcp --listen=127.0.0.1:7400 --state-dir=unused --peer";
        let (status, _, error) = said(raft(own.split(' ')).args(peers.split(' ')));
        assert_eq!(status, Some(if is_valid { 0 } else { 78 }), "{error}");
        assert_eq!(error.contains("raft keygen"), !is_valid, "{error}");
    }
}

/// The options that a file can set, according to the help of a subcommand.
#[cfg(target_os = "linux")]
fn keys_of(subcommand: &str) -> Vec<String> {
    let help = said(&mut raft(["help", subcommand])).1;
    let options = help
        .split("\n      --")
        .filter(|option| option.contains("[env: "));
    let names = options.filter_map(|option| Some(option.split_whitespace().next()?.to_owned()));
    names.filter(|name| name != "config").collect()
}

/// Whether a command gets past its configuration. To make `raft exec` exit after that, give it a
/// file as its data directory.
#[cfg(target_os = "linux")]
fn is_accepted(hosts: &Hosts, command: &[&str]) -> bool {
    let mut command = raft(command);
    command.env("RAFT_CONFIG", hosts.path("node.toml"));
    let (status, _, words) = said(command.current_dir(hosts.dir.path()));
    assert_matches!(status, Some(0 | 1 | 78 | 125), "{words}");
    status != Some(78)
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow: .ci/run runs it"]
fn check_config_refuses_just_the_values_that_node_or_exec_refuses_in_ci() {
    let hosts = Hosts::new(1);
    let mut keys = [keys_of("node"), keys_of("exec")].concat();
    keys.sort();
    keys.dedup();
    assert!(keys.len() > 40, "{keys:?}");
    let [file, directory] = ["key", "1"].map(|name| format!("--state-dir={}", hosts.path(name)));
    let mut wrong = Vec::new();
    for key in keys.iter().filter(|key| *key != "state-dir") {
        let start = if key == "auto" { "--init" } else { "--auto" };
        for value in ["60", "0", "true", "\"KILL\"", "\"no/such thing\"", "[1, 1]"] {
            let listen = format!("{:?}", hosts.address(1));
            let usual = [("id", "1"), ("alone", "true"), ("listen", &listen)];
            let lines = usual.into_iter().filter(|line| line.0 != key);
            let lines = lines.chain([(key.as_str(), value)]);
            let lines: std::collections::BTreeMap<&str, &str> = lines.collect();
            let text = String::from_iter(
                lines
                    .iter()
                    .map(|(key, value)| format!("{key} = {value}\n")),
            );
            fs::write(hosts.path("node.toml"), &text).expect("a file");
            let passes = is_accepted(&hosts, &["check-config", start, &directory]);
            let starts = is_accepted(&hosts, &["exec", start, &file, "--", "true"])
                && is_accepted(&hosts, &["node", start, &directory, "--exit"]);
            // A node accepts a preferred leader that is not listed, because that may have joined
            // later.
            if passes != starts && (passes || key != "prefer") {
                wrong.push(format!("{key} = {value}: passes {passes}, starts {starts}"));
            }
            if hosts.state_dir(1).exists() {
                fs::remove_dir_all(hosts.state_dir(1)).expect("a directory");
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[cfg(target_os = "linux")]
fn check_config_refuses_what_only_one_command_uses_but_the_other_still_starts() {
    let hosts = Hosts::new(1);
    let address = hosts.address(1);
    let state_dir = hosts.path("key");
    let node = &["node"][..];
    let exec = &["exec", "--", "true"][..];
    for (line, refuses, accepts) in [
        ("stop-timeout = 60", exec, node),
        ("health-retries = 0", exec, node),
        ("on-leader = \"./missing\"", node, exec),
    ] {
        let text = format!(
            "id = 1\nalone = true\nlisten = {address:?}\nstate-dir = {state_dir:?}\n{line}\n"
        );
        fs::write(hosts.path("node.toml"), text).expect("a file");
        let results =
            [&["check-config"], refuses, accepts].map(|arguments| is_accepted(&hosts, arguments));
        assert_eq!(results, [false, false, true], "{line}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_program_finds_the_password_of_the_store_through_the_configuration_file() {
    let hosts = Hosts::new(1);
    let file = hosts.path("node.toml");
    let password = hosts.path("password");
    fs::write(&password, "secret").expect("a file");
    let store = hosts.nth_address(1, 1);
    fs::write(
        &file,
        format!("kv = {store:?}\nkv-password-file = {password:?}\n"),
    )
    .expect("a file");
    let binary = env!("CARGO_BIN_EXE_raft");
    let mut command = hosts.member("exec", 1, &["--once"]);
    command.args(["--", binary, "kv", "set", "progress", "saved"]);
    let (status, _, words) = said(command.env("RAFT_CONFIG", &file));
    assert_eq!(status, Some(0), "{words}");
}

#[test]
fn check_config_checks_one_node() {
    let hosts = Hosts::new(3);
    let file = for_all(&hosts);
    let command = [
        "check-config",
        "--config",
        &file,
        "--state-dir=/nonexistent",
        "--id=7",
    ];
    let (code, _, words) = said(&mut raft(command));
    assert_eq!(code, Some(78));
    assert!(words.contains("id: 7"), "{words}");

    let options = hosts.options(1);
    let (code, text, words) = said(raft(["check-config"]).args(&options[1..]));
    assert_eq!(code, Some(0), "{words}");
    assert!(text.contains("3 voters"), "{text}");
}

#[test]
fn each_step_of_a_key_rotation_is_a_valid_key_file() {
    let hosts = Hosts::new(3);
    let options = hosts.options(1);
    let [old, new, file] = ["key.1", "key.2", "rotated"].map(|name| hosts.path(name));
    assert_eq!(said(&mut raft(["keygen", &old])).0, Some(0));
    assert_eq!(said(&mut raft(["keygen", "--id=2", &new])).0, Some(0));
    let read = |name: &String| fs::read_to_string(name).expect("a key");
    let check = |keys: &[&String]| {
        fs::copy(&old, &file).expect("a file that is the owner's alone");
        let text: String = keys.iter().map(|key| read(key)).collect();
        fs::write(&file, text).expect("a file");
        let others = options[1..]
            .iter()
            .filter(|option| !option.starts_with("--key-file"));
        said(raft(["check-config", "--key-file", &file]).args(others))
    };
    for step in [vec![&old, &new], vec![&new, &old], vec![&new]] {
        let (code, text, words) = check(&step);
        assert_eq!(code, Some(0), "{words}");
        assert!(text.contains("datagrams         encrypted"), "{text}");
    }
    let (code, _, words) = check(&[&old, &old]);
    assert_eq!(code, Some(78));
    assert!(words.contains("raft keygen --id N"), "{words}");
    let other = hosts.path("key.256");
    assert_eq!(said(&mut raft(["keygen", "--id=256", &other])).0, Some(2));
    assert!(
        !fs::exists(&other).expect("a readable directory"),
        "it made a key"
    );
}

/// The first code block in `language`.
fn block<'a>(text: &'a str, language: &str) -> &'a str {
    let (_, rest) = text
        .split_once(&format!("```{language}\n"))
        .expect("a block");
    rest.split_once("```").expect("its end").0
}

/// Checks a file whose secrets are in /etc/raft. Its key is a credential that only the service can
/// read.
fn check_installed(hosts: &Hosts, file: &str) -> (Option<i32>, String, String) {
    let text = fs::read_to_string(file).expect("a file");
    assert!(text.contains("kv-password-file = \"/etc/raft/password\""));
    let password = hosts.path("password");
    hosts.write_secret("password", "secret");
    said(raft(["check-config", "--config", file]).args(["--kv-password-file", &password]))
}

#[test]
fn the_documented_configuration_is_valid() {
    let hosts = Hosts::new(3);
    let file = hosts.path("cluster.toml");
    let text = block(include_str!("../../../../docs/manual/install.md"), "toml");
    fs::write(&file, text).expect("a file");
    let (code, text, words) = check_installed(&hosts, &file);
    assert_eq!(code, Some(0), "{words}");
    assert!(text.contains("billing, 3 voters"), "{text}");
    let unit = include_str!("../../deploy/raft.service");
    for part in [
        "Type=notify",
        "DynamicUser=yes",
        "ProtectSystem=strict",
        "LoadCredential=key:",
    ] {
        assert!(unit.contains(part), "the unit lacks {part}");
    }
}

#[test]
fn the_packaged_file_is_valid() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/cluster.toml");
    let (code, _, words) = check_installed(&Hosts::new(1), file);
    assert_eq!(code, Some(0), "{words}");
}

#[test]
fn a_first_start_with_exit_creates_the_state_and_succeeds() {
    let hosts = Hosts::new(3);
    let mut first_start = raft(["node", "--config", &for_all(&hosts), "--init", "--exit"]);
    first_start.args(["--id=1", "--state-dir", &hosts.path(1)]);
    let (code, _, log) = said(&mut first_start);
    assert_eq!(code, Some(0), "{log}");
    assert!(
        fs::exists(hosts.path("1/state")).expect("a readable directory"),
        "no state: {log}"
    );
}

#[test]
fn manual_pages_and_completions_are_written() {
    let hosts = Hosts::new(1);
    let (code, page, _) = said(&mut raft(["man"]));
    assert_eq!(code, Some(0));
    assert!(
        page.contains(".TH") && page.contains("raft\\-node"),
        "{page}"
    );
    let dir = hosts.dir.path();
    assert_eq!(said(raft(["man", "--out"]).arg(dir)).0, Some(0));
    let page = fs::read_to_string(dir.join("raft-is-leader.1")).expect("a page");
    assert!(
        page.contains("\\-\\-quiet") && page.contains("RAFT_STATE_DIR"),
        "{page}"
    );
    let (code, _, words) = said(&mut raft(["man", "--out", "/nonexistent"]));
    assert_eq!(code, Some(1));
    assert!(words.contains("/nonexistent/raft.1"), "{words}");
    for shell in ["bash", "zsh", "fish"] {
        let (code, text, _) = said(&mut raft(["completions", shell]));
        assert_eq!(code, Some(0));
        assert!(text.contains("is-leader"), "{shell}");
    }
    assert_eq!(said(&mut raft(["completions", "csh"])).0, Some(2));
}
