//! The commands and reads of clients on all members, and the check of their history.
//!
//! A ledger numbers its commands. So a history is linearizable if each command has exactly one
//! number, and each operation sees all commands that had been applied anywhere when it began. The
//! same numbers show whether the commands of one process kept their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::NodeId;
use raft_replica::member::Token;
use raft_replica::{CommandError, Outcome, Prepared, Ticket};

use super::plan::MAX_PENDING_COMMANDS;
use super::stops::Stop;
use super::time::Lead;
use crate::cluster::any_ledger::AnyLedger;
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Cluster, Failure, Hosts, Promise, Receipt, Write};
use crate::time::Time;

/// When later commands may overtake a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Kept,
    /// As for `propose_async`.
    Yields,
    Any,
}

/// The commands take turns among these.
const ORDERS: [Order; 5] = [
    Order::Kept,
    Order::Kept,
    Order::Yields,
    Order::Yields,
    Order::Any,
];

#[derive(Default)]
pub(super) struct Clients {
    by_node: BTreeMap<NodeId, Client>,
    /// Indexed by command id.
    commands: Vec<Command>,
    /// How many commands have been applied.
    pub(super) count: u64,
    /// How many more had been applied before a disaster recovery that may have lost some.
    pub(super) forgotten: u64,
    pub(super) reads: u64,
    /// The members that have completed a command. `have_read` holds those that have served a read.
    pub(super) have_responded: BTreeSet<NodeId>,
    pub(super) have_read: BTreeSet<NodeId>,
    pub(super) lead: Lead,
}

/// The unfinished operations in one process.
#[derive(Default)]
struct Client {
    starts: u32,
    commands: BTreeMap<Ticket, u64>,
    /// Each read, with the number of applied commands when it began.
    reads: VecDeque<(Token, u64)>,
    stop: Option<Stop>,
    /// Whether a command was abandoned.
    may_reorder: bool,
}

struct Command {
    /// The node, and how often it had been started.
    process: (NodeId, u32),
    order: Order,
    /// If it was abandoned, the id of the next command at that time.
    abandoned_before: Option<u64>,
    submitted: Time,
    began_after: u64,
    ran_as: Option<u64>,
    is_refused: bool,
}

type Broken = (Promise, String);

impl Clients {
    fn client(&mut self, cluster: &Cluster<'_, AnyLedger>, node: NodeId) -> &mut Client {
        let client = self.by_node.entry(node).or_default();
        let starts = cluster.counts(node).starts;
        if client.starts != starts {
            *client = Client {
                starts,
                ..Client::default()
            };
        }
        client
    }

    /// The request to stop the node's current process, if there was one.
    pub(super) fn stop(
        &mut self,
        cluster: &Cluster<'_, AnyLedger>,
        node: NodeId,
    ) -> &mut Option<Stop> {
        &mut self.client(cluster, node).stop
    }

    pub(super) fn is_idle(&mut self, cluster: &Cluster<'_, AnyLedger>, node: NodeId) -> bool {
        self.client(cluster, node).commands.is_empty()
    }

    /// How many commands have been submitted, which is the id of the next one.
    pub(super) fn submitted(&self) -> u64 {
        self.commands.len() as u64
    }

    /// The id of the oldest command that waits on a node.
    pub(super) fn oldest(&mut self, cluster: &Cluster<'_, AnyLedger>, node: NodeId) -> Option<u64> {
        self.client(cluster, node).commands.values().next().copied()
    }

    /// The same among those that no member has applied.
    pub(super) fn oldest_unapplied(
        &mut self,
        cluster: &Cluster<'_, AnyLedger>,
        node: NodeId,
    ) -> Option<u64> {
        let pending = Vec::from_iter(self.client(cluster, node).commands.values().copied());
        pending
            .into_iter()
            .find(|id| self.commands[*id as usize].ran_as.is_none())
    }

