//! The commands and reads of a run, and the check of their history for any state machine.
//!
//! Commands are ordered by when they were first applied on any node. The history is linearizable if
//! each response matches a distinct command that was applied after the request, and each read sees
//! every entry that any node had applied when the read began. A command that gets its result must
//! also have been applied before all later ones of its session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{LogIndex, NodeId};
use raft_replica::member::Token;
use raft_replica::{CommandError, Prepared, Refusal, Storage, Ticket};

use crate::cluster::exemptions::Exemption;
use crate::cluster::{AppliedCommands, Cluster, Promise, encode_result};

/// Where clients time out, one command in this many keeps its order.
const ORDERED_ONE_IN: usize = 5;

type Broken = (Promise, String);

#[derive(Default)]
pub(crate) struct Clients {
    by_node: BTreeMap<NodeId, Client>,
    /// How many commands were submitted. `refused` counts those that were rejected afterwards.
    pub(crate) submitted: usize,
    refused: usize,
    /// The latest command, in the order of submission, that was acknowledged.
    pub(crate) acknowledged: Option<usize>,
    /// The latest command that has ended without a result.
    pub(crate) error: Option<CommandError>,
    history: AppliedCommands,
    /// The positions in `history` that have been matched to a response.
    matched: BTreeSet<usize>,
    /// Whether the state machine submits commands of its own, in which case more commands are
    /// applied than clients submitted.
    has_alarms: bool,
    /// The last request that any node has applied.
    applied: LogIndex,
}

/// The unfinished operations in one process.
#[derive(Default)]
struct Client {
    commands: BTreeMap<Ticket, Command>,
    /// Each read, with the entry that it must see.
    reads: VecDeque<(Token, LogIndex)>,
    /// The highest ticket that has got its result.
    acknowledged: Option<Ticket>,
}

struct Command {
    number: usize,
    /// How many commands had been applied when it was submitted.
    applied_before: usize,
    /// Why later commands may overtake it.
    exemption: Option<Exemption>,
}

