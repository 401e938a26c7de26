//! Members that join, leave and are lost.

use std::fs;

use raft_driver_mio::status::Member;
use rustix::process::Signal;

use crate::common::hosts::{Hosts, Node, leader, raft, said};
use crate::common::wait_until;

/// Starts node `id` on a new host, which has this address.
fn join(hosts: &Hosts, id: u64, address: &str) -> Node {
    let mut options = hosts.options(id);
    // A lost node had the same address.
    options.retain(|option| !option.starts_with("--listen=") && !option.ends_with(address));
    let mut command = raft(options);
    command.args(["--join", hosts.election_timeout]);
    command.arg(format!("--listen={address}"));
    Node::spawn(command, id, hosts.state_dir(id))
}

fn auto(hosts: &Hosts, id: u64) -> Node {
    let mut command = raft(hosts.options(id));
    command.args(["--auto", hosts.election_timeout]);
    Node::spawn(command, id, hosts.state_dir(id))
}

/// The voters, as a member sees them.
fn voters(hosts: &Hosts, id: u64) -> Vec<u64> {
    let (code, text, words) = hosts.ask(id, &["members", "--json"]);
    assert_eq!(code, Some(0), "{words}");
    let members: Vec<Member> = serde_json::from_str(&text).expect("JSON");
    let voters = members.iter().filter(|member| member.votes);
    voters.map(|member| member.id.0).collect()
}

/// A change is done when a majority has it, so this member may still lag.
fn wait_for_voters(hosts: &Hosts, id: u64, expected: &[u64]) {
    wait_until("the member knows the voters", || {
        voters(hosts, id) == expected
    });
}