    pub(super) fn write(
        &mut self,
        cluster: &mut Cluster<'_, AnyLedger>,
        node: NodeId,
        mut write: Write,
    ) {
        write.0 = self.commands.len() as u64;
        let client = self.client(cluster, node);
        if client.commands.len() >= MAX_PENDING_COMMANDS {
            return;
        }
        let order = ORDERS[write.0 as usize % ORDERS.len()];
        let prepared = Prepared::new(&write).expect("a write can be serialized");
        let prepared = match order {
            Order::Kept => prepared,
            Order::Yields => prepared.yielding(),
            Order::Any => prepared.in_any_order(),
        };
        let now = cluster.local_time(node);
        if let Some(Ok(ticket)) = cluster
            .member_mut(node)
            .map(|running| running.submit(prepared, now))
        {
            client.commands.insert(ticket, write.0);
            let process = (node, client.starts);
            self.commands.push(Command {
                process,
                order,
                abandoned_before: None,
                submitted: cluster.now(),
                began_after: self.count,
                ran_as: None,
                is_refused: false,
            });
        }
    }

    pub(super) fn read(&mut self, cluster: &mut Cluster<'_, AnyLedger>, node: NodeId) {
        let count = self.count;
        let token = cluster.begin_read(node);
        self.client(cluster, node)
            .reads
            .extend(token.map(|token| (token, count)));
    }

    /// Stops requiring later operations to see the commands so far.
    pub(super) fn accept_loss(&mut self) {
        self.lead.forget();
        self.forgotten += std::mem::take(&mut self.count);
        // A command in the survivor's log may have begun after others that are lost now, or have
        // run at another place in the lost log.
        for command in &mut self.commands {
            command.began_after = 0;
            command.ran_as = None;
        }
    }

    /// Makes the clients of a member stop waiting for their commands.
    pub(super) fn abandon(
        &mut self,
        cluster: &mut Cluster<'_, AnyLedger>,
        node: NodeId,
    ) -> Result<(), Failure> {
        while !self.is_idle(cluster, node) {
            self.abandon_one(cluster, node, 0)?;
        }
        Ok(())
    }

    /// The same for the command at this place among them, if there is one.
    pub(super) fn abandon_one(
        &mut self,
        cluster: &mut Cluster<'_, AnyLedger>,
        node: NodeId,
        place: usize,
    ) -> Result<(), Failure> {
        let client = self.client(cluster, node);
        let Some((&ticket, &id)) = client.commands.iter().nth(place) else {
            return Ok(());
        };
        client.commands.remove(&ticket);
        let Some(member) = cluster.member_mut(node) else {
            return Ok(());
        };
        client.may_reorder = true;
        let result = member.abandon(ticket);
        self.commands[id as usize].abandoned_before = Some(self.submitted());
        self.completed(cluster, node, id, result)
            .map_err(|(invariant, text)| cluster.broken(invariant, text))
    }

    /// Checks what a member has applied and returned in its turn.
    pub(super) fn observe(
        &mut self,
        cluster: &mut Cluster<'_, AnyLedger>,
        node: NodeId,
    ) -> Result<(), Broken> {
        let checked = self.lead.observe(cluster, node);
        checked.map_err(|text| (Promise::KeepsTime, text))?;
        for outcome in cluster.outcomes() {
            if let Outcome::Answered { answer: result, .. } = outcome {
                let command = &self.commands[result.id as usize];
                if let Some(member) = cluster.member(node).filter(|_| command.ran_as.is_none()) {
                    let time = member.machine().replica().time();
                    let checked = self.lead.applied(command.submitted, cluster.now(), time);
                    checked.map_err(|text| (Promise::KeepsTime, text))?;
                }
                self.ran(*result)?;
            }
        }
        while let Some((ticket, result)) = cluster.next_answer(node) {
            if let Some(id) = self.client(cluster, node).commands.remove(&ticket) {
                self.check_stop(cluster, node, id, &result)?;
                self.completed(cluster, node, id, result)?;
            }
        }
        while let Some(&(token, began_after)) = self.client(cluster, node).reads.front()
            && let Some(result) = cluster.member(node).and_then(|running| running.read(token))
        {
            self.client(cluster, node).reads.pop_front();
            let Ok(count) = result.map(|ledger| ledger.ledger().count()) else {
                continue;
            };
            if count < began_after {
                return Err((
                    Promise::Linearizable,
                    format!("a read on node {node} sees {count} of {began_after} commands"),
                ));
            }
            self.reads += 1;
            self.have_read.insert(node);
        }
        Ok(())
    }

