//! Clients that use every way to write and to read, and the check that their history is
//! linearizable.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use raft_core::LogIndex;
use raft_replica::{CommandError, Refusal};
use shuttle::future::block_on;

use crate::cluster::{Applied, COMMITTED, Node};

const OPERATIONS_PER_CLIENT: usize = 12;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Propose,
    Proposal,
    /// As the store proposes: the client's thread may run the node's turn.
    SentByFirstPoll,
    GiveUpAndResume,
    ProposeAsync,
    Read,
    ReadAsync,
    Reading,
    CatchUp,
    /// A request to the node's thread.
    Status,
}

use Operation::*;

impl Operation {
    pub(crate) const WRITES: &[Operation] = &[
        Propose,
        Proposal,
        SentByFirstPoll,
        GiveUpAndResume,
        ProposeAsync,
    ];
    pub(crate) const READS: &[Operation] = &[Read, ReadAsync, Reading, CatchUp];
    pub(crate) const ALL: &[Operation] = &[
        Propose,
        Proposal,
        SentByFirstPoll,
        GiveUpAndResume,
        ProposeAsync,
        Read,
        ReadAsync,
        Reading,
        CatchUp,
        Status,
    ];
}

#[derive(Debug)]
enum Outcome {
    /// A command, and its log index.
    Wrote(u64, Result<u64, CommandError>),
    /// The index of the last command in the state.
    Saw(Result<u64, Refusal>),
    Nothing,
}

#[derive(Debug)]
struct Event {
    operation: Operation,
    /// [`COMMITTED`] when the operation began.
    known: u64,
    outcome: Outcome,
}

#[derive(Default)]
pub(crate) struct History {
    last_command: AtomicU64,
    events: Mutex<Vec<Event>>,
}

impl History {
    pub(crate) fn run_client(&self, node: &Node, operations: &[Operation]) {
        let mut events = Vec::new();
        for _ in 0..OPERATIONS_PER_CLIENT {
            let operation = operations[scheduler::random() as usize % operations.len()];
            let known = COMMITTED.get();
            let outcome = self.execute(node, operation);
            if let Outcome::Wrote(_, Ok(index)) = outcome {
                assert!(
                    node.applied().0 >= index,
                    "a result has overtaken the applied index"
                );
            }
            events.push(Event {
                operation,
                known,
                outcome,
            });
        }
        self.events.lock().expect("no panic").extend(events);
    }

    fn execute(&self, node: &Node, operation: Operation) -> Outcome {
        let command = self.last_command.fetch_add(1, SeqCst) + 1;
        let last = |state: &Applied| state.0.last().map_or(0, |(index, _)| *index);
        match operation {
            Propose => Outcome::Wrote(command, node.propose(command)),
            Proposal => Outcome::Wrote(command, block_on(node.proposal(command))),
            SentByFirstPoll => {
                let proposal = node.proposal(command).sent_by_first_poll();
                Outcome::Wrote(command, block_on(proposal))
            }
            GiveUpAndResume => {
                let result = match node.try_propose(command).expect("a short queue").give_up() {
                    Err(CommandError::Unknown(Some(ticket))) => {
                        node.resume(ticket).wait(Duration::MAX)
                    }
                    result => result,
                };
                Outcome::Wrote(command, result)
            }
            ProposeAsync => Outcome::Wrote(command, block_on(node.propose_async(command))),
            ReadAsync => Outcome::Saw(block_on(node.read_async(last))),
            Read => Outcome::Saw(node.read(last)),
            Reading => Outcome::Saw(block_on(node.reading(last))),
            CatchUp => {
                let peek = |index: LogIndex| Ok(node.try_peek(last)?.min(index.0));
                Outcome::Saw(block_on(node.catch_up()).and_then(peek))
            }
            Status => {
                node.status().expect("a running node");
                Outcome::Nothing
            }
        }
    }

    /// Compares the history with the final state.
    pub(crate) fn check(&self, node: &Node) {
        let Applied(applied) = node.read(Applied::clone).expect("a leader");
        for event in self.events.lock().expect("no panic").iter() {
            let is_right = match &event.outcome {
                Outcome::Wrote(command, result) => {
                    let runs = applied.iter().filter(|(_, applied)| applied == command);
                    let indexes: Vec<u64> = runs.map(|(index, _)| *index).collect();
                    match result {
                        Ok(index) => indexes == [*index] && *index > event.known,
                        Err(CommandError::Refused(_)) => indexes.is_empty(),
                        Err(CommandError::Unknown(_)) => indexes.len() <= 1,
                    }
                }
                Outcome::Saw(Ok(last)) => !applied
                    .iter()
                    .any(|(index, _)| last < index && *index <= event.known),
                Outcome::Saw(Err(_)) | Outcome::Nothing => true,
            };
            assert!(is_right, "{event:?} contradicts {applied:?}");
        }
    }

    /// Like [`check`](History::check), for nodes that have kept running. Only a client that gives
    /// up may get an error from them.
    pub(crate) fn check_complete(&self, node: &Node) {
        self.check(node);
        for event in self.events.lock().expect("no panic").iter() {
            let has_failed = matches!(
                event.outcome,
                Outcome::Wrote(_, Err(_)) | Outcome::Saw(Err(_))
            );
            assert!(
                !has_failed || matches!(event.operation, GiveUpAndResume),
                "{event:?}"
            );
        }
    }
}
