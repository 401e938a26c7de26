//! What the end of an attempt to connect says about its source address.

use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Instant;

use mio::{Events, Poll, Waker};
use raft_core::{Config, Membership, NodeId, Options};
use raft_net::Settings;
use raft_replica::files::Identity;

use super::*;
use crate::node::network::Network;

/// A time that only a hung test reaches.
const TEST_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
enum End {
    Established,
    /// The endpoint closes the attempt after a long time without a response.
    Silent,
    /// It closes the attempt before a response was due.
    Cancelled,
}

fn network(poll: &Poll) -> Network {
    let id = NodeId(1);
    let any = "127.0.0.1:0".parse().unwrap();
    let socket = UdpSocket::bind(any).unwrap();
    let listener = TcpListener::bind(any).unwrap();
    let identity = Identity::new("test", id, Membership::new(&[id]).unwrap());
    let config = Config::new(id, Options::default()).unwrap();
    let listen = socket.local_addr().unwrap();
    let settings = Settings::new(identity, &config, listen, Instant::now());
    let waker = Arc::new(Waker::new(poll.registry(), Token(1)).unwrap());
    let sockets = (socket, Some(listener));
    Network::new(settings, false, sockets, poll.registry(), waker).unwrap()
}

fn pending(tcp: &mut Tcp) -> Option<&mut Attempt> {
    tcp.streams[0].as_mut().unwrap().attempt.as_mut()
}

/// The loopback always responds, so an attempt stays pending only because its events are not
/// polled.
fn advance_to(end: End, tcp: &mut Tcp, poll: &mut Poll) {
    match end {
        End::Silent => pending(tcp).unwrap().began -= UNREACHABLE_AFTER,
        End::Cancelled => pending(tcp).unwrap().began += TEST_TIMEOUT,
        End::Established => {
            let mut events = Events::with_capacity(8);
            let deadline = now() + TEST_TIMEOUT;
            while pending(tcp).is_some() {
                assert!(now() < deadline, "no connection");
                poll.poll(&mut events, Some(TEST_TIMEOUT)).unwrap();
                events.iter().for_each(|event| tcp.ready(event));
            }
        }
    }
}

#[test]
fn the_end_of_an_attempt_decides_the_source_of_the_next_one() {
    use End::{Cancelled, Established, Silent};
    // On Windows the clock starts with the process, and no attempt can be backdated to before that.
    while let Some(rest) = UNREACHABLE_AFTER.checked_sub(now()) {
        std::thread::sleep(rest);
    }
    for (ends, uses_listen_address) in [
        (&[Cancelled][..], true),
        (&[Silent], false),
        (&[Silent, Cancelled], false),
        (&[Silent, Silent], true),
        (&[Silent, Established], false),
        (&[Established, Silent], true),
    ] {
        let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let to = peer.local_addr().unwrap();
        let mut poll = Poll::new().unwrap();
        let mut network = network(&poll);
        // Only an endpoint can make an id.
        let id = network.endpoint.accepted(now(), to);
        let tcp = network.socket.tcp.as_mut().unwrap();
        for end in ends {
            tcp.connect(id, to, None);
            advance_to(*end, tcp, &mut poll);
            tcp.close(id);
        }
        tcp.connect(id, to, None);
        let from = pending(tcp).unwrap().from;
        assert_eq!(from.is_some(), uses_listen_address, "{ends:?}");
    }
}