    /// Only a caller that stops reports an unknown outcome with a ticket. That is right if the node
    /// was removed.
    fn check_stop(
        &mut self,
        cluster: &Cluster<'_, AnyLedger>,
        node: NodeId,
        id: u64,
        result: &Result<Receipt, CommandError>,
    ) -> Result<(), Broken> {
        if matches!(result, Err(CommandError::Unknown(Some(_))))
            && self
                .stop(cluster, node)
                .is_some_and(|stop| stop.must_wait(cluster, node))
            && cluster.view(node).is_some_and(|view| !view.removed)
        {
            let text = format!("the orderly stop of node {node} has left command {id} in doubt");
            return Err((Promise::Answers, text));
        }
        Ok(())
    }

    fn ran(&mut self, Receipt { id, count, .. }: Receipt) -> Result<(), Broken> {
        let command = &mut self.commands[id as usize];
        self.count = self.count.max(count);
        if *command.ran_as.get_or_insert(count) != count {
            Err((Promise::ExactlyOnce, format!("command {id} has run twice")))
        } else if command.is_refused {
            Err((
                Promise::ExactlyOnce,
                format!("command {id} was refused, and has run"),
            ))
        } else if count <= command.began_after {
            Err((
                Promise::Linearizable,
                format!("command {id} was ordered before a command that had already been applied"),
            ))
        } else if let Some(later) = command
            .abandoned_before
            .and_then(|first| self.overtaker(id, first))
        {
            let text = format!(
                "command {id} was abandoned before command {later} began, and has run after it"
            );
            Err((Promise::Ordered, text))
        } else {
            Ok(())
        }
    }

    /// A command of the same process that has run before this one, among those from `first` on.
    fn overtaker(&self, id: u64, first: u64) -> Option<u64> {
        let command = &self.commands[id as usize];
        (first..self.submitted()).find(|other| {
            let other = &self.commands[*other as usize];
            other.process == command.process
                && other.ran_as.is_some()
                && other.ran_as < command.ran_as
        })
    }

    /// A command that ends without a result may run late, so only the others are checked.
    fn check_order(&self, hosts: &Hosts<'_>, Receipt { id, .. }: Receipt) -> Result<(), Broken> {
        let Command { order, process, .. } = self.commands[id as usize];
        let yields = order == Order::Yields && self.by_node[&process.0].may_reorder;
        match self.overtaker(id, id) {
            Some(later)
                if order != Order::Any && !hosts.exempts(Exemption::NewestFirst, yields) =>
            {
                Err((
                    Promise::Ordered,
                    format!("command {later} has overtaken command {id}"),
                ))
            }
            _ => Ok(()),
        }
    }

    fn completed(
        &mut self,
        hosts: &Hosts<'_>,
        node: NodeId,
        id: u64,
        result: Result<Receipt, CommandError>,
    ) -> Result<(), Broken> {
        let command = &mut self.commands[id as usize];
        match result {
            Ok(receipt) if receipt.id != id => Err((
                Promise::ExactlyOnce,
                format!("command {id} has the result of another one"),
            )),
            Ok(receipt) => {
                self.have_responded.insert(node);
                self.ran(receipt)?;
                self.check_order(hosts, receipt)
            }
            Err(CommandError::Refused(_)) => {
                command.is_refused = true;
                command
                    .ran_as
                    .map_or(Ok(()), |count| self.ran(Receipt::new(id, count)))
            }
            Err(CommandError::Unknown(_)) => Ok(()),
        }
    }
}
