//! A running cluster with its load. Safety and bounds are checked whenever time passes.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_replica::member::Admin;

use super::clients::Clients;
use super::dice::Dice;
use super::operator::Operator;
use super::plan::{ENTRY, Plan};
use super::totals::Totals;
use crate::cluster::{Cluster, Crash, Failure, Ledger, Promise, Write};
use crate::time::Time;
use crate::world::Observer;

/// The commands of the clients. They read as often as they write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    None,
    /// Commands that store nothing, one in about this many election timeouts.
    Light(u32),
    Busy,
}

pub(super) struct Run<'a> {
    pub(super) cluster: Cluster<'a, Ledger>,
    pub(super) plan: Plan,
    pub(super) dice: Dice,
    pub(super) clients: Clients,
    pub(super) operator: Operator,
    pub(super) notes: Vec<(u64, String)>,
    /// The members that get no load.
    pub(super) avoided: Vec<NodeId>,
    /// The nodes that may lose their disks in this storm, and the machines that run as their twins.
    pub(super) victims: Vec<NodeId>,
    pub(super) twins: Vec<NodeId>,
    /// The disk id of each voter when the cluster was whole last.
    pub(super) disks: BTreeMap<NodeId, u64>,
    pub(super) healed: u64,
    load: Load,
    /// The load takes none of a fuzzer's choices.
    load_dice: Dice,
    next_command: Time,
    /// The count of commands when the bounds were checked.
    checked: u64,
    faults: BTreeMap<String, u64>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        plan: Plan,
        dice: Dice,
        seed: u64,
        observer: Option<&'a mut dyn Observer>,
    ) -> Self {
        let mut cluster =
            Ledger::observed(&plan.setup, seed, observer).expect("every drawn setup is valid");
        for node in cluster.node_ids() {
            cluster.set_drops_hellos(node, plan.heals && !plan.setup.heals);
            if plan.limited >> node.0 & 1 == 1 {
                cluster.disk(node).set_capacity(plan.capacity());
            }
            cluster
                .settings_mut(node)
                .take_back
                .extend(plan.takes_back.then_some(NodeId(0)));
        }
        Run {
            operator: Operator::new(&cluster),
            notes: vec![(0, plan.describe())],
            cluster,
            plan,
            dice,
            clients: Clients::default(),
            avoided: Vec::new(),
            victims: Vec::new(),
            twins: Vec::new(),
            disks: BTreeMap::new(),
            healed: 0,
            load: Load::None,
            load_dice: Dice::new(!seed, None),
            next_command: Time::default(),
            checked: 0,
            faults: BTreeMap::new(),
        }
    }

    pub(super) fn note(&mut self, text: String) {
        self.notes.push((self.cluster.now().as_nanos(), text));
    }

    pub(super) fn note_fault(&mut self, fault: &dyn core::fmt::Debug, node: NodeId) {
        self.note(format!("node {node}: {fault:?}"));
        *self.faults.entry(format!("{fault:?}")).or_default() += 1;
    }

    pub(super) fn note_members(&mut self) {
        for node in self.cluster.node_ids() {
            let Some(member) = self.cluster.member(node).map(|it| it.member()) else {
                self.note(format!(
                    "node {node} is down. {}",
                    self.cluster.error(node).unwrap_or_default()
                ));
                continue;
            };
            let (view, log) = (member.view(), member.stats().log.unwrap_or_default());
            let members: Vec<_> = log.members.iter().map(|it| (it.id.0, it.votes)).collect();
            let peers: Vec<_> = self
                .cluster
                .host(node)
                .peers
                .iter()
                .map(|id| id.0)
                .collect();
            let (role, term, files) = (view.role, view.term, self.cluster.disk(node).files(""));
            self.note(format!(
                "node {node}: {role:?} in term {term}, last {}, commit {}, applied {}, room {}, members {members:?}, peers {peers:?}, {files:?}, {:?}",
                log.last, log.commit, log.applied, log.has_room, log.waits_for
            ));
        }
    }

    pub(super) fn start(&mut self, node: NodeId) {
        self.operator.start(&mut self.cluster, &mut self.dice, node);
    }

    pub(super) fn set_load(&mut self, load: Load) {
        (self.load, self.next_command) = (load, self.cluster.now());
    }

    /// Lets the cluster and the clients run.
    pub(super) fn pass(&mut self, time: Duration) -> Result<(), Failure> {
        let end = self.cluster.now() + time;
        loop {
            let until = if self.load == Load::None {
                end
            } else {
                end.min(self.next_command)
            };
            while let Some(node) = self.cluster.step(until)? {
                let heard = self.clients.hear(&mut self.cluster, node);
                heard.map_err(|(promise, text)| self.cluster.broken(promise, text))?;
            }
            if self.clients.count >= self.checked + 8 {
                self.checked = self.clients.count;
                self.check_bounds()?;
            }
            if until == end {
                return Ok(());
            }
            self.send_command();
        }
    }

    fn send_command(&mut self) {
        let (dice, plan, mut members) = (&mut self.load_dice, &self.plan, self.operator.members());
        members.retain(|id| !self.avoided.contains(id));
        members.extend(&self.twins);
        let (write, pause) = if let Load::Light(timeouts) = self.load {
            (Write::pad(0), plan.timeout() * timeouts)
        } else {
            let size = plan.value - dice.below(plan.value / 2);
            (
                Write::put(dice.below(plan.keys), size as usize),
                plan.timeout() * (size + ENTRY) as u32 / plan.rate as u32,
            )
        };
        self.next_command = self.cluster.now() + dice.up_to(2 * pause);
        self.clients
            .write(&mut self.cluster, dice.pick(&members), write);
        self.clients.read(&mut self.cluster, dice.pick(&members));
    }

    /// More than the size of a snapshot without values. Each start opens a session.
    pub(super) fn empty_snapshot(&self) -> u64 {
        let starts: u32 = self
            .cluster
            .node_ids()
            .map(|id| self.cluster.counts(id).starts)
            .sum();
        1_024 + 150 * u64::from(starts)
    }

    fn check_bounds(&self) -> Result<(), Failure> {
        let (snapshot, members) = (
            self.plan.state() + self.empty_snapshot(),
            self.operator.members(),
        );
        for &node in &members {
            let memory = self
                .cluster
                .member(node)
                .map_or(0, |it| it.member().memory() as u64);
            for (promise, used, bound) in [
                (Promise::BoundedMemory, memory, self.plan.memory(snapshot)),
                (
                    Promise::BoundedDisk,
                    self.cluster.disk(node).used(),
                    self.plan.disk(snapshot, members.len() as u64),
                ),
            ] {
                if used > bound {
                    return Err(self.cluster.broken(
                        promise,
                        format!("node {node} holds {used} bytes, and the bound is {bound}"),
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) fn totals(&self) -> Totals {
        Totals {
            simulated: self.cluster.now().since(Time::default()),
            commands: self.clients.count,
            reads: self.clients.reads,
            leaderships: self.cluster.leaders().len() as u64,
            snapshots: self
                .cluster
                .node_ids()
                .map(|id| self.cluster.counts(id).snapshots)
                .sum(),
            changes: self.operator.finished,
            healed: self.healed,
            faults: self.faults.clone(),
        }
    }
}

pub(super) const CRASHES: [Crash; 3] = [Crash::Kill, Crash::PowerCut, Crash::TornPowerCut];

/// Starts a node. Damage stays unless it prevents the start.
pub(super) fn revive(run: &mut Run<'_>, node: NodeId) {
    run.start(node);
    if run.cluster.view(node).is_none() {
        run.cluster.disk(node).undo_damage();
        run.start(node);
    }
}

/// Ends the faults of a node, and starts it.
pub(super) fn heal(run: &mut Run<'_>, node: NodeId) {
    run.cluster.heal(node);
    run.cluster.set_bandwidth(node, run.plan.setup.bandwidth);
    revive(run, node);
    // A leader that was suspended has not looked at its clock yet.
    run.clients.read(&mut run.cluster, node);
    run.cluster.admin(node, Admin::SetPaused(false));
}
