//! While a member is nearly out of memory, only the writes that need none enter the log.

use std::time::Duration;

use allocation_counter::measure;
use raft_core::NodeId;
use raft_kv::{Command, MemoryGuard, Next};

use super::capacity::{accepts, announce, connected, run};
use super::member::Member;
use super::service::{SECOND, Server};

const MIB: u64 = 1 << 20;

/// The report of a node whose resident memory takes these values, in MiB of 1,000, while it retains
/// old values.
fn report(node: u64, resident: &[u64]) -> Command {
    let mut guard = MemoryGuard::new(NodeId(node));
    for resident in resident {
        guard.check(resident * MIB, 1_000 * MIB, || true);
    }
    guard.report(Duration::ZERO).expect("a report")
}

fn report_shortage(server: &mut Server, node: u64) {
    server.host.member.propose(report(node, &[900]));
    server.pass(Duration::ZERO);
}

/// Replaces `<`, `=` and `>` by values of 50, 100 and 101 bytes, and `~` by another one of 100.
fn expand(text: &str) -> String {
    let values = [
        ("<", "s", 50),
        ("=", "v", 100),
        (">", "l", 101),
        ("~", "o", 100),
    ];
    values
        .iter()
        .fold(text.to_owned(), |text, (sign, byte, length)| {
            text.replace(sign, &byte.repeat(*length))
        })
}

/// The last reply to the commands after a report, and whether anything has entered the log.
fn outcome(report: Command, commands: &str) -> (String, bool) {
    let server = &mut connected();
    run(server, &expand("MSET a = b = n 9\nRAFT ONCE known SET b ="));
    server.host.member.propose(report);
    let before = server.host.member.proposals;
    let replies = run(server, &expand(commands));
    let last = replies.lines().last().expect("a reply").to_owned();
    (last, server.host.member.proposals > before)
}

const NEED_NO_MEMORY: [(&str, &str); 15] = [
    ("INCR n", ":10"),
    ("SET n 1234567890", "+OK"),
    ("SET a 1", "+OK"),
    ("SET a = IFEQ = PX 9000", "+OK"),
    ("SET lost = IFEQ = PX 9000", "$-1"),
    ("SET lost = XX PX 9000", "$-1"),
    ("SET a = NX", "$-1"),
    ("SET a other NX\nSET a = XX PX 9000", "+OK"),
    ("DELEX a IFEQ other\nSET a = XX PX 9000", "+OK"),
    // The increment of django-redis.
    (
        "EVALSHA f4a7da3e5d8ea3b46642af08427151cae0190400 1 lost 1",
        "$-1",
    ),
    ("EXPIRE a 90", ":1"),
    ("DEL a", ":1"),
    ("FLUSHALL", "+OK"),
    ("RAFT ONCE known SET b =", "+OK"),
    ("SET __raft_restore__ requested", "+OK"),
];
const REPLACE_VALUES: [&str; 5] = [
    "GETEX a\nSET a ~",
    "SET a ~",
    "SET a < EX 90",
    "MSET a < b ~",
    "MULTI\nSET a <\nEXEC",
];
const NEED_MEMORY: [&str; 9] = [
    "SET new 1",
    "INCR new",
    "SET a >",
    "SET a > IFEQ =",
    "MSET a 1 b >",
    "APPEND a 1",
    "PUBLISH news 1",
    "RAFT ONCE new INCR n",
    "MULTI\nDEL a\nSET a <\nEXEC",
];

fn assert_refused(report: Command, commands: &str) {
    let (reply, is_logged) = outcome(report, commands);
    let is_refused = reply.contains("OOM command not allowed when node 7 is");
    assert!(is_refused && !is_logged, "{commands}: {reply}");
}

#[test]
fn only_writes_that_need_no_memory_enter_the_log() {
    let replacements = REPLACE_VALUES.map(|command| (command, "+OK"));
    for (commands, expected) in NEED_NO_MEMORY.into_iter().chain(replacements) {
        let reply = outcome(report(7, &[900]), commands).0;
        assert_eq!(reply, expected, "{commands}");
    }
    for commands in NEED_MEMORY {
        assert_refused(report(7, &[900]), commands);
    }
}

#[test]
fn values_are_not_replaced_while_the_retained_ones_use_up_the_rest() {
    for (commands, expected) in NEED_NO_MEMORY {
        let reply = outcome(report(7, &[900, 930]), commands).0;
        assert_eq!(reply, expected, "{commands}");
    }
    for commands in REPLACE_VALUES.into_iter().chain(NEED_MEMORY) {
        assert_refused(report(7, &[900, 930]), commands);
    }
}

