//! Batches the commands of several clients into one proposal, and their reads into one linearizable read. A batch costs little more than a
//! single command.

use std::collections::VecDeque;
use std::mem::take;
use std::time::Duration;

use super::host::{Answer, Host};
use crate::Refusal;
use crate::kv::command::Command;

/// How long a command or read waits for a leader. An election takes about a second.
const PATIENCE: Duration = Duration::from_secs(30);

/// The longest time for which commands are held back for the next batch while a proposal is in flight.
const GATHER: Duration = Duration::from_millis(10);

/// A batch of this many bytes accepts no further commands, and is proposed without waiting for earlier batches.
const FULL: usize = 256 << 10;

/// This many busy clients or more are split into two groups, so that one group's batch is replicated while the other's sockets are served.
const MANY: usize = 16;

/// The minimum size of a group's batch, in bytes. For a smaller one, the additional syncs and packets cost more than the overlap saves.
const GROUP: usize = 16 << 10;

/// The writes that clients are waiting for.
pub(super) struct Writes<H: Host> {
    gathered: VecDeque<(usize, Command)>,
    size: usize,
    under_way: Vec<Batch<H>>,
    /// The recent peak number of waiting clients.
    busy: usize,
}

struct Batch<H: Host> {
    proposal: H::Proposal,
    /// Each client, or `None` if it has disconnected, and its number of replies.
    clients: Vec<(Option<usize>, usize)>,
    since: Duration,
}

impl<H: Host> Writes<H> {
    pub(super) fn new() -> Self {
        Writes {
            gathered: VecDeque::new(),
            size: 0,
            under_way: Vec::new(),
            busy: 0,
        }
    }

    pub(super) fn add(&mut self, client: usize, command: Command) {
        self.size += command.size();
        self.gathered.push_back((client, command));
    }

    /// Whether there are enough busy clients to form groups, and at least `1 / parts` of them have a queued command.
    pub(super) fn has_group(&self, parts: usize) -> bool {
        self.busy >= MANY && self.size >= GROUP && self.gathered.len() >= self.busy / parts
    }

    fn next_proposal(&self) -> Option<Duration> {
        self.gathered.front()?;
        let latest = self
            .under_way
            .last()
            .filter(|_| self.size < FULL && !self.has_group(2));
        Some(latest.map_or(Duration::ZERO, |latest| latest.since + GATHER))
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let timeout = self.under_way.first().map(|oldest| oldest.since + PATIENCE);
        timeout.into_iter().chain(self.next_proposal()).min()
    }

    pub(super) fn propose(&mut self, host: &mut H, now: Duration) {
        while self.next_proposal().is_some_and(|due| due <= now) {
            let sent: usize = self.under_way.iter().map(|it| it.clients.len()).sum();
            self.busy = (sent + self.gathered.len()).max(self.busy * 63 / 64);
            let mut size = 0;
            let fitting = self.gathered.iter().take_while(|(_, command)| {
                size += command.size();
                size <= FULL
            });
            let count = fitting.count().max(1);
            // Deletes are batched separately, because a cluster with full disks accepts an entry only if it contains nothing else.
            let [mut deletions, mut others] = <[(Vec<_>, Command); 2]>::default();
            for (client, command) in self.gathered.drain(..count) {
                let (clients, shared) = if command.shrinks() {
                    &mut deletions
                } else {
                    &mut others
                };
                self.size -= command.size();
                clients.push((Some(client), command.answers()));
                shared.append(command);
            }
            for (clients, shared) in [deletions, others] {
                if !clients.is_empty() {
                    self.under_way.push(Batch {
                        proposal: host.propose(shared, now),
                        clients,
                        since: now,
                    });
                }
            }
        }
    }

    /// Returns the results that have arrived, and errors for the clients that have timed out.
    pub(super) fn answers(&mut self, host: &mut H, now: Duration) -> Vec<(usize, Answer)> {
        let mut answers = Vec::new();
        for mut batch in take(&mut self.under_way) {
            let answer = match host.answer(&mut batch.proposal) {
                Some(answer) => answer,
                None if now >= batch.since + PATIENCE => host.abandon(batch.proposal),
                None => {
                    self.under_way.push(batch);
                    continue;
                }
            };
            let mut rest = answer.map(Vec::into_iter);
            for (client, count) in batch.clients {
                let rest = rest.as_mut().map_err(|error| *error);
                let own = rest.map(|rest| rest.take(count).collect());
                answers.extend(client.map(|client| (client, own)));
            }
        }
        // If the replies are large, the last commands of a batch do not run. Reverse the order so that those clients go first next time.
        answers.reverse();
        answers
    }

    /// Removes a disconnected client. Its command is not retried, unless it shares a batch with other clients.
    pub(super) fn forget(&mut self, host: &mut H, client: usize) {
        self.gathered.retain(|(it, _)| *it != client);
        self.size = self.gathered.iter().map(|(_, it)| it.size()).sum();
        for (place, _) in self.under_way.iter_mut().flat_map(|it| &mut it.clients) {
            place.take_if(|it| *it == client);
        }
        let is_left = |batch: &mut Batch<H>| batch.clients.iter().all(|(it, _)| it.is_none());
        for batch in self.under_way.extract_if(.., is_left) {
            let _ = host.abandon(batch.proposal);
        }
    }
}

/// The reads that clients are waiting for. A client never joins a read that has already started, because it could miss a write that was
/// acknowledged in between.
pub(super) struct Reads<H: Host> {
    gathered: Vec<usize>,
    /// The reads that have started, oldest first.
    under_way: VecDeque<(H::Read, Vec<usize>, Duration)>,
}

impl<H: Host> Reads<H> {
    pub(super) fn new() -> Self {
        Reads {
            gathered: Vec::new(),
            under_way: VecDeque::new(),
        }
    }

    pub(super) fn add(&mut self, client: usize) {
        self.gathered.push(client);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        match self.gathered.is_empty() {
            true => self.under_way.front().map(|(.., deadline)| *deadline),
            false => Some(Duration::ZERO),
        }
    }

    pub(super) fn begin(&mut self, host: &mut H, now: Duration) {
        if !self.gathered.is_empty() {
            self.under_way.push_back((
                host.begin_read(now),
                take(&mut self.gathered),
                now + PATIENCE,
            ));
        }
    }

    /// Returns the clients and the outcome of the oldest read, if it has completed or timed out.
    pub(super) fn ended(
        &mut self,
        host: &mut H,
        now: Duration,
    ) -> Option<(Vec<usize>, Result<(), Refusal>)> {
        let (read, _, deadline) = self.under_way.front_mut()?;
        let timeout = (now >= *deadline).then_some(Err(Refusal::NoLeader));
        let outcome = host.caught_up(read).or(timeout)?;
        Some((self.under_way.pop_front()?.1, outcome))
    }

    pub(super) fn forget(&mut self, client: usize) {
        self.gathered.retain(|it| *it != client);
        // Keep a read even without clients: the host wakes the service only for the oldest one.
        for (_, clients, _) in &mut self.under_way {
            clients.retain(|it| *it != client);
        }
    }
}
