//! A state machine that is busy for as long as the test wants.

use std::io::{self, Read};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};

use raft_driver_mio::raft_replica::{At, CommandError, Refusal, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Replicated, Work, replicate};

use crate::common::PATIENCE;
use crate::common::cluster::Cluster;
use crate::node::futures::Task;

/// Counts commands. In its first `save` after a command, it reports that it has begun, and waits for a permit.
struct Gated {
    count: u64,
    begun: Sender<()>,
    permits: Mutex<Receiver<()>>,
}

impl StateMachine for Gated {
    type Command = ();
    type Answer = u64;

    fn apply(&mut self, (): (), _: &At) -> u64 {
        self.count += 1;
        self.count
    }
}

impl Storage for Gated {
    fn image(&self) -> io::Result<WriteImage> {
        let count = self.count;
        Ok(Box::new(move |to| Ok(serde_json::to_writer(to, &count)?)))
    }

    fn save(&mut self, _: &[u8]) -> io::Result<bool> {
        if self.count > 0 {
            let _ = self.begun.send(());
            let _ = self.permits.get_mut().expect("no panic").recv();
        }
        Ok(false)
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        self.count = serde_json::from_reader(image)?;
        Ok(())
    }
}

/// A single member whose state machine has applied one command, and is inside `save`. Dropping the sender lets it continue for good.
fn blocked() -> (Cluster, Replicated<Gated>, Sender<()>) {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let ((begun, has_begun), (permit, permits)) = (channel(), channel());
    let state = Gated {
        count: 0,
        begun,
        permits: permits.into(),
    };
    let member = replicate(cluster.members[0].settings(true), state).expect("a member");
    assert_eq!(member.propose(()), Ok(1));
    has_begun.recv_timeout(PATIENCE).expect("it begins");
    (cluster, member, permit)
}

#[test]
fn shutdown_refuses_new_commands_at_once_and_finishes_the_others() {
    let (_cluster, member, permit) = blocked();
    let accepted = member.try_propose(()).expect("free space");
    member.shutdown(Work::Ended);
    assert_eq!(
        member.propose(()),
        Err(CommandError::Refused(Refusal::Stopped))
    );
    drop(permit);
    assert_eq!(accepted.wait(PATIENCE), Ok(2));
    member.join().expect("an orderly end");
}

#[test]
fn every_future_is_pending_while_the_state_machine_is_busy() {
    let (_cluster, member, permit) = blocked();
    // No entry is waiting to be applied, so only the busy state delays this read.
    let read = Task::pending(member.reading(|state| state.count));
    let proposal = Task::pending(member.proposal(()));
    let changed = Task::pending(member.changed(member.applied()));
    drop(permit);
    assert_eq!(proposal.result(), Ok(2));
    assert!(matches!(read.result(), Ok(1 | 2)));
    changed.result().expect("an entry");
}