#[test]
fn a_milder_report_does_not_end_a_severe_one() {
    let server = &mut connected();
    run(server, &expand("SET a ="));
    server.host.member.propose(report(1, &[900, 930]));
    for seconds in 1..=5 {
        server.host.member.pass(SECOND);
        report_shortage(server, 2);
        let reply = run(server, &expand("SET a <"));
        assert_eq!(reply.contains("node 1 is"), seconds < 4, "{reply}");
    }
}

#[test]
fn a_pipeline_continues_around_its_refused_writes() {
    let server = &mut connected();
    run(server, &expand("MSET a = b = n 1"));
    report_shortage(server, 1);
    let pipeline = "SET x 1\nINCR n\nSET a >\nSTRLEN a\nDEL b\nSET b <\nSET a <\nSET y 1\nDBSIZE";
    let replies = run(server, &expand(pipeline));
    let words = replies.lines().filter_map(|line| line.split(' ').next());
    let words = Vec::from_iter(words).join(" ");
    assert_eq!(words, "-OOM :2 -OOM :100 :1 -OOM +OK -OOM :2");
}

#[test]
fn a_member_that_lags_catches_up_before_it_refuses_a_retry() {
    let server = &mut connected();
    report_shortage(server, 1);
    server.host.has_leader = false;
    assert_eq!(run(server, "RAFT ONCE x INCR n"), "");
    let member = &mut server.host.member;
    member.run(&mut member.connect(), "RAFT ONCE x INCR n");
    server.host.has_leader = true;
    server.pass(Duration::ZERO);
    assert_eq!(server.output(0), ":1\r\n");
}

#[test]
fn a_shortage_begins_near_the_limit_and_ends_well_below_it() {
    let mut guard = MemoryGuard::new(NodeId(1));
    let checks = [100, 899, 900, 850, 849, 899].map(|resident| {
        let pause = guard.check(resident * MIB, 1_000 * MIB, || false);
        (guard.is_short(), pause.as_millis())
    });
    let short = (true, 10);
    let near = (false, 10);
    assert_eq!(checks, [(false, 800), near, short, short, near, near]);
}

#[test]
fn a_report_is_renewed_every_second_and_at_once_if_retained_values_grow() {
    let mild = Some(report(1, &[900]));
    let severe = Some(report(1, &[900, 930]));
    assert_ne!(mild, severe);
    let mut guard = MemoryGuard::new(NodeId(1));
    for (millis, resident, retains, expected) in [
        (0, 800, true, &None),
        (10, 920, true, &mild),
        (20, 960, false, &None),
        (1_010, 969, true, &mild),
        (1_020, 971, true, &severe),
        (1_030, 980, true, &None),
        (2_020, 980, true, &severe),
        (3_020, 980, false, &mild),
        // The next backup finds the memory that the previous one has freed.
        (4_020, 981, true, &mild),
    ] {
        guard.check(resident * MIB, 1_000 * MIB, || retains);
        let report = guard.report(Duration::from_millis(millis));
        assert_eq!(report, *expected, "{millis}");
    }
}

#[test]
fn snapshots_and_scans_retain_old_values_until_they_end() {
    let mut member = Member::new();
    member.set_many(20_000);
    let retains = |member: &Member| member.replica.state().retains_old_values();
    let mut client = member.connect();
    member.run(&mut client, "MULTI\nSET a 1\nEXEC");
    assert!(!retains(&member));
    let write = member.replica.image().unwrap();
    assert!(retains(&member));
    write(&mut Vec::new()).unwrap();
    assert!(!retains(&member));
    member.run(&mut client, "RAFT SCAN 0");
    assert!(retains(&member));
    drop(client);
    assert!(!retains(&member));
}

#[test]
fn a_shortage_lasts_from_the_latest_report_and_names_its_node() {
    let server = &mut connected();
    // Reports come from the same node or from another one, while a shortage lasts or after its end.
    for (node, seconds) in [(1, 3), (1, 3), (2, 1), (1, 5), (1, 5), (2, 5)] {
        report_shortage(server, node);
        for age in 1..=seconds {
            server.host.member.pass(SECOND);
            server.pass(SECOND);
            let reply = run(server, "APPEND a 1");
            let expected = if age < 4 {
                format!("-OOM command not allowed when node {node} is")
            } else {
                ":".to_owned()
            };
            assert!(reply.starts_with(&expected), "{node}, {age} s: {reply}");
        }
    }
}

