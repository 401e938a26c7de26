//! Commands of several clients share a request. Each alone would cost almost as much as all of them.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use raft_replica::CommandError;
use raft_replica::kv::{Command, Reply, Store};

use super::client::PATIENCE;
use crate::replicate::{Proposal, Replicated};

/// While a request is under way, commands gather for the next one, but no longer than this.
const GATHER: Duration = Duration::from_millis(10);

/// The size at which a request takes no further command, and waits for no other request, in bytes.
const FULL: usize = 256 << 10;

/// Stands for a client that has gone.
const NOBODY: usize = 0;

/// The commands that clients wait for.
#[derive(Default)]
pub(super) struct Batches {
    gathered: Vec<(usize, Command)>,
    under_way: Vec<Batch>,
}

struct Batch {
    proposal: Proposal<Store>,
    /// The clients, and how many answers each of them gets.
    clients: Vec<(usize, usize)>,
    since: Instant,
}

impl Batches {
    pub(super) fn add(&mut self, client: usize, command: Command) {
        self.gathered.push((client, command));
    }

    /// Whether commands have gathered for a request that may begin.
    pub(super) fn can_propose(&self) -> bool {
        let latest = self.under_way.last();
        let has_waited = latest.is_none_or(|latest| latest.since.elapsed() >= GATHER);
        let sizes = self.gathered.iter().map(|(_, command)| command.size());
        !self.gathered.is_empty() && (has_waited || sizes.sum::<usize>() >= FULL)
    }

    /// Makes requests. Then ask for [answers](Batches::answers), which sends them.
    pub(super) fn propose(&mut self, store: &Replicated<Store>) {
        while self.can_propose() {
            let mut size = 0;
            let fitting = self.gathered.iter().take_while(|(_, command)| {
                size += command.size();
                size <= FULL
            });
            let count = fitting.count().max(1);
            let (mut clients, mut shared) = (Vec::with_capacity(count), Command::default());
            for (client, command) in self.gathered.drain(..count) {
                clients.push((client, command.answers()));
                shared.append(command);
            }
            self.under_way.push(Batch {
                // Each client has only one command under way.
                proposal: store.proposal(shared).in_any_order(),
                clients,
                since: Instant::now(),
            });
        }
    }

    /// The answers that have arrived, and errors for clients that have waited for too long. `waker` tells of later ones.
    pub(super) fn answers(
        &mut self,
        waker: &Waker,
    ) -> Vec<(usize, Result<Vec<Reply>, CommandError>)> {
        let mut answers = Vec::new();
        for mut batch in std::mem::take(&mut self.under_way) {
            let answer = match Pin::new(&mut batch.proposal).poll(&mut Context::from_waker(waker)) {
                Poll::Ready(answer) => answer,
                Poll::Pending if batch.since.elapsed() >= PATIENCE => batch.proposal.abandon(),
                Poll::Pending => {
                    self.under_way.push(batch);
                    continue;
                }
            };
            let mut rest = answer.map(Vec::into_iter);
            answers.extend(batch.clients.into_iter().map(|(client, count)| {
                let rest = rest.as_mut().map_err(|error| *error);
                (client, rest.map(|rest| rest.take(count).collect()))
            }));
        }
        // If the answers are large, the last ones are missing. Those clients come first next time.
        answers.reverse();
        answers
    }

    /// The client has gone. Its command is not repeated, unless others share the request.
    pub(super) fn forget(&mut self, client: usize) {
        self.gathered.retain(|(it, _)| *it != client);
        for batch in &mut self.under_way {
            let places = batch.clients.iter_mut();
            places
                .filter(|(it, _)| *it == client)
                .for_each(|(it, _)| *it = NOBODY);
        }
        let is_left = |batch: &mut Batch| batch.clients.iter().all(|(it, _)| *it == NOBODY);
        for batch in self.under_way.extract_if(.., is_left) {
            let _ = batch.proposal.abandon();
        }
    }
}