#[test]
fn a_host_that_lost_its_disk_comes_back_with_the_command_that_its_error_names() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    leader(&nodes);
    nodes[2].kill();
    fs::write(hosts.state_dir(3).join("state"), "damaged").expect("a file");
    let (code, words) = hosts.refusal(3, &[]);
    assert_eq!(code, Some(78), "{words}");
    let command = words
        .split_once("`raft ")
        .and_then(|(_, rest)| rest.split_once('`'));
    let (command, rest) = command.expect("a command");
    assert!(rest.contains("--id 4, --join"), "{words}");

    // Reusing the old id would leave the cluster without the node.
    let (code, _, words) = hosts.ask(1, &["replace", "3", &format!("3={}", hosts.address(3))]);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains("needs a new id, such as 4"), "{words}");

    let _fourth = join(&hosts, 4, &hosts.address(3));
    // The hosts have the same state directory, except in this test.
    let command = command.replace(&hosts.path(3), &hosts.path(1));
    let (code, text, words) = said(&mut raft(shlex::split(&command).expect("words")));
    assert_eq!(code, Some(0), "{words}");
    assert_eq!(text, "node 4 is a voter\nnode 3 is not a member\n");
    for id in [2, 4] {
        wait_for_voters(&hosts, id, &[1, 2, 4]);
    }
    let (_, table, _) = hosts.ask(2, &["members"]);
    let row = table
        .lines()
        .find(|line| line.starts_with('4'))
        .expect("a row");
    assert!(
        row.contains(&hosts.address(3)) && (row.contains("voter") || row.contains("leader")),
        "{table}"
    );
    // Node 3 leaves the status, and with it the metrics, although --peer still names it.
    wait_until("the status names only the members", || {
        let (code, text, _) = hosts.ask(1, &["status", "--all"]);
        code == Some(0) && !text.contains("node 3 at")
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_change_continues_when_it_is_repeated_on_another_member_in_ci() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    let first = leader(&nodes);
    let address = hosts.address(first);
    let fourth = format!("4={}", hosts.address(4));
    // The new node does not run yet.
    wait_until("the command says so", || {
        let (code, _, words) = hosts.ask(1, &["add", &fourth, "--timeout=50ms"]);
        assert_eq!(code, Some(124), "{words}");
        assert!(words.contains("timeout: "), "{words}");
        words.contains("has not responded: start it with --auto or --join")
    });
    let _fourth = join(&hosts, 4, &hosts.address(4));
    let (code, text, words) = hosts.ask(2, &["add", &fourth]);
    assert_eq!(
        (code, text.as_str()),
        (Some(0), "node 4 is a voter\n"),
        "{words}"
    );

    // Two nodes with one id would vote twice.
    let (code, _, words) = hosts.ask(3, &["add", "2=127.0.0.1:9"]);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains("choose another id, such as 5"), "{words}");

    // A leader transfers leadership before it is removed.
    let (code, _, words) = hosts.ask(first, &["remove", &first.to_string()]);
    assert_eq!(code, Some(0), "{words}");
    let again = hosts.ask(4, &["replace", &first.to_string(), &fourth]);
    assert_eq!(again.0, Some(0), "{}", again.2);
    let left: Vec<u64> = (1..=4).filter(|id| *id != first).collect();
    wait_for_voters(&hosts, 4, &left);
    nodes[first as usize - 1].line(&["event=removed", "stop it"]);
    let (_, text, _) = hosts.ask(first, &["status"]);
    assert!(text.contains("removed from the cluster"), "{text}");
    // Its id can be added again, with another disk.
    nodes[first as usize - 1].kill();
    fs::remove_dir_all(hosts.state_dir(first)).expect("a directory");
    let _back = join(&hosts, first, &address);
    let (code, _, words) = hosts.ask(4, &["add", &format!("{first}={address}")]);
    assert_eq!(code, Some(0), "{words}");
    wait_for_voters(&hosts, 4, &[1, 2, 3, 4]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_wrong_id_changes_nothing_in_ci() {
    let hosts = Hosts::new(3);
    let nodes = hosts.start_all();
    let first = leader(&nodes);
    let _fourth = join(&hosts, 4, &hosts.address(4));
    let fourth = format!("4={}", hosts.address(4));
    for asked in [first, first % 3 + 1] {
        for command in [&["replace", "88", &fourth][..], &["remove", "88"]] {
            let (code, text, words) = hosts.ask(asked, command);
            assert_eq!((code, text.as_str()), (Some(1), ""), "{words}");
            assert!(words.contains("node 88 was never a member"), "{words}");
        }
    }
    assert_eq!(voters(&hosts, first), [1, 2, 3]);
    let (code, _, words) = hosts.ask(first, &["remove", "abc"]);
    assert_eq!(code, Some(2), "{words}");
    assert!(words.contains("`abc` is not a valid node id"), "{words}");
}

/// Otherwise the cluster would be left with one dead node, and one that has no majority on its own.
#[test]
fn a_member_stays_while_the_others_have_no_majority() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    let first = leader(&nodes);
    let dead = first % 3 + 1;
    let other = (first + 1) % 3 + 1;
    nodes[dead as usize - 1].kill();
    // The leader counts rounds, not seconds: an election timeout has 60.
    let round = || {
        nodes[first as usize - 1]
            .status()
            .expect("a status")
            .round
            .0
    };
    let killed = round();
    wait_until("the leader misses the dead node", || round() > killed + 65);
    wait_until("the command has the reason before its timeout", || {
        let (code, _, words) = hosts.ask(first, &["remove", &other.to_string(), "--timeout=200ms"]);
        assert_eq!(code, Some(124), "{words}");
        words.contains("too few of the voters")
    });
    // The dead one can go.
    let (code, _, words) = hosts.ask(first, &["remove", &dead.to_string()]);
    assert_eq!(code, Some(0), "{words}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_survivor_continues_alone_and_others_join_it_in_ci() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    leader(&nodes);
    nodes[1].kill();
    nodes[2].kill();
    wait_until("a command says that nobody leads", || {
        let (_, _, words) = hosts.ask(1, &["remove", "9", "--timeout=10ms"]);
        words.contains("no leader is known")
    });
    let (code, _, words) = hosts.ask(1, &["recover", "--yes"]);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains("stop it first"), "{words}");
    nodes[0].signal(Signal::TERM);
    nodes[0].wait();

    // Nobody confirms.
    let (code, text, words) = hosts.ask(1, &["recover"]);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains("nothing has changed"), "{words}");
    for part in [
        "node 1 of raft",
        "ends with entry",
        "removed: 2, 3",
        "add --rehearsal",
    ] {
        assert!(text.contains(part), "{text} does not contain {part}");
    }
    let (code, _, words) = hosts.ask(1, &["recover", "--yes"]);
    assert_eq!(code, Some(0), "{words}");
    let first = hosts.start(1, &[]);
    first.line(&["event=lease_gained"]);
    // No fencing token is issued twice.
    let status = first.status().expect("a status");
    assert!(status.term.0 > 1_000_000_000_000, "{}", status.term);
    let _fourth = join(&hosts, 4, &hosts.address(4));
    let (code, _, words) = hosts.ask(1, &["add", &format!("4={}", hosts.address(4))]);
    assert_eq!(code, Some(0), "{words}");
    wait_for_voters(&hosts, 4, &[1, 4]);
    // A lost node's id stays reserved for a replacement disk.
    fs::remove_dir_all(hosts.state_dir(2)).expect("a directory");
    let _second = auto(&hosts, 2);
    wait_for_voters(&hosts, 4, &[1, 2, 4]);
}