/// Older releases ignore a report, and no snapshot has one.
#[test]
fn an_entry_is_applied_by_its_own_limit_during_a_shortage() {
    let server = &mut connected();
    announce(server, 2, Some(1_000));
    report_shortage(server, 2);
    assert!(!announce(server, 2, Some(1_000)), "the capacity stays");
    let member = &mut server.host.member;
    assert_eq!(member.run(&mut member.connect(), "SET a 1"), "+OK\r\n");
    server.pass(4 * SECOND);
    assert!(accepts(server, 1), "the report has expired");
}

/// How many allocated bytes replacing a value of 100,000 bytes by one of this length frees.
fn freed_by(template: &str, length: usize, is_short: bool) -> i64 {
    let mut member = Member::new();
    let set = |member: &mut Member, template: &str, value: &str| {
        let mut client = member.connect();
        for line in template.lines() {
            let words = line
                .split(' ')
                .map(|word| if word == "#" { value } else { word });
            member.ask(&mut client, &Vec::from_iter(words));
        }
        assert!(member.ask(&mut client, &["GET", "a"]) == format!("${} {value}", value.len()));
    };
    set(&mut member, "SET a #", &"v".repeat(100_000));
    if is_short {
        member.propose(report(1, &[900]));
    }
    -measure(|| set(&mut member, template, &"w".repeat(length))).bytes_current
}

#[test]
fn a_value_keeps_its_memory_if_it_shrinks_by_up_to_a_quarter_or_during_a_shortage() {
    for template in ["SET a #", "MULTI\nSET a #\nEXEC"] {
        for (length, is_short, is_kept) in [
            (75_000, false, true),
            (74_999, false, false),
            (100, true, true),
            (1, true, false),
        ] {
            let freed = freed_by(template, length, is_short);
            assert_eq!(freed < 10_000, is_kept, "{template}, {length}: {freed}");
        }
    }
}

const NO_SCANS: &str = "-OOM this node has too little memory left for a backup or a scan";

fn measure_resident(member: &Member, mebibytes: u64) {
    let mut guard = MemoryGuard::new(NodeId(1));
    guard.check(mebibytes * MIB, 1_000 * MIB, || true);
    member.shared.allow_scans(guard.allows_scans());
}

#[test]
fn scans_end_near_the_limit_and_free_their_memory_without_another_request() {
    let mut member = Member::new();
    member.set_many(20_000);
    let [mut backup, mut search] = [(); 2].map(|()| member.connect());
    let first_part = member.run(&mut backup, "RAFT SCAN 0");
    let next_part = format!("RAFT SCAN {}", first_part.lines().nth(2).unwrap());
    search.receive(b"KEYS x*\n");
    assert_eq!(search.next(&member.now), Next::Read);
    search.read(member.replica.state(), &member.now);
    member.set_many(20_000);

    measure_resident(&member, 949);
    assert!(member.shared.has_scans());
    assert!(member.run(&mut backup, &next_part).starts_with("*2"));

    let freed = -measure(|| measure_resident(&member, 950)).bytes_current;
    assert!(freed > 1_000_000, "{freed}");
    assert!(!member.shared.has_scans() && !member.replica.state().retains_old_values());
    assert!(member.run(&mut backup, &next_part).starts_with(NO_SCANS));
    assert!(member.run(&mut search, "").starts_with(NO_SCANS));
}

#[test]
fn near_the_limit_only_scans_that_would_retain_values_are_refused() {
    let mut member = Member::new();
    let mut client = member.connect();
    for (keys, resident, is_refused) in
        [(10, 990, false), (20_000, 990, true), (20_000, 940, false)]
    {
        member.set_many(keys);
        measure_resident(&member, resident);
        for command in ["RAFT SCAN 0", "KEYS x*"] {
            let reply = member.run(&mut client, command);
            assert_eq!(reply.starts_with(NO_SCANS), is_refused, "{reply:.80}");
        }
        assert!(member.run(&mut client, "SCAN 0").starts_with("*2"));
    }
}

#[test]
fn the_shortage_of_another_member_ends_no_scan() {
    let server = &mut connected();
    server.host.member.set_many(20_000);
    server.host.member.propose(report(7, &[900, 990]));
    assert!(run(server, "RAFT SCAN 0").starts_with("*2"));
    assert!(server.service.shared().has_scans());
}
