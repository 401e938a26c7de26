//! Batches the commands of several clients into one proposal, and their reads into one linearizable
//! read. A batch costs little more than a single command.

use std::collections::{BTreeSet, VecDeque};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use raft_replica::Refusal;

use super::host::{Host, ProposalResult};
use crate::command::Command;
use crate::restore;
use crate::screen::Screen;
use crate::shared::Shared;

/// How long a command or read waits for a leader. An election takes about a second.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest time for which commands are held back for the next batch while a proposal is in
/// flight.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(10);

/// A batch of this many bytes accepts no further commands, and is proposed without waiting for
/// earlier batches.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// This many busy clients or more are split into two groups, so that one group's batch is
/// replicated while the other's sockets are served.
const MIN_CLIENTS_FOR_GROUPS: usize = 16;

/// The minimum size of a group's batch, in bytes. For a smaller one, the additional syncs and
/// packets cost more than the overlap saves.
const MIN_GROUP_BYTES: usize = 16 << 10;

/// The writes that clients are waiting for.
pub(super) struct Writes<H: Host> {
    queued: VecDeque<(usize, Command)>,
    size: usize,
    in_flight: Vec<Batch<H>>,
    /// The commands that were not proposed because of a shortage of memory. The service takes them
    /// back.
    pub(super) withheld: Vec<(usize, Command)>,
    /// The recent peak number of waiting clients.
    busy: usize,
    shared: Arc<Shared>,
    /// The cluster time of the current turn.
    pub(super) time: Duration,
}

struct Batch<H: Host> {
    proposal: H::Proposal,
    /// Each client, or `None` if it has disconnected, and its number of replies.
    clients: Vec<(Option<usize>, usize)>,
    since: Duration,
    /// When the batch is abandoned.
    deadline: Duration,
}

impl<H: Host> Writes<H> {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Writes {
            queued: VecDeque::new(),
            size: 0,
            in_flight: Vec::new(),
            withheld: Vec::new(),
            busy: 0,
            shared,
            time: Duration::ZERO,
        }
    }

    pub(super) fn add(&mut self, client: usize, command: Command) {
        self.size += command.size();
        self.queued.push_back((client, command));
    }

    /// Whether there are enough busy clients to form groups, and at least `1 / parts` of them have
    /// a queued command.
    pub(super) fn has_group(&self, parts: usize) -> bool {
        self.busy >= MIN_CLIENTS_FOR_GROUPS
            && self.size >= MIN_GROUP_BYTES
            && self.queued.len() >= self.busy / parts
    }

    fn next_proposal(&self) -> Option<Duration> {
        self.queued.front()?;
        let latest = self
            .in_flight
            .last()
            .filter(|_| self.size < MAX_BATCH_BYTES && !self.has_group(2));
        Some(latest.map_or(Duration::ZERO, |latest| latest.since + MAX_BATCH_DELAY))
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let timeouts = self.in_flight.iter().map(|batch| batch.deadline);
        let withheld = self.withheld.first().map(|_| Duration::ZERO);
        timeouts.chain(self.next_proposal()).chain(withheld).min()
    }

    pub(super) fn propose(&mut self, host: &mut H, now: Duration) {
        while self.next_proposal().is_some_and(|due| due <= now) {
            if !host.has_leader() {
                // A proposal can only be abandoned as a whole. Separate ones let a client give up
                // without failing the others.
                (0..self.queued.len()).for_each(|_| self.propose_first(1, host, now));
                return;
            }
            let sent: usize = self.in_flight.iter().map(|batch| batch.clients.len()).sum();
            self.busy = (sent + self.queued.len()).max(self.busy * 63 / 64);
            let mut size = 0;
            let fitting = self.queued.iter().take_while(|(_, command)| {
                size += command.size();
                size <= MAX_BATCH_BYTES
            });
            self.propose_first(fitting.count().max(1), host, now);
        }
    }

    /// Proposes the first `count` queued commands together.
    fn propose_first(&mut self, count: usize, host: &mut H, now: Duration) {
        let known = host.peek(|store| {
            let is_refused = |(_, command): &(usize, Command)| {
                Screen::new(store, self.time).is_some_and(|screen| !screen.accepts_all(command))
            };
            let commands = self.queued.range(..count).enumerate();
            let refused = commands.filter_map(|(at, command)| is_refused(command).then_some(at));
            (
                self.shared.capacity(store),
                restore::allowance(store),
                refused.collect(),
            )
        });
        let (capacity, allowance, refused) = known.unwrap_or((u64::MAX, 0, BTreeSet::new()));
        // Deletes are batched separately, because a cluster with full disks accepts an entry only
        // if it contains nothing else.
        let [mut deletions, mut marks, mut others] = <[(Vec<_>, Command); 3]>::default();
        for (at, (client, command)) in self.queued.drain(..count).enumerate() {
            self.size -= command.size();
            if refused.contains(&at) {
                self.withheld.push((client, command));
                continue;
            }
            let (clients, shared) = if command.shrinks() {
                &mut deletions
            } else if restore::sets_mark(&command) {
                &mut marks
            } else {
                &mut others
            };
            clients.push((Some(client), command.answers()));
            shared.append(command);
        }
        // The entry carries the limit, so all members apply it alike, whichever announcements they
        // know.
        for (_, shared) in [&mut deletions, &mut others] {
            shared.memory = shared.memory.min(capacity).saturating_add(allowance);
        }
        marks.1.memory = u64::MAX;
        for (clients, shared) in [deletions, marks, others] {
            if !clients.is_empty() {
                self.in_flight.push(Batch {
                    proposal: host.propose(shared, now),
                    clients,
                    since: now,
                    deadline: now + REQUEST_TIMEOUT,
                });
            }
        }
    }

    /// Returns the results that have arrived, and errors for the clients that have timed out.
    pub(super) fn results(&mut self, host: &mut H, now: Duration) -> Vec<(usize, ProposalResult)> {
        let mut results = Vec::new();
        for mut batch in take(&mut self.in_flight) {
            let result = match host.answer(&mut batch.proposal) {
                Some(result) => result,
                None if now >= batch.deadline => host.abandon(batch.proposal),
                None => {
                    self.in_flight.push(batch);
                    continue;
                }
            };
            let mut rest = result.map(Vec::into_iter);
            for (client, count) in batch.clients {
                let rest = rest.as_mut().map_err(|error| *error);
                let own = rest.map(|rest| rest.take(count).collect());
                results.extend(client.map(|client| (client, own)));
            }
        }
        // If the replies are large, the last commands of a batch do not run. Reverse the order so
        // that those clients go first next time.
        results.reverse();
        results
    }

    /// Lets each batch that contains a disconnected client time out now. A retry would run that
    /// client's command too, so the other clients in the batch get an error.
    pub(super) fn expire_batches_of_gone_clients(&mut self) {
        for batch in &mut self.in_flight {
            if batch.clients.iter().any(|(client, _)| client.is_none()) {
                batch.deadline = Duration::ZERO;
            }
        }
    }

    /// Whether a command of this client is still waiting to be proposed.
    pub(super) fn is_unproposed(&self, client: usize) -> bool {
        let mut commands = self.queued.iter().chain(&self.withheld);
        commands.any(|(owner, _)| *owner == client)
    }

    /// Removes a disconnected client. Its command is not retried, unless it shares a batch with
    /// other clients.
    pub(super) fn forget(&mut self, host: &mut H, client: usize) {
        self.queued.retain(|(other, _)| *other != client);
        self.withheld.retain(|(other, _)| *other != client);
        self.size = self.queued.iter().map(|(_, command)| command.size()).sum();
        for (slot, _) in self
            .in_flight
            .iter_mut()
            .flat_map(|batch| &mut batch.clients)
        {
            slot.take_if(|other| *other == client);
        }
        let is_left = |batch: &mut Batch<H>| batch.clients.iter().all(|(other, _)| other.is_none());
        for batch in self.in_flight.extract_if(.., is_left) {
            let _ = host.abandon(batch.proposal);
        }
    }
}

