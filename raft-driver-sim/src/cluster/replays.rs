//! Replays the files of a stopped member to a random entry, and compares the result with the states
//! that the members have had.

use std::sync::Arc;

use raft_core::{LogIndex, NodeId};
use raft_replica::member::{History, ReplayError};

use super::any_ledger::{AnyLedger, Kind, digest};
use super::database::Origin;
use super::dir::SimDir;
use super::failure::Promise;
use super::hosts::Hosts;
use super::placement::Placement;
use crate::random::{Random, Stream};

/// How many entries are compared. Members show their state only at the end of a batch, so a single
/// one would often compare nothing.
const STEPS: usize = 16;

/// `copy` is what a power cut would have left of the disk from which this machine has just started.
pub(super) fn check_replay(
    hosts: &mut Hosts<'_>,
    machine: NodeId,
    copy: &SimDir,
    started: &AnyLedger,
) {
    if hosts.host(machine).placement != Placement::Configured
        || copy.with_database(|stored| stored.origin()) != Origin::Own
    {
        return;
    }
    copy.set_capacity(u64::MAX);
    let kind = match started {
        AnyLedger::InMemory(.., release) => Kind::InMemory(*release),
        AnyLedger::Database(_) => Kind::Database {
            has_size_hint: true,
        },
    };
    let open = || AnyLedger::open(copy, hosts.host(machine).settings.config.id(), kind);
    let text = match first_wrong_state(hosts, copy, open) {
        Ok(None) => return,
        Ok(Some(index)) => format!("has another state after entry {index} than the members had"),
        // A member also starts without a state, or with damaged files, and then gets the state from
        // the leader.
        Err(
            ReplayError::Store(_)
            | ReplayError::Damaged { .. }
            | ReplayError::NoSnapshot
            | ReplayError::OtherState { .. },
        ) => return,
        Err(error) => format!("fails: {error}"),
    };
    hosts.fail(
        Promise::EqualStates,
        format!("a replay of node {machine} {text}"),
    );
}

fn first_wrong_state(
    hosts: &Hosts<'_>,
    copy: &SimDir,
    open: impl Fn() -> AnyLedger,
) -> Result<Option<LogIndex>, ReplayError> {
    let history = History::open(Arc::new(copy.clone()))?;
    let last = history.last().index.0 + 1;
    let first = history
        .replay(open(), None)?
        .next_index()
        .map_or(last, |index| index.0);
    let index = Random::new(hosts.seed ^ hosts.turns, Stream::Script).between(first, last);
    let mut replay = history.replay(open(), Some(LogIndex(index)))?;
    for _ in 0..STEPS {
        let replica = replay.replica();
        let applied = replay.replica().applied();
        if hosts.agreement.is_committed(applied)
            && hosts.safety.contradicts(applied.index, digest(replica))
        {
            return Ok(Some(applied.index));
        }
        if replay.next_index().is_none() {
            break;
        }
        replay.step()?;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::cluster::{Crash, Setup, Write};

    #[test]
    fn a_database_is_replayed_only_with_its_own_log_and_its_member_then_refuses_it() {
        let node = NodeId(0);
        let other = NodeId(1);
        let kind = Kind::Database {
            has_size_hint: true,
        };
        let mut cluster = AnyLedger::cluster(&Setup::default(), 1, |_| kind, None).unwrap();
        cluster
            .call(node, &Write::pad(0), Duration::from_secs(20))
            .unwrap()
            .unwrap();
        cluster.crash(node, Crash::PowerCut);
        let disk = cluster.disk(node).clone();
        let history = History::open(Arc::new(disk.clone())).unwrap();
        let end = Some(LogIndex(history.last().index.0 + 1));
        let replay = |disk: &SimDir| history.replay(AnyLedger::open(disk, node, kind), end);

        let in_memory = history.replay(
            AnyLedger::open(&disk, node, Kind::InMemory(Default::default())),
            end,
        );
        assert!(matches!(in_memory, Err(ReplayError::NoSnapshot)));
        for wrong in [
            cluster.disk(other).copy(),
            cluster.host_mut(other).new_dir(),
        ] {
            assert!(matches!(
                replay(&wrong),
                Err(ReplayError::OtherState { .. })
            ));
        }
        assert_eq!(AnyLedger::open(&disk, node, kind).ledger().count(), 0);
        for _ in 0..2 {
            assert_eq!(replay(&disk).unwrap().replica().state().ledger().count(), 1);
        }
        cluster.start(node);
        assert!(
            cluster
                .error(node)
                .unwrap()
                .contains("a replay has changed its files")
        );
    }
}
