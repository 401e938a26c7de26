//! The stages of an upgrade, and the comparisons after each command.
//!
//! Each binary has a *reference*: a replica that applies the whole log without interruption.
//! Comparing the two references after each command shows which command is to blame. Three further
//! nodes change their binary, restart and load snapshots, and must stay equal to the reference of
//! the binary that they run.

mod comparisons;

use raft_core::{LogIndex, LogPosition, Term};
use raft_replica::{ApplyError, Stamp};

use super::Tested;
use super::binary::{Binary, Process, Scratch};
use super::mistakes::Side::{self, New, Old};
use super::mistakes::{Sent, Situation};
use super::results::results_differ;
use super::widths::Widths;
use crate::random::{Random, Stream};
use crate::replicated::difference::show;
use crate::replicated::recorded::DECLARED_STOP;
use crate::replicated::workload::Clock;

/// The binaries of the nodes before the activation: at first, in a partial rollout, after a
/// rollback, and in a full rollout.
const STAGES: [[Side; 3]; 5] = [
    [Old, Old, Old],
    [New, Old, Old],
    [New, New, Old],
    [Old, Old, Old],
    [New, New, New],
];
const COMMANDS_PER_STAGE: u32 = 20;
/// The last of every twenty seeds has longer stages, which reach limits such as the length of a
/// queue.
const SEEDS_PER_LONG_RUN: u64 = 20;
const COMMANDS_PER_LONG_STAGE: u32 = 250;
/// Another one of them lets the state [grow](super::growth).
const GROWING_SEED: u64 = 9;
const COMMANDS_PER_GROWING_STAGE: u32 = 80;
/// A run begins with version 1, and with this many versions below that of the old binary.
const EARLIER_VERSIONS: u32 = 3;

/// The fields are dropped in this order, so a database is closed before its files are deleted.
struct Placed<T, P> {
    content: T,
    place: P,
}

struct Node<'a, P> {
    /// `None` only during a restart.
    process: Option<Box<dyn Process + 'a>>,
    place: P,
    side: Side,
    /// Its latest snapshot, and the binary that has written it.
    snapshot: (Vec<u8>, Side),
    /// How it has got its state, as part of a sentence.
    origin: String,
}

impl<'a, P> Node<'a, P> {
    fn process(&mut self) -> &mut (dyn Process + 'a) {
        &mut **self.process.as_mut().expect("it has restarted")
    }
}

