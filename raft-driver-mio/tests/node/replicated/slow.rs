//! A state machine that is busy for as long as the test wants.

use std::io::{self, Read};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};

use raft_driver_mio::raft_replica::{At, CommandError, Refusal, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Replicated, Work, replicate};

use crate::common::PATIENCE;
use crate::common::cluster::Cluster;

/// Counts commands. For a command that is `true`, it reports that it has begun, and waits for a permit.
struct Gated {
    count: u64,
    begun: Sender<()>,
    permits: Mutex<Receiver<()>>,
}

impl StateMachine for Gated {
    type Command = bool;
    type Answer = u64;

    fn apply(&mut self, waits: bool, _: &At) -> u64 {
        if waits {
            let _ = self.begun.send(());
            let _ = self.permits.get_mut().expect("no panic").recv();
        }
        self.count += 1;
        self.count
    }
}

impl Storage for Gated {
    fn image(&self) -> io::Result<WriteImage> {
        let count = self.count;
        Ok(Box::new(move |to| Ok(serde_json::to_writer(to, &count)?)))
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        self.count = serde_json::from_reader(image)?;
        Ok(())
    }
}

/// A single member whose state machine is inside its first `apply`. Dropping the sender lets it continue for good.
fn blocked() -> (Cluster, Replicated<Gated>, Sender<()>, Receiver<()>) {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let ((begun, has_begun), (permit, permits)) = (channel(), channel());
    let state = Gated {
        count: 0,
        begun,
        permits: permits.into(),
    };
    let member = replicate(cluster.members[0].settings(true), state).expect("a member");
    drop(member.try_propose(true).expect("free space"));
    has_begun.recv_timeout(PATIENCE).expect("it begins");
    (cluster, member, permit, has_begun)
}

#[test]
fn shutdown_refuses_new_commands_at_once_and_finishes_the_others() {
    let (_cluster, member, permit, _) = blocked();
    let accepted = member.try_propose(false).expect("free space");
    member.shutdown(Work::Ended);
    assert_eq!(
        member.propose(false),
        Err(CommandError::Refused(Refusal::Stopped))
    );
    drop(permit);
    assert_eq!(accepted.wait(PATIENCE), Ok(2));
    member.join().expect("an orderly end");
}
