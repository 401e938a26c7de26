//! Commands that Redis 7.0 does not have, and errors that suggest a remedy.

use std::time::Duration;

use raft_kv::Members;

use super::member::Member;

fn check(lines: &[(&str, &str)]) {
    let mut member = Member::new();
    let mut connection = member.connect();
    for (line, expected) in lines {
        let reply = member.run(&mut connection, line);
        assert_eq!(reply.trim_end().replace("\r\n", " "), *expected, "{line}");
    }
}

/// As in Redis 8.4 and Valkey 9.
#[test]
fn writes_can_be_conditional_on_the_value() {
    check(&[
        ("SET a 1 IFEQ 1", "$-1"),
        ("SET a 1 IFNE 1", "+OK"),
        ("SET a 2 IFNE 1", "$-1"),
        ("SET a 2 IFEQ 1", "+OK"),
        ("SET a 3 IFEQ 1 GET", "$1 2"),
        ("SET a 3 IFEQ 2 GET", "$1 2"),
        ("SET a 4 IFEQ 3 NX", "-ERR syntax error"),
        ("SET a 4 IFEQ", "-ERR syntax error"),
        ("DELEX a IFEQ 1", ":0"),
        ("DELEX a IFNE 3", ":0"),
        ("DELEX a IFEQ 3", ":1"),
        ("DELEX a IFNE 3", ":0"),
        ("SET a 1", "+OK"),
        ("DELEX a IFNE 2", ":1"),
        ("SET a 1", "+OK"),
        ("DELIFEQ a 2", ":0"),
        ("DELIFEQ a 1", ":1"),
        ("DELEX a", ":0"),
        (
            "DELEX a IFEQ",
            "-ERR wrong number of arguments for 'delex' command",
        ),
        ("DELEX a IF 1", "-ERR syntax error"),
    ]);
}

/// A lock that is acquired again gets a greater fencing token, so a write with a smaller token can
/// be rejected as stale.
#[test]
fn the_fencing_token_of_a_key_increases() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let mut token = |line: &str| {
        let reply = member.run(&mut connection, line);
        let number = reply.trim_end().rsplit(':').next().unwrap();
        number.parse::<u64>().unwrap()
    };
    let take = "MULTI\r\nSET lock me NX PX 1000\r\nRAFT INDEX lock\r\nEXEC";
    let first = token(take);
    assert_eq!(token("RAFT INDEX lock"), first);
    assert!(token("DEL lock") == 1 && token(take) > first);
}

/// Libraries retry a command after losing the connection, perhaps on another member that has the
/// first reply only from a snapshot.
#[test]
fn a_command_with_a_request_id_runs_once() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let mut run = |member: &mut Member, line: &str| {
        let reply = member.run(&mut connection, line);
        reply.trim_end().replace("\r\n", " ")
    };
    let twice = "RAFT ONCE 7 INCR a\r\nRAFT ONCE 7 INCR a";
    assert_eq!(run(&mut member, twice), ":1 :1");
    assert_eq!(run(&mut member, "RAFT ONCE 8 FLUSHALL"), "+OK");
    member.restart();
    assert_eq!(run(&mut member, "RAFT ONCE 7 INCR a"), ":1");
    assert_eq!(run(&mut member, "EXISTS a"), ":0");
    let transaction = "MULTI\r\nraft once 7 incr a\r\nINCR a\r\nEXEC";
    assert!(run(&mut member, transaction).ends_with("*2 :1 :1"));

    // A command that failed had no effect, so its reply is not stored.
    assert_eq!(run(&mut member, "SET b x"), "+OK");
    assert!(run(&mut member, "RAFT ONCE 9 INCR b").starts_with("-ERR value is not"));
    assert_eq!(run(&mut member, "SET b 1"), "+OK");
    assert_eq!(run(&mut member, "RAFT ONCE 9 INCR b"), ":2");
    for (command, error) in [
        ("GET a", "-ERR RAFT ONCE needs"),
        ("RAFT ONCE 2 INCR a", "-ERR RAFT ONCE needs"),
        ("INCR", "-ERR wrong number"),
        (&format!("INCR {}", "k".repeat(1_025)), "-ERR the key"),
    ] {
        let reply = run(&mut member, &format!("RAFT ONCE 1 {command}"));
        assert!(reply.starts_with(error), "{reply}");
    }

    member.pass(Duration::from_secs(599));
    assert_eq!(run(&mut member, "RAFT ONCE 7 INCR a"), ":1");
    member.pass(Duration::from_secs(2));
    assert_eq!(run(&mut member, "RAFT ONCE 7 INCR a"), ":2");
    member.pass(Duration::from_secs(601));
    let memory = run(&mut member, "FLUSHALL\r\nINFO memory");
    assert!(memory.contains("used_memory:0 "), "{memory}");
}

