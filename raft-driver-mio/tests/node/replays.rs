//! Replays against a node on a real socket, which must draw new challenges at each start. Other
//! replays are tested in simulated time, in `raft-core/net/tests/replays.rs`.

use raft_driver_mio::raft_core::Term;

use super::duel::{Duel, decided, deliver, heartbeat};

#[test]
fn replays_after_a_restart_of_the_receiver_change_nothing() {
    let mut duel = Duel::connected();
    let recordings = [7, 8].map(|term| duel.send(Some(&heartbeat(Term(term), 1))));
    duel.restart_node();
    let before = decided(&duel.node);
    assert_eq!(before.term, Term(8));
    deliver(&duel.node, &duel.socket, &recordings);
    assert_eq!(decided(&duel.node), before);
    assert_eq!(duel.stale(), 2);

    duel.connect();
    let stale = duel.stale();
    deliver(&duel.node, &duel.socket, &recordings);
    assert_eq!(decided(&duel.node), before);
    assert_eq!(duel.stale(), stale + 2);
    duel.assert_alive();
}
