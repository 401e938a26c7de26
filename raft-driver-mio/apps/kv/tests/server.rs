//! The key/value store on three members, accessed with the Redis protocol.

use std::io::{BufRead, Read, Write};
use std::net::{Shutdown, TcpListener};
use std::time::Duration;

use raft_driver_mio::{Replicated, replicate};
use raft_kv::{Server, Settings, Store, serve};

use test_nodes::cluster::{Cluster, Member};
use test_nodes::linearizable::{History, check_under_faults};
use testkit::redis::Client;
use testkit::{PATIENCE, has_second_address, wait_until};

fn connect(server: &Server) -> Client {
    Client::connect(server.address())
}

/// Starts a member whose store needs no password.
fn insecure_store(member: &Member) -> Replicated<Store> {
    let mut settings = member.settings(true);
    settings.insecure = true;
    replicate(settings, Store::default()).expect("a member")
}

fn three() -> (Cluster, Vec<(Replicated<Store>, Server)>) {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let members = cluster.members.iter().map(|member| {
        let store = insecure_store(member);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = serve(listener, store.clone(), Settings::default()).expect("a server");
        (store, server)
    });
    let members = members.collect();
    (cluster, members)
}

#[test]
fn every_member_serves_the_same_store() {
    let (_cluster, members) = three();
    let mut clients: Vec<Client> = members.iter().map(|(_, server)| connect(server)).collect();
    for count in 1..=9 {
        assert_eq!(clients[count % 3].ask("INCR visits"), format!(":{count}"));
        // A read that is not linearizable misses the last visit now and then.
        assert_eq!(
            clients[(count + 1) % 3].ask("GET visits"),
            count.to_string()
        );
    }
    // Pipelined commands get their responses in order.
    clients[0].send("SET a 1\r\nGET a\r\nINCR a\r\nGET a\r\nNONSENSE\r\n");
    let responses: Vec<String> = (0..5).map(|_| clients[0].response()).collect();
    assert_eq!(responses[..4], ["+OK", "1", ":2", "2"]);
    assert!(
        responses[4].starts_with("-ERR unknown command"),
        "{}",
        responses[4]
    );
}

#[test]
fn concurrent_clients_see_a_linearizable_history() {
    let (_cluster, members) = three();
    let stores: Vec<_> = members.iter().map(|(store, _)| store.clone()).collect();
    let number = |response: String| match response.as_str() {
        "$-1" => Some(0),
        error if error.starts_with('-') => None,
        number => Some(number.trim_start_matches(':').parse().expect("a number")),
    };
    check_under_faults(&stores, |writer, reader| {
        let [mut writer, mut reader] = [writer, reader].map(|at| connect(&members[at].1));
        move |history: &History| {
            history.increment(|| number(writer.ask("INCR visits")));
            history.read(|| number(reader.ask("GET visits")));
        }
    });
}

/// The first server shares the thread of the state machine.
#[test]
fn a_store_has_several_servers_and_outlives_each() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let store = insecure_store(&cluster.members[0]);
    let start = || {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        serve(listener, store.clone(), Settings::default()).expect("a server")
    };
    let first = start();
    let second = start();
    assert_eq!(connect(&first).ask("INCR a"), ":1");
    assert_eq!(connect(&second).ask("INCR a"), ":2");
    drop(first);
    assert_eq!(connect(&second).ask("INCR a"), ":3");
    let third = start();
    assert_eq!(connect(&third).ask("INCR a"), ":4");
    store.abort();
    store.join().expect("no server holds it up");
    drop(start());
}

#[test]
fn clients_of_other_members_follow_changes() {
    let (_cluster, members) = three();
    let mut follower = connect(&members[0].1);
    follower.send("SUBSCRIBE news\r\n");
    let mut read_until = |text: &str| while follower.response() != text {};
    read_until(":1");
    assert!(
        connect(&members[1].1)
            .ask("PUBLISH news hello")
            .starts_with(':')
    );
    read_until("hello");
}

