//! Lock scripts are recognised however they are written, and all others are refused.

use super::member::{Member, bulk};

/// Scripts for the arguments `lock me 90000 0`. Each comes with its replies for a lock that is
/// missing, held by another client, held, and held without an expiry, followed by the remaining
/// seconds of the held lock. `redis.rs` checks them against Redis.
pub(crate) const LOCKS: &[(&str, &str)] = &[
    (
        "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end",
        ":0 :0 :1 :1 :-2",
    ),
    (
        "-- mine?\r\nif (ARGV[1] ~= redis.pcall( \"GET\", KEYS[1] )) then\n\treturn false; end --[[ yes\n]] redis.call([[Unlink]], KEYS[1]); return true",
        "$-1 $-1 :1 :1 :-2",
    ),
    (
        "local it = redis.call('get', KEYS[1]) if not it then return -1 elseif it == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end",
        ":-1 $-1 :1 :1 :90",
    ),
    (
        "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('expire', KEYS[1], 70) or 0",
        ":0 :0 :1 :1 :70",
    ),
    (
        "local k = KEYS[1] if redis.call('get', k) == ARGV[1] then return redis.call('set', k, ARGV[1], 'XX', 'px', tonumber(ARGV[2]) * 2) end return redis.error_reply('NOT yours')",
        "-NOT yours -NOT yours +OK +OK :180",
    ),
    (
        "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 7 end local left = redis.call('pttl', KEYS[1]) if left < 0 then return 8 end local t = ARGV[2] if ARGV[3] == '0' then t = left + t end if tonumber(t) <= 0 then return 9 end return redis.call('pexpire', KEYS[1], t)",
        ":7 :7 :1 :8 :140",
    ),
];

pub(crate) const STATES: [&str; 4] = [
    "DEL lock",
    "SET lock you EX 50",
    "SET lock me EX 50",
    "SET lock me",
];

#[test]
fn lock_scripts_have_their_effects_and_replies() {
    for (script, expected) in LOCKS {
        let mut member = Member::new();
        let mut client = member.connect();
        let name = member.ask(&mut member.connect(), &["SCRIPT", "LOAD", script]);
        let name = name.strip_prefix("$40 ").expect(&name);
        let upper = script.replace("redis.call", "REDIS.Call");
        for [command, script] in [["EVALSHA", name], ["EVAL", &upper]] {
            let seen = STATES.map(|state| {
                member.run(&mut client, state);
                let reply = member.ask(
                    &mut client,
                    &[command, script, "1", "lock", "me", "90000", "0"],
                );
                (reply, member.ask(&mut client, &["TTL", "lock"]))
            });
            let replies = seen.each_ref().map(|pair| pair.0.as_str()).join(" ");
            assert_eq!(format!("{replies} {}", seen[2].1), *expected, "{script}");
            assert_eq!([&seen[0].1, &seen[1].1], [":-2", ":50"], "{script}");
        }
    }
}

#[test]
fn a_script_runs_in_a_transaction_and_once() {
    let mut member = Member::new();
    let mut client = member.connect();
    member.run(&mut client, "MULTI\nSET lock me\nPING");
    let release = bulk(&["RAFT", "ONCE", "7", "EVAL", LOCKS[0].0, "1", "lock", "me"]);
    member.send(&mut client, &release.repeat(2));
    assert_eq!(member.ask(&mut client, &["EXEC"]), "*4 +OK +PONG :1 :1");
    for keys in ["-1", "0", "2", "3", "x"] {
        assert!(
            member
                .ask(&mut client, &["EVAL", LOCKS[0].0, keys, "lock", "me"])
                .starts_with("-ERR")
        );
    }
}

#[test]
fn other_scripts_are_refused_reported_and_counted() {
    let release = LOCKS[0].0;
    let others = [
        "return 1".into(),
        "return redis.call('del', KEYS[1])".into(),
        release.replace("==", "~="),
        release.replace("==ARGV[1]", ""),
        release.replace("'del',KEYS[1]", "'del',KEYS[2]"),
        release.replace("'del',KEYS[1]", "'del',KEYS[1],KEYS[2]"),
        release.replace("'del',KEYS[1]", "'set',KEYS[1],ARGV[2],'px',5"),
        release.replace("then", "then redis.call('publish', KEYS[1], 1)"),
        release.replace("then", "then redis.call('expire', KEYS[1], 1)"),
        release.replace("then", "or ARGV[2] == 'force' then"),
        release.replace("return 0", "return redis.call('get', KEYS[1])"),
        release.replace(" end", ""),
        format!("{release} end"),
        format!("{release}{}", " ".repeat(9_000)),
        format!("return {}", "(".repeat(8_000)),
        "if 1 then ".repeat(800),
    ];
    let mut member = Member::new();
    let mut client = member.connect();
    for script in &others {
        for words in [
            &["EVAL", script, "2", "a", "b", "me", "1"][..],
            &["SCRIPT", "LOAD", script],
        ] {
            let reply = member.ask(&mut client, words);
            assert!(
                reply.starts_with("-ERR this store runs no Lua"),
                "{script}: {reply}"
            );
        }
        assert_eq!(member.shared.take_refused_scripts().len(), 1);
    }
    assert_eq!(member.proposals, 0);
    let info = member.run(&mut client, "INFO stats");
    assert!(
        info.contains(&format!("refused_scripts:{}\r", 2 * others.len())),
        "{info}"
    );
}

#[test]
fn a_member_remembers_the_latest_thousand_scripts() {
    let mut member = Member::new();
    let mut client = member.connect();
    let load = |number| {
        member.ask(
            &mut client,
            &["SCRIPT", "LOAD", &format!("{}--{number}", LOCKS[0].0)],
        )
    };
    let names: Vec<_> = (0..=1_000).map(load).collect();
    let exists = ["SCRIPT", "EXISTS", &names[0][4..], &names[1][4..]];
    assert_eq!(member.ask(&mut client, &exists), "*2 :0 :1");
    member.run(&mut client, "SCRIPT FLUSH");
    assert_eq!(member.ask(&mut client, &exists), "*2 :0 :0");
}

#[test]
fn the_increments_of_django_redis_are_one_entry_and_create_a_key_only_on_request() {
    let if_exists = "EVALSHA f4a7da3e5d8ea3b46642af08427151cae0190400 1 n";
    let always = "EVALSHA 4d15273b16b10c15e1d9202cbe93c959ab7d250b 1 n";
    for (state, script, by, expected) in [
        ("SET n 5 EX 50", if_exists, "2", ":7 $1 7 :50"),
        ("SET n 5", if_exists, "-5", ":0 $1 0 :-1"),
        ("DEL n", if_exists, "2", "$-1 $-1 :-2"),
        (
            "SET n text",
            if_exists,
            "2",
            "integer or out of range $4 text :-1",
        ),
        (
            "SET n 9223372036854775807",
            if_exists,
            "1",
            "overflow $19 9223372036854775807 :-1",
        ),
        ("SET n 5 EX 50", always, "2", ":7 $1 7 :50"),
        ("DEL n", always, "2", ":2 $1 2 :-1"),
    ] {
        let mut member = Member::new();
        let mut client = member.connect();
        member.run(&mut client, state);
        let replies = member.run(&mut client, &format!("{script} {by}\nGET n\nTTL n"));
        let replies = replies.trim_end().replace("\r\n", " ");
        assert!(replies.ends_with(expected), "{state}: {replies}");
        assert_eq!(member.proposals, 2);
    }
}