struct Rollout<'a, P> {
    binaries: [&'a dyn Binary<P>; 2],
    references: [Placed<Box<dyn Process + 'a>, P>; 2],
    scratches: [Placed<Box<dyn Scratch + 'a>, P>; 2],
    nodes: Vec<Node<'a, P>>,
    /// Each entry, with its command.
    log: Vec<(Vec<u8>, Option<Sent>)>,
    commands_per_stage: u32,
    clock: Clock,
    command_widths: Widths,
    state_widths: Widths,
    tested: &'a mut Tested,
    random: Random,
    at: Situation,
}

fn placed<T, P: Default>(
    side: Side,
    open: impl FnOnce(&mut P) -> Result<T, String>,
) -> Result<Placed<T, P>, String> {
    let mut place = P::default();
    let content = open(&mut place).map_err(fails(side))?;
    Ok(Placed { content, place })
}

/// For an error that has nothing to do with the other binary.
fn fails(side: Side) -> impl Fn(String) -> String {
    move |error| format!("{side} fails: {error}")
}

fn position(index: usize) -> LogPosition {
    LogPosition {
        term: Term(1),
        index: LogIndex(index as u64),
    }
}

pub(super) fn run<P: Default>(
    binaries: [&dyn Binary<P>; 2],
    seed: u64,
    tested: &mut Tested,
) -> Result<(), String> {
    let mut rollout = Rollout::bootstrap(binaries, seed, tested)?;
    rollout.compare_references()?;
    rollout.compare_initial_states()?;
    for side in [Old, New] {
        let reference = &mut rollout.references[side as usize].content;
        reference.begin_history().map_err(fails(side))?;
        if seed % SEEDS_PER_LONG_RUN == GROWING_SEED {
            reference.favour_growth();
        }
    }
    // Every cluster begins at version 1, and its log may still hold those entries.
    let [old, new] = rollout.at.versions;
    let recent = old.saturating_sub(EARLIER_VERSIONS).max(2)..old;
    for version in (1..old).take(1).chain(recent) {
        rollout.at.active = version;
        rollout.serve()?;
    }
    rollout.at.active = old;
    for stage in STAGES {
        for (node, side) in stage.into_iter().enumerate() {
            if rollout.nodes[node].side != side {
                rollout.restart(node, side)?;
            }
        }
        rollout.serve()?;
    }
    // One node meets the activation with a state that comes straight from the old binary.
    let snapshot = rollout.references[Old as usize].content.snapshot();
    rollout.install(2, (snapshot.map_err(fails(Old))?, Old))?;
    rollout.at.is_activated = true;
    rollout.at.active = new;
    // This command usually runs a migration, whose traces later ones may remove.
    rollout.send(New)?;
    rollout.compare_nodes()?;
    rollout.serve()?;
    rollout.serve()
}

impl<'a, P: Default> Rollout<'a, P> {
    fn bootstrap(
        binaries: [&'a dyn Binary<P>; 2],
        seed: u64,
        tested: &'a mut Tested,
    ) -> Result<Self, String> {
        let start = |side: Side| placed(side, |place| binaries[side as usize].start(place, side));
        let open = |side: Side| placed(side, |place| binaries[side as usize].open(place));
        let mut old = start(Old)?;
        let mut new = start(New)?;
        let at = Situation {
            versions: binaries.map(|binary| binary.version()),
            is_database: old.content.is_database(),
            is_activated: false,
            active: 1,
            command: None,
        };
        if at.versions[1] < at.versions[0] {
            return Err(at.lower_version());
        }
        old.content.bootstrap().map_err(fails(Old))?;
        let initial = old.content.snapshot().map_err(fails(Old))?;
        new.content
            .restore(&initial)
            .map_err(|error| at.cannot_load(New, Old, &error))?;
        let node = |_| {
            let Placed { mut content, place } = start(Old)?;
            content.bootstrap().map_err(fails(Old))?;
            let snapshot = (initial.clone(), Old);
            let origin = "on its own state".to_owned();
            Ok(Node {
                process: Some(content),
                place,
                side: Old,
                snapshot,
                origin,
            })
        };
        Ok(Rollout {
            binaries,
            nodes: STAGES[0]
                .into_iter()
                .map(node)
                .collect::<Result<_, String>>()?,
            references: [old, new],
            scratches: [open(Old)?, open(New)?],
            log: Vec::new(),
            commands_per_stage: match seed % SEEDS_PER_LONG_RUN {
                GROWING_SEED => COMMANDS_PER_GROWING_STAGE,
                last if last == SEEDS_PER_LONG_RUN - 1 => COMMANDS_PER_LONG_STAGE,
                _ => COMMANDS_PER_STAGE,
            },
            clock: Clock::default(),
            command_widths: Widths::default(),
            state_widths: Widths::default(),
            tested,
            random: Random::new(seed, Stream::Script),
            at,
        })
    }

    fn any_node(&mut self) -> usize {
        self.random.below(self.nodes.len() as u64) as usize
    }

    /// The commands of one stage, with snapshots and restarts among them.
    fn serve(&mut self) -> Result<(), String> {
        for _ in 0..self.commands_per_stage {
            let sender = self.any_node();
            let node = self.any_node();
            let source = self.any_node();
            self.send(self.nodes[sender].side)?;
            match self.random.below(8) {
                0 => self.nodes[node].snapshot = self.snapshot_of(node)?,
                1 => self.restart(node, self.nodes[node].side)?,
                // The first node keeps the files that the old binary has created.
                2 if node > 0 => {
                    let snapshot = self.snapshot_of(source)?;
                    self.install(node, snapshot)?;
                }
                _ => {}
            }
        }
        self.compare_nodes()
    }

    fn send(&mut self, sender: Side) -> Result<(), String> {
        let active = self.at.active;
        let client = &mut self.references[sender as usize].content;
        let command = client.submit(&mut self.clock, &mut self.random, active);
        let command = command.map_err(fails(sender))?;
        let before = self.at.command.replace((sender, show(&command.shape)));
        if command.needs > self.at.versions[sender as usize] {
            return Err(self.at.never_allowed(sender, command.needs));
        }
        if command.needs > active {
            self.at.command = before;
            return Ok(());
        }
        let needs = self.binaries[New as usize].needs(&command.bytes);
        if let Some(needs) = needs.filter(|version| sender == Old && *version > self.at.versions[0])
        {
            return Err(self.at.old_command_waits(needs));
        }
        while let Some(request) = self.references[sender as usize].content.request() {
            let stamp = Stamp {
                time: self.clock.now,
                seed: self.random.below(u64::MAX),
                version: active,
            };
            self.commit(stamp.entry(&request))?;
        }
        self.compare_references()?;
        self.compare_widths((sender == Old).then_some(&command))?;
        self.review()
    }

    /// No old binary gets past this entry. The new one applies it, and all nodes continue from its
    /// snapshot, which also tests a rollback.
    fn commit_in_new_binary(&mut self, entry: Vec<u8>) -> Result<(), String> {
        self.tested.has_stopped = true;
        let new = &mut self.references[New as usize].content;
        let result = new.apply(position(self.log.len() + 1), &entry);
        result.map_err(|error| {
            self.at
                .cannot_apply(New, "at which the old one stops", &error)
        })?;
        self.log.push((entry, self.at.command.clone()));
        let snapshot = new.snapshot().map_err(fails(New))?;
        let mut old = placed(Old, |place| self.binaries[Old as usize].start(place, Old))?;
        let restored = old.content.restore(&snapshot);
        restored.map_err(|error| self.at.cannot_load(Old, New, &error))?;
        old.content.begin_history().map_err(fails(Old))?;
        self.references[Old as usize] = old;
        (0..self.nodes.len()).try_for_each(|node| self.install(node, (snapshot.clone(), New)))
    }

    /// Applies an entry everywhere, and compares the results.
    fn commit(&mut self, entry: Vec<u8>) -> Result<(), String> {
        let position = position(self.log.len() + 1);
        let mut results = [None, None];
        for (side, origin) in [
            (Old, "on its own state"),
            (New, "on a state that it has loaded from the old binary"),
        ] {
            if side == New || !self.at.is_activated {
                let result = self.references[side as usize]
                    .content
                    .apply(position, &entry);
                if matches!(&result, Err(ApplyError::Panicked { reason, .. }) if reason == DECLARED_STOP)
                {
                    return self.commit_in_new_binary(entry);
                }
                results[side as usize] =
                    result.map_err(|error| self.at.cannot_apply(side, origin, &error))?;
            }
        }
        if let [Some(old), Some(new)] = &results
            && results_differ(self.binaries, old, new)
        {
            // A changed effect is the deeper cause, if there is one.
            self.compare_references()?;
            return Err(self
                .at
                .result_differs([old, new].map(|result| show(&result.shape))));
        }
        for node in &mut self.nodes {
            let result = node.process().apply(position, &entry);
            let result =
                result.map_err(|error| self.at.cannot_apply(node.side, &node.origin, &error))?;
            if let (Some(own), Some(expected)) = (&result, &results[node.side as usize])
                && own.shape != expected.shape
            {
                let detail = format!(
                    "another result ({} instead of {})",
                    show(&own.shape),
                    show(&expected.shape)
                );
                return Err(self.at.replica_differs(node.side, &node.origin, &detail));
            }
        }
        self.log.push((entry, self.at.command.clone()));
        Ok(())
    }

    fn snapshot_of(&mut self, node: usize) -> Result<(Vec<u8>, Side), String> {
        let node = &mut self.nodes[node];
        Ok((
            node.process().snapshot().map_err(fails(node.side))?,
            node.side,
        ))
    }

    fn install(&mut self, index: usize, snapshot: (Vec<u8>, Side)) -> Result<(), String> {
        let node = &mut self.nodes[index];
        let writer = snapshot.1;
        let restored = node.process().restore(&snapshot.0);
        restored.map_err(|error| self.at.cannot_load(node.side, writer, &error))?;
        node.snapshot = snapshot;
        node.origin = format!("after loading a snapshot of {writer}");
        self.compare_with_reference(index)
    }

    /// A state in memory continues from its latest snapshot, and a database from its latest commit.
    fn restart(&mut self, index: usize, side: Side) -> Result<(), String> {
        if self.random.below(2) == 0 {
            self.nodes[index].snapshot = self.snapshot_of(index)?;
        }
        let node = &mut self.nodes[index];
        node.process = None;
        let mut writer = std::mem::replace(&mut node.side, side);
        let started = self.binaries[side as usize].start(&mut node.place, side);
        let process = node
            .process
            .insert(started.map_err(|error| self.at.cannot_open(side, writer, &error))?);
        if !self.at.is_database {
            writer = node.snapshot.1;
            process
                .restore(&node.snapshot.0)
                .map_err(|error| self.at.cannot_load(side, writer, &error))?;
        }
        if writer != side || !self.at.is_database {
            node.origin = format!("after a start on the files of {writer}");
        }
        for (number, (entry, command)) in self.log.iter().enumerate() {
            if let Err(error) = process.apply(position(number + 1), entry) {
                self.at.command.clone_from(command);
                return Err(self.at.cannot_apply(side, &node.origin, &error));
            }
        }
        self.compare_with_reference(index)
    }
}
