//! Invalid datagrams on a real socket, whose receive buffer truncates long ones. Other forgeries
//! are tested in simulated time, in `raft-core/net/tests/forgeries.rs`.

use std::net::UdpSocket;

use raft_driver_mio::raft_core::{NodeId, Term};
use raft_driver_mio::raft_net::MAX_DATAGRAM;

use super::duel::{Duel, decided, deliver, heartbeat};
use crate::common::cluster::status;

#[test]
fn oversized_datagrams_are_dropped() {
    let mut duel = Duel::connected();
    let genuine = duel.peer.seal(NodeId(1), Some(&heartbeat(Term(7), 1)));
    let oversized = [MAX_DATAGRAM + 1, 9_000, 60_000].map(|length| {
        let mut oversized = genuine.clone();
        oversized.resize(length, 0);
        oversized
    });
    let decisions = decided(&duel.node);
    let mut expected = status(&duel.node);
    *expected.dropped.entry("malformed".to_owned()).or_default() += 3;
    let outsider = UdpSocket::bind("127.0.0.1:0").expect("the loopback");
    deliver(&duel.node, &outsider, &oversized);
    let after = status(&duel.node);
    assert_eq!(decided(&duel.node), decisions);
    assert_eq!(after.dropped, expected.dropped);
    assert_eq!(after.datagrams_sent, expected.datagrams_sent);

    deliver(&duel.node, &duel.socket, &[genuine]);
    assert_eq!(status(&duel.node).leader, Some(NodeId(2)));
    duel.assert_alive();
}