/// The reads that clients are waiting for. A client never joins a read that has already started,
/// because it could miss a write that was acknowledged in between.
pub(super) struct Reads<H: Host> {
    queued: Vec<usize>,
    /// The reads that have started, oldest first.
    in_flight: VecDeque<ReadBatch<H>>,
}

struct ReadBatch<H: Host> {
    read: H::Read,
    clients: Vec<usize>,
    deadline: Duration,
}

impl<H: Host> Reads<H> {
    pub(super) fn new() -> Self {
        Reads {
            queued: Vec::new(),
            in_flight: VecDeque::new(),
        }
    }

    pub(super) fn add(&mut self, client: usize) {
        self.queued.push(client);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        if self.queued.is_empty() {
            self.in_flight.front().map(|batch| batch.deadline)
        } else {
            Some(Duration::ZERO)
        }
    }

    pub(super) fn begin(&mut self, host: &mut H, now: Duration) {
        if !self.queued.is_empty() {
            self.in_flight.push_back(ReadBatch {
                read: host.begin_read(now),
                clients: take(&mut self.queued),
                deadline: now + REQUEST_TIMEOUT,
            });
        }
    }

    /// Returns the clients and the outcome of the oldest read, if it has completed or timed out.
    pub(super) fn ended(
        &mut self,
        host: &mut H,
        now: Duration,
    ) -> Option<(Vec<usize>, Result<(), Refusal>)> {
        let ReadBatch { read, deadline, .. } = self.in_flight.front_mut()?;
        let timeout = (now >= *deadline).then_some(Err(Refusal::NoLeader));
        let outcome = host.caught_up(read).or(timeout)?;
        Some((self.in_flight.pop_front()?.clients, outcome))
    }

    pub(super) fn forget(&mut self, client: usize) {
        self.queued.retain(|other| *other != client);
        // Keep a read even without clients: the host wakes the service only for the oldest one.
        for ReadBatch { clients, .. } in &mut self.in_flight {
            clients.retain(|other| *other != client);
        }
    }
}