/// The scripts of redis-py's Lock and of redlock, by their hashes.
#[test]
fn known_scripts_take_hold_and_release_locks() {
    const TAKE: &str = "e5a322e2634ef59a516e8ea150cb085afafee684";
    const EXTEND: &str = "ce46f80993d5dac20dd066eb301a4e37994bdbed";
    const PROLONG: &str = "f335028e570b0f7f958d558097d9857b8dd9b09b";
    const RELEASE: &str = "c3f8721cbb97f72bc19e972846bd7aaf91901658";
    check(&[
        (&format!("EVALSHA {TAKE} 2 a b me 5000"), ":2"),
        (&format!("EVALSHA {TAKE} 2 c b you 5000"), ":0"),
        ("EXISTS c", ":0"),
        (&format!("EVALSHA {EXTEND} 2 a b you 9000"), ":0"),
        (&format!("EVALSHA {EXTEND} 2 a b me 9000"), ":2"),
        ("PTTL b", ":9000"),
        (&format!("EVALSHA {PROLONG} 1 a you 1000 0"), ":0"),
        (&format!("EVALSHA {PROLONG} 1 a me 1000 0"), ":1"),
        ("PTTL a", ":10000"),
        (&format!("EVALSHA {PROLONG} 1 a me 1000 1"), ":1"),
        ("PTTL a", ":1000"),
        (&format!("EVALSHA {RELEASE} 1 a you"), ":0"),
        (&format!("EVALSHA {RELEASE} 1 a me"), ":1"),
        ("EXISTS a b", ":1"),
        ("EVALSHA abc 1 a me", "-NOSCRIPT No matching script."),
    ]);
}

#[test]
fn an_unknown_command_gets_a_suggestion() {
    let unknown = "-ERR unknown command";
    check(&[
        (
            "STE a 1",
            &format!("{unknown} 'STE', with args beginning with: 'a' '1' (did you mean SET?)"),
        ),
        (
            "FCALL x 0",
            &format!(
                "{unknown} 'FCALL', with args beginning with: 'x' '0' (use SET with IFEQ, or DELEX)"
            ),
        ),
        (
            "bgrewriteaof",
            &format!(
                "{unknown} 'bgrewriteaof', with args beginning with: (COMMAND LIST names all commands)"
            ),
        ),
    ]);
}

/// The table is binary searched, so a command that is out of order would not be found.
#[test]
fn every_listed_command_is_found() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let list = member.run(&mut connection, "COMMAND LIST");
    let names = list.lines().filter(|line| !line.starts_with(['*', '$']));
    for name in names {
        let info = member.run(&mut connection, &format!("COMMAND INFO {name}"));
        assert!(info.contains(name), "{name}: {info}");
    }
}

/// Sentinel clients ask any server for the address of the leader.
#[test]
fn each_member_names_the_leader() {
    let members = Members {
        cluster: "billing".into(),
        addresses: vec![("10.0.0.1".into(), 6379), ("10.0.0.2".into(), 6380)],
        leader: 1,
    };
    let mut member = Member::new();
    member.now.members = Some(&members);
    let mut connection = member.connect();
    let mut run = |line: &str| member.run(&mut connection, line).replace("\r\n", " ");
    let address = run("SENTINEL get-master-addr-by-name billing");
    assert_eq!(address, "*2 $8 10.0.0.2 $4 6380 ");
    assert_eq!(run("SENTINEL get-master-addr-by-name other"), "*-1 ");
    assert!(run("SENTINEL MASTERS").contains("$4 name $7 billing $2 ip $8 10.0.0.2 "));
    assert!(run("SENTINEL SENTINELS billing").contains("$2 ip $8 10.0.0.2 "));
    assert!(run("SENTINEL MASTER other").starts_with("-ERR"));
}