#[test]
fn a_rehearsal_at_the_address_of_a_member_says_what_it_is_and_stops_nobody() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    leader(&nodes);
    wait_for_voters(&hosts, 3, &[1, 2, 3]);
    for node in &nodes {
        node.line(&["event=admitted"]);
    }
    nodes[2].kill();
    let (code, text, words) = hosts.ask(3, &["recover", "--yes", "--rehearsal"]);
    assert_eq!(code, Some(0), "{words}");
    assert!(text.contains("another key"), "{text}");
    // Its term is higher than that of the real members, so both commands by which an operator
    // chooses a survivor say what it is.
    for command in ["verify", "recover"] {
        let (_, text, _) = hosts.ask(3, &[command]);
        assert!(text.contains("from a rehearsal"), "{text}");
    }
    let rehearsal = hosts.start(3, &[]);
    rehearsal.line(&["event=lease_gained"]);
    for command in ["status", "members"] {
        let (_, text, _) = hosts.ask(3, &[command]);
        assert!(text.contains("cluster is a rehearsal"), "{text}");
    }
    for node in &nodes[..2] {
        node.line(&["event=other_founding"]);
        let log = node
            .status()
            .and_then(|status| status.log)
            .expect("it runs");
        assert!(!log.rehearsal);
    }
    wait_until("a real member leads", || {
        let mut statuses = nodes[..2].iter().filter_map(Node::status);
        statuses.any(|status| status.active)
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_read_replica_serves_the_store_heals_as_one_and_is_promoted_in_ci() {
    let hosts = Hosts::new(4);
    let store = |id| format!("--kv={}", hosts.address(id));
    let start = |id| {
        let mut command = raft(hosts.options(id));
        command.args(["--auto", "--learners=4", &store(id), hosts.election_timeout]);
        command.arg("--insecure");
        Node::spawn(command, id, hosts.state_dir(id))
    };
    let succeeds = |id, command: &[&str]| {
        let (code, text, words) = hosts.ask(id, command);
        assert_eq!(code, Some(0), "{words}");
        text
    };
    let kv = |id, command: &[&str]| {
        let (code, text, words) = said(raft(["kv"]).args(command).arg(store(id)));
        assert_eq!(code, Some(0), "{words}");
        text
    };
    // The voters bootstrap without the fourth node on their list.
    let voting = [1, 2, 3].map(start);
    leader(&voting);
    let mut replica = start(4);
    let fourth = format!("4={}", hosts.address(4));
    let text = succeeds(2, &["add", "--learner", &fourth]);
    assert_eq!(text, "node 4 is a read replica\n");
    succeeds(4, &["wait", "--ready"]);
    kv(4, &["set", "colour", "green"]);
    assert_eq!(kv(1, &["get", "colour"]).trim(), "green");
    let (code, _, words) = hosts.ask(1, &["add", &fourth]);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains("raft promote"), "{words}");

    replica.kill();
    fs::remove_dir_all(hosts.state_dir(4)).expect("a directory");
    let mut replica = start(4);
    wait_until("it has healed", || {
        replica.status().is_some_and(|status| status.is_ready())
    });
    assert_eq!(kv(4, &["get", "colour"]).trim(), "green");
    assert_eq!(voters(&hosts, 4), [1, 2, 3]);
    assert!(succeeds(4, &["members"]).contains("learner"));
    assert!(succeeds(4, &["members", "--json"]).contains(r#""votes":false,"learner":true"#));
    assert!(succeeds(4, &["status"]).contains("read replica"));

    replica.kill();
    let (code, _, words) = hosts.ask(3, &["promote", "4", "--timeout=1s"]);
    assert_eq!(code, Some(124), "{words}");
    assert!(words.contains("node 4 does not respond"), "{words}");
    assert!(words.contains("(cluster: "), "{words}");
    assert_eq!(voters(&hosts, 3), [1, 2, 3]);
    let _replica = start(4);
    assert_eq!(succeeds(3, &["promote", "4"]), "node 4 is a voter\n");
    wait_for_voters(&hosts, 4, &[1, 2, 3, 4]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_address_of_a_running_member_is_refused_and_that_of_a_dead_one_is_not_in_ci() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    leader(&nodes);
    for id in [1, 3] {
        let node = format!("4={}", hosts.address(id));
        let named = node.replace("127.0.0.1", "localhost");
        for command in [
            &["add", &node][..],
            &["add", "--learner", &named],
            &["replace", "2", &node],
        ] {
            let (code, _, error) = hosts.ask(1, command);
            assert!(
                code == Some(1) && error.contains(&format!("node {id} is running at")),
                "{error}"
            );
        }
    }
    nodes[2].kill();
    let node = format!("4={}", hosts.address(3));
    let (code, _, error) = hosts.ask(1, &["add", &node, "--timeout=100ms"]);
    assert!(
        code == Some(124) && error.contains("is the address of node 3"),
        "{error}"
    );
}

#[test]
fn a_long_wait_says_what_it_waits_for() {
    let hosts = Hosts::new(2);
    let start = |id| {
        let mut command = crate::common::hosts::raft(hosts.options(id));
        command.arg("--auto");
        Node::spawn(command, id, hosts.state_dir(id))
    };
    let _first = start(1);
    let waits = ["--ready", "--any"]
        .map(|goal| Node::spawn(hosts.command(1, &["wait", goal]), 1, hosts.state_dir(1)));
    for wait in &waits {
        wait.line(&["waiting for", "node 2 has not responded", "--auto"]);
    }
    let _second = start(2);
    assert_eq!(waits.map(|mut node| node.wait()), [Some(0); 2]);
}
