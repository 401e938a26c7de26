//! The tests of Lab 3A: leader election.

use core::time::Duration;

use raft_core::{NodeId, Term};

use super::ELECTION;
use super::harness::Harness;
use crate::world::Observer;

pub(super) fn initial_election<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    // A leader is elected.
    lab.check_one_leader()?;
    // Sleep a bit so that the followers learn of the election, then compare their terms.
    lab.sleep(Duration::from_millis(50))?;
    let from = lab.check_terms()?;
    if from == Term(0) {
        return Err("the term is 0, but should be at least 1".to_owned());
    }
    // Without failures, the leader and the term stay the same.
    lab.sleep(ELECTION * 2)?;
    let to = lab.check_terms()?;
    if from != to {
        lab.failure.get_or_insert(format!(
            "the term changed from {from} to {to} even though there were no failures"
        ));
    }
    lab.check_one_leader()?;
    Ok(())
}

pub(super) fn reelection<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    let first = lab.check_one_leader()?;
    // If the leader disconnects, a new one is elected.
    lab.disconnect(first);
    lab.check_one_leader()?;
    // If the old leader rejoins, the new leader stays.
    lab.connect(first);
    let second = lab.check_one_leader()?;
    // Without a quorum, no leader is elected.
    let other = lab.next(second, 1);
    lab.disconnect(second);
    lab.disconnect(other);
    lab.sleep(ELECTION * 2)?;
    lab.check_no_leader()?;
    // With a quorum, a leader is elected.
    lab.connect(other);
    lab.check_one_leader()?;
    // If the last server rejoins, the leader stays.
    lab.connect(second);
    lab.check_one_leader()?;
    Ok(())
}

pub(super) fn many_elections<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.check_one_leader()?;
    for _ in 1..10 {
        // One to three servers, drawn with replacement.
        let victims: [NodeId; 3] = core::array::from_fn(|_| lab.draw_server());
        lab.each(victims, Harness::disconnect);
        // The leader is still connected, or the others elect one.
        lab.check_one_leader()?;
        lab.each(victims, Harness::connect);
    }
    lab.check_one_leader()?;
    Ok(())
}