#[test]
fn info_counts_the_clients_and_commands_of_a_member() {
    let mut member = Member::new();
    let [mut client, mut reader, mut subscriber, mut gone] = [(); 4].map(|()| member.connect());
    member.shared.set_uptime(Duration::from_secs(77));
    member.run(&mut reader, "XREAD BLOCK 0 STREAMS changes: $");
    member.run(&mut subscriber, "SUBSCRIBE a");
    member.run(&mut gone, "SET a 1 PX 5\nMGET a b c\nNONSENSE\nSUBSCRIBE a");
    drop(gone);
    member.pass(Duration::from_secs(1));
    let info = member.run(&mut client, "INFO");
    for field in [
        "uptime_in_seconds:77",
        "connected_clients:3",
        "blocked_clients:1",
        "pubsub_clients:1",
        "total_connections_received:4",
        "total_commands_processed:7",
        "total_error_replies:1",
        "keyspace_hits:1",
        "keyspace_misses:2",
        "expired_keys:1",
    ] {
        assert!(info.lines().any(|line| line == field), "{field}: {info}");
    }
}

/// Client libraries send these when they connect.
#[test]
fn a_client_names_itself_and_reads_the_configuration() {
    let invalid = "-ERR Client names cannot contain spaces, newlines or special characters.";
    check(&[
        ("CLIENT GETNAME", "$-1"),
        ("CLIENT SETNAME é", invalid),
        ("CLIENT SETNAME web", "+OK"),
        ("CLIENT GETNAME", "$3 web"),
        ("CLIENT SETINFO lib-name any", "+OK"),
        (
            "CLIENT PAUSE 1",
            "-ERR unknown subcommand 'PAUSE'. Try CLIENT HELP.",
        ),
        ("HELLO 2 SETNAME é", invalid),
        (
            "HELLO 2 COLOUR",
            "-ERR Syntax error in HELLO option 'COLOUR'",
        ),
        (
            "CONFIG GET *-POLICY data?ases",
            "*4 $9 databases $1 1 $16 maxmemory-policy $10 noeviction",
        ),
        (
            "CONFIG REWRITE",
            "-ERR unknown subcommand 'REWRITE'. Try CONFIG HELP.",
        ),
        ("COMMAND DOCS", "*0"),
    ]);
}

#[test]
fn searches_and_streams_check_their_options() {
    check(&[
        ("SET a] 1", "+OK"),
        ("KEYS ?[\\]]", "*1 $2 a]"),
        ("SCAN 0 TYPE string", "*2 $1 0 *1 $2 a]"),
        ("SCAN 0 TYPE list", "*2 $1 0 *0"),
        ("SCAN 0 COUNT 0", "-ERR syntax error"),
        ("SCAN 0 MATCH", "-ERR syntax error"),
        ("XREAD NOW STREAMS changes: 0", "-ERR syntax error"),
    ]);
}

/// valkey-py converts each of these fields to a number.
#[test]
fn client_info_has_the_numbers_that_libraries_read() {
    let mut member = Member::new();
    let mut client = member.connect();
    member.run(&mut client, "PING");
    member.pass(std::time::Duration::from_secs(5));
    member.run(&mut client, "RESET\nHELLO 3\nSUBSCRIBE a b\nPSUBSCRIBE c*");
    let reply = member.run(&mut client, "CLIENT INFO");
    let number = |name: &str| -> i64 {
        let mut fields = reply.split([' ', ':']);
        let value = fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
        value.expect(name).parse().expect(name)
    };
    assert_eq!(
        ["id", "age", "sub", "psub", "multi"].map(number),
        [7, 5, 2, 1, -1]
    );
    for name in "idle db qbuf qbuf-free argv-mem obl oll omem tot-mem".split(' ') {
        assert!(number(name) >= 0);
    }
}
