//! Commands of several clients share a request, and so do their reads. Each alone would cost almost as much as all of them.

use std::collections::VecDeque;
use std::mem::take;
use std::time::Duration;

use super::host::{Answer, Host};
use crate::Refusal;
use crate::kv::command::Command;

/// How long a command waits for a leader. An election takes about a second.
const PATIENCE: Duration = Duration::from_secs(30);

/// While a request is under way, commands gather for the next one, but no longer than this.
const GATHER: Duration = Duration::from_millis(10);

/// The size at which a request takes no further command, and waits for no other request, in bytes.
const FULL: usize = 256 << 10;

/// From this many busy clients on, they form two groups. The members then replicate for one while the sockets of the other are served.
const MANY: usize = 16;

/// The least size of such a group, in bytes. The syncs and packets for a smaller one cost more time than the overlap saves.
const GROUP: usize = 16 << 10;

/// The commands that clients wait for.
pub(super) struct Writes<H: Host> {
    gathered: VecDeque<(usize, Command)>,
    size: usize,
    under_way: Vec<Batch<H>>,
    /// The most clients that have lately waited at a time.
    busy: usize,
}

struct Batch<H: Host> {
    proposal: H::Proposal,
    /// The clients unless they have gone, and how many answers each of them gets.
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

    /// Whether there are many busy clients, and at least one in `parts` has gathered.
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
            // A full cluster takes deletions only if nothing else is among them.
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

    /// The answers that have arrived, and errors for clients that have waited for too long.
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
        // If the answers are large, the last ones are missing. Those clients come first next time.
        answers.reverse();
        answers
    }

    /// The client has gone. Its command is not repeated, unless others share the request.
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

/// The reads that clients wait for. No client joins a read that has begun, which might miss a write.
pub(super) struct Reads<H: Host> {
    gathered: Vec<usize>,
    /// Each with its clients and its deadline.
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

    /// The clients of the oldest read, if it has ended.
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
        // The oldest read stays, because the host wakes the service for that one.
        for (_, clients, _) in &mut self.under_way {
            clients.retain(|it| *it != client);
        }
    }
}
