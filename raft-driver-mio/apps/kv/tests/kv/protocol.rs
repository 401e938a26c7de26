//! Parsing of requests.

use raft_kv::{Next, Settings};

use super::member::Member;

const REQUESTS: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$4\r\n\r\n*1\r\n*0\r\n\r\nGET a\r\n*-1\r\nECHO \"x\\x41\\n\"  'it\\'s'\r\nPING\nPING \"a b\"\r\n";
const REPLIES: &str = "+OK\r\n$4\r\n\r\n*1\r\n-ERR wrong number of arguments for 'echo' command\r\n+PONG\r\n$3\r\na b\r\n";

testkit::seeded::properties! {
    /// The network may split a request anywhere.
    fn fragmented_requests_get_the_same_replies(lengths: Vec<usize>) -> bool {
        let mut member = Member::new();
        let mut connection = member.connect();
        let mut lengths = lengths.into_iter().cycle();
        let (mut rest, mut output) = (REQUESTS, Vec::new());
        while !rest.is_empty() {
            let length = lengths.next().unwrap_or(1).clamp(1, rest.len());
            let (piece, behind) = rest.split_at(length);
            output.extend(member.send(&mut connection, piece));
            rest = behind;
        }
        output == REPLIES.as_bytes()
    }

    /// No input causes a panic.
    fn arbitrary_bytes_are_harmless(pieces: Vec<(u8, Vec<u8>)>) -> bool {
        let mut member = Member::new();
        let mut connection = member.connect();
        let known: [&[u8]; 8] = [b"*2\r\n", b"$3\r\n", b"GET\r\n", b"\r\n", b"\"", b"MULTI\r\n", b"EXEC\r\n", b"*1\r\n$4\r\nPING\r\n"];
        for (choice, piece) in pieces {
            let piece = known.get(choice as usize % 12).copied().unwrap_or(&piece);
            member.send(&mut connection, piece);
        }
        true
    }
}

/// Otherwise a client that is out of sync would have the content of a value run as commands.
#[test]
fn a_protocol_error_closes_the_connection() {
    for (bytes, error) in [
        ("*x\r\n", "invalid multibulk length"),
        ("*3000000000\r\n", "invalid multibulk length"),
        ("*1\r\n*1\r\n", "expected '$', got '*'"),
        ("*1\r\n$-1\r\n", "invalid bulk length"),
        ("*1\r\n$2000000000\r\n", "invalid bulk length"),
        ("PING \"a\r\n", "unbalanced quotes in request"),
        ("PING \"a\"b\r\n", "unbalanced quotes in request"),
        (&"x".repeat(70_000), "too big inline request"),
        (
            &format!("*{}", "1".repeat(70_000)),
            "too big mbulk count string",
        ),
        (
            &format!("*1\r\n${}", "1".repeat(70_000)),
            "too big bulk count string",
        ),
    ] {
        let mut member = Member::new();
        let mut connection = member.connect();
        let reply = member.run(&mut connection, bytes);
        assert_eq!(reply, format!("-ERR Protocol error: {error}\r\n"));
        assert_eq!(connection.next(&member.now), Next::Close);
        assert!(!connection.wants_input());
    }
}

/// A web page can make a browser send this to a store that is only reachable from the browser's
/// host.
#[test]
fn an_http_request_closes_the_connection_before_its_body_runs() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let reply = member.run(
        &mut connection,
        "POST / HTTP/1.1\r\nHost: x\r\n\r\nFLUSHALL",
    );
    assert_eq!(reply, "");
    assert_eq!(connection.next(&member.now), Next::Close);
    assert_eq!(member.proposals, 0);
}

#[test]
fn unauthenticated_clients_are_rejected_and_limited_to_small_requests() {
    let settings = Settings {
        password: Some("secret".into()),
        ..Settings::default()
    };
    let mut member = Member::new();
    let mut connection = member.connect_with(settings.clone());
    let mut run = |line: &str| member.run(&mut connection, line);
    assert_eq!(run("GET a"), "-NOAUTH Authentication required.\r\n");
    assert!(run("HELLO 3").starts_with("-NOAUTH"));
    assert!(run("AUTH wrong").starts_with("-WRONGPASS"));
    assert!(run("AUTH other secret").starts_with("-WRONGPASS"));
    assert!(run("HELLO 3 AUTH default secret").starts_with("%7\r\n"));
    assert_eq!(run("GET a"), "_\r\n");
    assert_eq!(run("RESET"), "+RESET\r\n");
    assert_eq!(run("GET a"), "-NOAUTH Authentication required.\r\n");
    assert_eq!(
        run("*11\r\n"),
        "-ERR Protocol error: unauthenticated multibulk length\r\n"
    );
    let mut connection = member.connect_with(settings);
    assert_eq!(
        member.run(&mut connection, "*1\r\n$16385\r\n"),
        "-ERR Protocol error: unauthenticated bulk length\r\n"
    );
}
