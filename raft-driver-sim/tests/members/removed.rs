//! The traffic to a removed member. The core answers each of its responses with all remaining
//! entries, so a member that sent every part of every answer would multiply that traffic with each
//! round trip.

use std::error::Error;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Cluster, Ledger, Setup, Write};
use raft_replica::member::MemberChange;

const WITHIN: Duration = Duration::from_secs(10);

/// Each write fills a packet of its own.
const WRITES: u64 = 200;
const VALUE: usize = 2_000;

/// How many times the leader sends the missed entries to a member that is removed while it is away,
/// or while it catches up.
fn copies_sent(is_catching_up: bool) -> Result<f64, Box<dyn Error>> {
    let mut setup = Setup::default();
    setup.spares = 0;
    setup.limits.packet = VALUE;
    setup.limits.log = 100 * WRITES * VALUE as u64;
    let mut cluster = Ledger::cluster(&setup, 0)?;
    let leader = cluster.elect(WITHIN)?;
    let removed = NodeId((leader.0 + 1) % 3);
    cluster.partition(&[removed]);
    for _ in 0..WRITES {
        cluster.call(leader, &Write::put(0, VALUE), WITHIN)??;
    }
    let before = cluster.counts(leader).bytes;
    let reconnect = |cluster: &mut Cluster<'_, Ledger>| {
        cluster.partition(&[]);
        cluster.set_link_delay(removed, Duration::from_millis(5));
        cluster.set_bandwidth(removed, WRITES * VALUE as u64);
    };
    if is_catching_up {
        reconnect(&mut cluster);
        let started = before + 10 * VALUE as u64;
        while cluster.counts(leader).bytes < started {
            cluster.run_for(Duration::from_millis(1))?;
        }
    }
    cluster.change_members(leader, &MemberChange::Remove(removed), WITHIN)?;
    reconnect(&mut cluster);
    cluster.run_for(WITHIN)?;
    Ok((cluster.counts(leader).bytes - before) as f64 / (WRITES * VALUE as u64) as f64)
}

/// The chunks that are in flight at the removal are sent once more. Heartbeats add a little to both
/// figures.
#[test]
fn a_removed_member_that_lags_is_sent_its_entries_at_most_twice() -> Result<(), Box<dyn Error>> {
    let away = copies_sent(false)?;
    let catching_up = copies_sent(true)?;
    assert!(away < 1.5 && catching_up < 2.5, "{away}, {catching_up}");
    Ok(())
}
