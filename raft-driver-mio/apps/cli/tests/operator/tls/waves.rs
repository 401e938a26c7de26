//! Many clients connect at once. The node is suspended meanwhile, so that it finds all their
//! handshakes waiting.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use rustix::process::Signal;
use rustls::{ClientConnection, ContentType, StreamOwned};

use super::{connect, start};
use crate::common::hosts::Hosts;

type Client = StreamOwned<ClientConnection, TcpStream>;

fn send_hello(hosts: &Hosts) -> Client {
    let mut client = connect(hosts);
    client.conn.write_tls(&mut client.sock).expect("sent");
    client
}

fn ask(client: &mut Client, command: &str, expected: &str) {
    writeln!(client, "{command}").expect("sent");
    let mut response = vec![0; expected.len()];
    client.read_exact(&mut response).expect("a response");
    assert_eq!(String::from_utf8_lossy(&response), expected);
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn every_handshake_of_a_wave_completes() {
    let (hosts, node) = start();
    node.signal(Signal::STOP);
    let mut wave: Vec<_> = (0..100).map(|_| send_hello(&hosts)).collect();
    node.signal(Signal::CONT);
    for client in &mut wave {
        ask(client, "PING", "+PONG\r\n");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs POLLRDHUP")]
fn a_client_that_has_left_gets_no_handshake() {
    let (hosts, node) = start();
    node.signal(Signal::STOP);
    let mut client = send_hello(&hosts).sock;
    let mut plain = connect(&hosts).sock;
    plain.write_all(b"PING\r\n").expect("sent");
    for socket in [&client, &plain] {
        socket.shutdown(Shutdown::Write).expect("a connection");
    }
    node.signal(Signal::CONT);
    // The node may reset the connections, because it has not read everything.
    let mut first = [0];
    let _ = client.read(&mut first);
    assert_ne!(ContentType::from(first[0]), ContentType::Handshake);
    plain.read_exact(&mut first).expect("an error message");
    assert_eq!(&first, b"-");
}