/// A socket whose send buffer never filled up produces no writable event, so the server must not
/// wait for one.
#[test]
fn deferred_responses_are_sent_without_a_socket_event() {
    let (_cluster, members) = three();
    let mut follower = connect(&members[0].1);
    assert_eq!(follower.ask("SUBSCRIBE news"), "*3");
    while follower.response() != ":1" {}
    let mut client = connect(&members[0].1);
    let value = "v".repeat(256);
    assert_eq!(client.ask(&format!("SET a {value}")), "+OK");
    client.send(&"GET a\r\n".repeat(300));
    (0..300).for_each(|_| assert_eq!(client.response(), value));

    let message = "m".repeat(70_000);
    let publish = format!("*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$70000\r\n{message}\r\n");
    client.send(&publish.repeat(2));
    (0..2).for_each(|_| while follower.response() != message {});

    // Clients wait for the connection to close, even after a malformed request.
    for (last, response) in [("QUIT\r\n", "+OK\r\n"), ("*x\r\n", "-ERR Protocol error")] {
        let mut client = connect(&members[0].1);
        client.send(last);
        let mut rest = String::new();
        client.0.read_to_string(&mut rest).expect("an end");
        assert!(rest.starts_with(response), "{rest}");
    }
}

/// Such a client never finishes its command, or does not read its responses.
#[test]
fn the_client_that_takes_too_much_memory_is_disconnected() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let store = insecure_store(&cluster.members[0]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut settings = Settings::default();
    settings.limits.clients = 500_000;
    let server = serve(listener, store, settings).expect("a server");
    let mut other = connect(&server);
    assert_eq!(other.ask("INCR visits"), ":1");
    let mut greedy = connect(&server);
    greedy.send("*2\r\n$4\r\nECHO\r\n$1000000\r\n");
    // The server may disconnect before everything is sent.
    let _ = greedy.0.get_mut().write_all(&[b'v'; 900_000]);
    let mut error = String::new();
    greedy.0.read_line(&mut error).expect("an error");
    assert!(error.contains("above the limit `clients`"), "{error}");
    assert_eq!(greedy.0.read_line(&mut String::new()).unwrap_or(0), 0);
    assert_eq!(other.ask("INCR visits"), ":2");
}

/// A member that binds a wildcard address must not advertise that address.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs 127.0.0.2 and /proc")]
fn a_member_advertises_the_address_that_its_client_connected_to() {
    if !has_second_address() {
        return;
    }
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let store = insecure_store(&cluster.members[0]);
    let listener = TcpListener::bind("0.0.0.0:0").expect("a port");
    let settings = Settings {
        password: Some("secret".to_owned()),
        ..Settings::default()
    };
    let name = store.latest().cluster;
    let server = serve(listener, store, settings).expect("a server");
    let port = server.address().port();
    let mut client = Client::connect(("127.0.0.2", port));
    assert_eq!(client.ask("AUTH secret"), "+OK");
    client.send(&format!("SENTINEL GET-MASTER-ADDR-BY-NAME {name}\r\n"));
    let response = [(); 3].map(|()| client.response());
    assert_eq!(response, ["*2", "127.0.0.2", &port.to_string()]);

    // Check that keepalive is enabled: /proc shows timer 2 once everything is acknowledged.
    let own = client.0.get_ref().local_addr().expect("an address").port();
    let [own, port] = [own, port].map(|port| format!(":{port:04X}"));
    wait_until("a timer for the client", || {
        let sockets = std::fs::read_to_string("/proc/net/tcp").expect("the sockets");
        sockets.lines().any(|line| {
            let words: Vec<&str> = line.split_whitespace().collect();
            words[1].ends_with(&port) && words[2].ends_with(&own) && words[5].starts_with("02:")
        })
    });
}

#[test]
fn a_key_expires_in_an_idle_store() {
    let (_cluster, members) = three();
    let mut client = connect(&members[0].1);
    assert_eq!(client.ask("SET lock me PX 50"), "+OK");
    wait_until("the key has ended", || client.ask("GET lock") == "$-1");
}

#[test]
fn a_leader_crash_only_delays_clients_of_other_members() {
    let (_cluster, members) = three();
    let mut clients: Vec<Client> = members.iter().map(|(_, server)| connect(server)).collect();
    assert_eq!(clients[0].ask("INCR visits"), ":1");
    let leader = members[0].0.latest().leader.expect("a leader");
    let leads = members.iter().position(|(store, _)| store.id() == leader);
    let leads = leads.expect("a member");
    members[leads].0.abort();
    let other = &mut clients[(leads + 1) % 3];
    assert_eq!(other.ask("INCR visits"), ":2");
    assert_eq!(other.ask("GET visits"), "2");
}