impl Clients {
    /// Drops the clients of a node, which die with its process.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.by_node.remove(&node);
    }

    /// A node on which a command or a read still waits.
    pub(crate) fn waiting(&self) -> Option<NodeId> {
        let waits = |client: &Client| !client.commands.is_empty() || !client.reads.is_empty();
        self.by_node
            .iter()
            .find(|entry| waits(entry.1))
            .map(|entry| *entry.0)
    }

    /// Whether a command with this number or a later one waits on a node.
    pub(crate) fn waits_on(&self, node: NodeId, first: usize) -> bool {
        let client = self.by_node.get(&node);
        client.is_some_and(|client| {
            client
                .commands
                .values()
                .any(|command| command.number >= first)
        })
    }

    pub(crate) fn submit<S: Storage>(
        &mut self,
        cluster: &mut Cluster<'_, S>,
        node: NodeId,
        command: &S::Command,
    ) -> Result<(), Refusal> {
        let yields = cluster.setup.has_timeouts && !self.submitted.is_multiple_of(ORDERED_ONE_IN);
        let now = cluster.local_time(node);
        let member = cluster.member_mut(node).ok_or(Refusal::Stopped)?;
        let ticket = if yields {
            member.submit(Prepared::new(command)?.yielding(), now)?
        } else {
            member.propose(command, now)?
        };
        let awaits_version = (S::needs(command) > 1).then_some(Exemption::AwaitsVersion);
        let command = Command {
            number: self.submitted,
            applied_before: self.history.results().len(),
            exemption: awaits_version.or(yields.then_some(Exemption::NewestFirst)),
        };
        let client = self.by_node.entry(node).or_default();
        client.commands.insert(ticket, command);
        self.submitted += 1;
        Ok(())
    }

    /// Stops waiting for the commands on a node. They may still run.
    pub(crate) fn abandon<S: Storage>(&mut self, cluster: &mut Cluster<'_, S>, node: NodeId) {
        let client = self.by_node.entry(node).or_default();
        if let Some(member) = cluster.member_mut(node) {
            for ticket in std::mem::take(&mut client.commands).into_keys() {
                self.refused += usize::from(matches!(
                    member.abandon(ticket),
                    Err(CommandError::Refused(_))
                ));
            }
        }
    }

    pub(crate) fn read_everywhere<S: Storage>(&mut self, cluster: &mut Cluster<'_, S>) {
        let configured = cluster.setup.nodes() - cluster.setup.strays;
        for node in cluster.node_ids().take(configured) {
            if let Some(token) = cluster.begin_read(node) {
                let client = self.by_node.entry(node).or_default();
                client.reads.push_back((token, self.applied));
            }
        }
    }

    /// Checks what a member has applied and returned in its turn.
    pub(crate) fn observe<S: Storage>(
        &mut self,
        cluster: &mut Cluster<'_, S>,
        node: NodeId,
    ) -> Result<(), Broken> {
        self.history.record(cluster.outcomes())?;
        while let Some((ticket, response)) = cluster.next_answer(node) {
            let client = self.by_node.entry(node).or_default();
            let twice = || (Promise::ExactlyOnce, "a command has two responses".into());
            let command = client.commands.remove(&ticket).ok_or_else(twice)?;
            match response {
                Ok(result) => {
                    client.acknowledged = client.acknowledged.max(Some(ticket));
                    if client.acknowledged > Some(ticket)
                        && !command
                            .exemption
                            .is_some_and(|exemption| cluster.exempts(exemption, true))
                    {
                        let text = format!(
                            "command {} has its result after a later one",
                            command.number
                        );
                        return Err((Promise::Ordered, text));
                    }
                    self.acknowledge(&command, &encode_result(&result)?)?;
                }
                Err(error) => {
                    self.refused += usize::from(matches!(error, CommandError::Refused(_)));
                    self.error = Some(error);
                }
            }
        }
        let runs = self.history.results().len();
        let allowed = self.submitted - self.refused;
        if runs > allowed && !cluster.exempts(Exemption::AlarmCommands, self.has_alarms) {
            let text = format!("{runs} commands have run, but only {allowed} were accepted");
            return Err((Promise::ExactlyOnce, text));
        }
        self.observe_reads(cluster, node)
    }

    fn observe_reads<S: Storage>(
        &mut self,
        cluster: &Cluster<'_, S>,
        node: NodeId,
    ) -> Result<(), Broken> {
        let Some(member) = cluster.member(node) else {
            return Ok(());
        };
        let applied = member.machine().replica().applied().index;
        self.applied = self.applied.max(applied);
        let state = member.machine().state();
        self.has_alarms |= state.is_ok_and(|state| state.alarm().is_some());
        let reads = &mut self.by_node.entry(node).or_default().reads;
        while let Some(&(token, needed)) = reads.front()
            && let Some(result) = member.read(token)
        {
            reads.pop_front();
            if result.is_ok() && applied < needed {
                let text = format!(
                    "a read on node {node} sees entry {applied}, but began after entry {needed} was applied"
                );
                return Err((Promise::Linearizable, text));
            }
        }
        Ok(())
    }

    /// Matches a response to the earliest unmatched command with this result, which leaves the most
    /// choice for later responses. Commands are numbered as they are sent, so only one that was
    /// abandoned can have run after a higher number.
    fn acknowledge(&mut self, command: &Command, result: &[u8]) -> Result<(), Broken> {
        let results = self.history.results();
        let overtaken = &self.history.overtaken;
        let candidates = (command.applied_before..results.len())
            .filter(|index| !self.matched.contains(index) && results[*index] == result);
        let best = candidates.min_by_key(|index| overtaken.contains(index));
        let Some(position) = best else {
            let text = format!("command {} has the result of another one", command.number);
            return Err((Promise::Linearizable, text));
        };
        if overtaken.contains(&position) {
            let text = format!("command {position} has run after a later one of its session");
            return Err((Promise::Ordered, text));
        }
        self.matched.insert(position);
        self.acknowledged = self.acknowledged.max(Some(command.number));
        Ok(())
    }
}