/// Libraries send a whole pipeline before they read. This one is larger than the buffers of the
/// sockets.
#[test]
fn a_long_pipeline_completes_although_its_client_reads_only_at_the_end() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let store = insecure_store(&cluster.members[0]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server = serve(listener, store, Settings::default()).expect("a server");
    let mut client = connect(&server);
    let patience = Some(Duration::from_secs(60));
    client
        .0
        .get_ref()
        .set_write_timeout(patience)
        .expect("a timeout");
    let value = "v".repeat(100_000);
    client.send(&format!("*2\r\n$4\r\nECHO\r\n$100000\r\n{value}\r\n").repeat(600));
    client
        .0
        .get_ref()
        .shutdown(Shutdown::Write)
        .expect("an end");
    (0..600).for_each(|_| assert!(client.response() == value));
}

#[test]
fn watches_and_subscriptions_end_on_a_removed_member() {
    let (_cluster, members) = three();
    let [mut reader, mut subscriber] = [(); 2].map(|()| connect(&members[2].1));
    reader.send("XREAD BLOCK 0 STREAMS changes: $\r\n");
    wait_until("the reader waits", || {
        subscriber.send("INFO clients\r\nPING\r\n");
        let lines = std::iter::repeat_with(|| subscriber.response());
        let lines: Vec<_> = lines.take_while(|line| line != "+PONG").collect();
        lines.contains(&"blocked_clients:1".to_owned())
    });
    subscriber.send("SUBSCRIBE news\r\n");
    while subscriber.response() != ":1" {}
    let removal = members[0].0.remove_member(members[2].0.id());
    assert_eq!(removal.wait(PATIENCE), Ok(()));
    let response = reader.response();
    assert!(response.starts_with("-TRYAGAIN this member"), "{response}");
    assert_eq!(subscriber.response(), "");
}

#[test]
fn a_client_of_a_member_that_shuts_down_learns_the_result_of_every_write_that_ran() {
    let (_cluster, members) = three();
    let (store, server) = &members[0];
    let mut clients = [(); 8].map(|()| connect(server));
    let count = |client: &mut Client| {
        let mut count = 0;
        loop {
            let mut line = String::new();
            // The connection may be closed, or reset.
            let _ = client.0.get_mut().write_all(b"INCR n\r\n");
            let _ = client.0.read_line(&mut line);
            if line.is_empty() {
                return count;
            }
            assert!(line.starts_with(':'), "{line}");
            count += 1;
        }
    };
    let mut other = connect(&members[1].1);
    let acknowledged: u64 = std::thread::scope(|scope| {
        let threads = clients
            .each_mut()
            .map(|client| scope.spawn(|| count(client)));
        wait_until("some writes", || {
            other.ask("GET n").parse().unwrap_or(0) > 50
        });
        store.shutdown(raft_driver_mio::Work::Ended);
        threads
            .map(|thread| thread.join().expect("a count"))
            .iter()
            .sum()
    });
    assert_eq!(other.ask("GET n"), acknowledged.to_string());
}

#[test]
fn a_store_needs_a_password_on_loopback_too_and_cannot_drop_it() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let store = replicate(cluster.members[0].settings(true), Store::default()).expect("a member");
    let start = |password: Option<&str>| {
        let settings = Settings {
            password: password.map(str::to_owned),
            ..Settings::default()
        };
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        serve(listener, store.clone(), settings)
    };
    let is_refused = |error: std::io::Error| error.to_string().contains("set a password");
    assert!(start(None).is_err_and(is_refused));
    let server = start(Some("secret")).expect("a server");
    let replaced = server.replace_access(Default::default());
    assert!(replaced.is_err_and(is_refused));
    assert!(connect(&server).ask("GET a").starts_with("-NOAUTH"));
}

#[test]
fn a_store_without_a_password_is_served_only_on_loopback() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let store = insecure_store(&cluster.members[0]);
    let bind = |address| TcpListener::bind(address).expect("a port");
    let start = |address| serve(bind(address), store.clone(), Settings::default());
    let is_refused = |error: std::io::Error| error.to_string().contains("is not loopback");
    assert!(start("0.0.0.0:0").is_err_and(is_refused));
    let server = start("127.0.0.1:0").expect("a server");
    assert!(
        server
            .serve_sentinel(bind("0.0.0.0:0"))
            .is_err_and(is_refused)
    );
}

#[test]
fn debug_output_does_not_depend_on_the_password() {
    use raft_kv::Connection;
    use raft_kv::{Access, Settings};
    let [first, second] = ["secret", "hidden"].map(|password| {
        let mut access = Access::default();
        let mut settings = Settings::default();
        access.password = Some(password.to_owned());
        settings.password.clone_from(&access.password);
        let mut connection = Connection::new(1, settings.clone().into());
        connection.receive(format!("AUTH {password}").as_bytes());
        format!("{access:?} {settings:?} {connection:?}")
    });
    assert_eq!(first, second);
}
