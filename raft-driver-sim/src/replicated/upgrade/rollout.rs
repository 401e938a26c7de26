//! The stages of an upgrade, and the comparisons after each command.
//!
//! Each binary has a *reference*: a replica that applies the whole log without interruption. Comparing the two references after each
//! command shows which command is to blame. Three further nodes change their binary, restart and load snapshots, and must stay equal to the
//! reference of the binary that they run.

use core::time::Duration;

use raft_core::{LogIndex, LogPosition, Term};
use raft_replica::{Shape, Stamp};

use super::binary::{Binary, CommandResult, Process, Scratch};
use super::difference::{Difference, show};
use super::mistakes::Side::{self, New, Old};
use super::mistakes::{Sent, Situation};
use crate::random::{Random, Stream};

/// The binaries of the nodes before the activation: at first, in a partial rollout, after a rollback, and in a full rollout.
const STAGES: [[Side; 3]; 5] = [
    [Old, Old, Old],
    [New, Old, Old],
    [New, New, Old],
    [Old, Old, Old],
    [New, New, New],
];
const COMMANDS_PER_STAGE: u32 = 20;
/// The last of every twenty seeds has longer stages, which reach limits such as the length of a queue.
const SEEDS_PER_LONG_RUN: u64 = 20;
const COMMANDS_PER_LONG_STAGE: u32 = 250;
/// A run begins with version 1, and with this many versions below that of the old binary.
const EARLIER_VERSIONS: u32 = 3;
/// The time between two commands is one of these, so that it also passes the time limits of the application.
const PAUSE_MILLIS: [u64; 12] = [
    0, 1, 1, 10, 10, 100, 100, 1_000, 1_000, 10_000, 60_000, 2_000_000,
];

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
    time: Duration,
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

/// The content of an enum variant such as `Ok(5)`, in MessagePack: a map with one entry, whose key is a short string.
fn content_of_variant(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [0x81, key @ 0xa0..=0xbf, rest @ ..] => rest.get(usize::from(key - 0xa0)..),
        _ => None,
    }
}

/// A result as it is, without a wrapper around it, and without one inside its variant.
fn forms_of(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let content = content_of_variant(bytes);
    let variant = &bytes[..bytes.len() - content.map_or(0, <[u8]>::len)];
    let unwrapped = content
        .and_then(content_of_variant)
        .map(|it| [variant, it].concat());
    [Some(bytes), content]
        .into_iter()
        .flatten()
        .map(<[u8]>::to_vec)
        .chain(unwrapped)
}

pub(super) fn run<P: Default>(binaries: [&dyn Binary<P>; 2], seed: u64) -> Result<(), String> {
    let mut rollout = Rollout::bootstrap(binaries, seed)?;
    rollout.compare_references()?;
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
    (rollout.at.is_activated, rollout.at.active) = (true, new);
    rollout.serve()?;
    rollout.serve()
}

impl<'a, P: Default> Rollout<'a, P> {
    fn bootstrap(binaries: [&'a dyn Binary<P>; 2], seed: u64) -> Result<Self, String> {
        // The nonces are far apart, because a session counts upwards from its own.
        let start = |side: Side, number: u64| {
            placed(side, |it| binaries[side as usize].start(it, number << 32))
        };
        let open = |side: Side| placed(side, |it| binaries[side as usize].open(it));
        let (mut old, mut new) = (start(Old, 1)?, start(New, 2)?);
        let at = Situation {
            versions: binaries.map(|it| it.version()),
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
            .map_err(|it| at.cannot_load(New, Old, &it))?;
        let node = |_| {
            let Placed { mut content, place } = start(Old, 0)?;
            content.bootstrap().map_err(fails(Old))?;
            let (snapshot, origin) = ((initial.clone(), Old), "on its own state".to_owned());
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
            commands_per_stage: match seed % SEEDS_PER_LONG_RUN == SEEDS_PER_LONG_RUN - 1 {
                true => COMMANDS_PER_LONG_STAGE,
                false => COMMANDS_PER_STAGE,
            },
            time: Duration::ZERO,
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
            let (sender, node, source) = (self.any_node(), self.any_node(), self.any_node());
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
        (0..self.nodes.len()).try_for_each(|node| self.compare_with_reference(node))
    }

    fn send(&mut self, sender: Side) -> Result<(), String> {
        let (active, pause) = (self.at.active, self.random.below(PAUSE_MILLIS.len() as u64));
        self.time += Duration::from_millis(PAUSE_MILLIS[pause as usize]);
        let client = &mut self.references[sender as usize].content;
        // An alarm that lies centuries ahead stands for "never".
        let alarm = client
            .alarm()
            .filter(|it| it.as_secs() < u32::MAX.into() && self.random.below(5) == 0);
        self.time = self.time.max(alarm.unwrap_or_default());
        let random = alarm.is_none().then_some(&mut self.random);
        let Some(command) = client.submit(random, active).map_err(fails(sender))? else {
            return Ok(());
        };
        let before = self.at.command.replace((sender, show(&command.shape)));
        if command.needs > self.at.versions[sender as usize] {
            return Err(self.at.never_allowed(sender, command.needs));
        }
        if command.needs > active {
            self.at.command = before;
            return Ok(());
        }
        let needs = self.binaries[New as usize].needs(&command.bytes);
        if let Some(needs) = needs.filter(|it| sender == Old && *it > self.at.versions[0]) {
            return Err(self.at.old_command_waits(needs));
        }
        while let Some(request) = self.references[sender as usize].content.request() {
            let stamp = Stamp {
                time: self.time,
                seed: self.random.below(u64::MAX),
                version: active,
            };
            self.commit(stamp.entry(&request))?;
        }
        self.compare_references()
    }

    /// Applies an entry everywhere, and compares the results.
    fn commit(&mut self, entry: Vec<u8>) -> Result<(), String> {
        let (position, mut results) = (position(self.log.len() + 1), [None, None]);
        for (side, origin) in [
            (Old, "on its own state"),
            (New, "on a state that it has loaded from the old binary"),
        ] {
            if side == New || !self.at.is_activated {
                let result = self.references[side as usize]
                    .content
                    .apply(position, &entry);
                results[side as usize] =
                    result.map_err(|it| self.at.cannot_apply(side, origin, &it))?;
            }
        }
        if let [Some(old), Some(new)] = &results
            && self.results_differ(old, new)
        {
            // A changed effect is the deeper cause, if there is one.
            self.compare_references()?;
            return Err(self.at.result_differs([old, new].map(|it| show(&it.shape))));
        }
        for node in &mut self.nodes {
            let result = node.process().apply(position, &entry);
            let result = result.map_err(|it| self.at.cannot_apply(node.side, &node.origin, &it))?;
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

    /// The type of the results may change. So they are compared as either binary decodes the other's, also from inside a new wrapper.
    fn results_differ(&self, old: &CommandResult, new: &CommandResult) -> bool {
        let views =
            [(Old, old, new), (New, new, old)]
                .into_iter()
                .flat_map(|(side, own, other)| {
                    forms_of(&other.bytes).filter_map(move |it| {
                        Some(self.binaries[side as usize].decode_result(&it)? == own.shape)
                    })
                });
        // A number also decodes as the variant with that index, and a client would get that from a snapshot.
        let is_misread = |side: Side, own: &CommandResult, other: &CommandResult| {
            let decoded = self.binaries[side as usize].decode_result(&other.bytes);
            matches!(other.shape, Shape::Scalar(_)) && decoded.is_some_and(|it| it != own.shape)
        };
        old.shape != new.shape
            && (views.max() == Some(false)
                || is_misread(Old, old, new)
                || is_misread(New, new, old))
    }

    /// Whether one binary loads from the other's snapshot what it has computed itself. If not, returns the difference, if it has a name.
    fn load(&mut self, reader: Side, writer: Side) -> Result<Option<Option<Difference>>, String> {
        let export = self.references[writer as usize]
            .content
            .export()
            .map_err(fails(writer))?;
        let (own, loaded) = (
            &self.references[reader as usize].content,
            &mut self.scratches[reader as usize].content,
        );
        let cannot_load = |error: String| self.at.cannot_load(reader, writer, &error);
        loaded.import(&export).map_err(cannot_load)?;
        let expected = own.fingerprint().map_err(fails(reader))?;
        if loaded.fingerprint().map_err(cannot_load)? == expected {
            return Ok(None);
        }
        let (old, shapes) = (
            self.references[Old as usize].content.shape(),
            own.shape().zip(loaded.shape()),
        );
        Ok(Some(shapes.map(|(own, loaded)| {
            Difference::between([&own, &loaded], old.as_ref())
        })))
    }

    fn compare_references(&mut self) -> Result<(), String> {
        for side in [Old, New] {
            self.references[side as usize]
                .content
                .save()
                .map_err(fails(side))?;
        }
        if self.at.is_activated {
            return self.check_own_snapshot(New);
        }
        if let Some(difference) = self.load(New, Old)? {
            self.check_own_snapshot(Old)?;
            return Err(self.at.effect_differs(difference));
        }
        if let Some(difference) = self.load(Old, New)? {
            return Err(self.at.data_is_lost(difference));
        }
        let fingerprint = |side: Side| self.references[side as usize].content.fingerprint();
        match self.at.versions[0] == self.at.versions[1] && fingerprint(Old) != fingerprint(New) {
            true => Err(self.at.fingerprints_differ()),
            false => Ok(()),
        }
    }

    fn check_own_snapshot(&mut self, side: Side) -> Result<(), String> {
        match self.load(side, side)? {
            Some(difference) => {
                Err(self.differs(side, "after loading its own snapshot", difference))
            }
            None => Ok(()),
        }
    }

    fn differs(&self, side: Side, origin: &str, difference: Option<Difference>) -> String {
        let detail = difference.map_or("another state".to_owned(), |it| {
            format!(
                "another state ({} is {} instead of {})",
                it.place(),
                it.values[1],
                it.values[0]
            )
        });
        self.at.replica_differs(side, origin, &detail)
    }

    fn compare_with_reference(&mut self, node: usize) -> Result<(), String> {
        let side = self.nodes[node].side;
        let (own, reference) = (
            self.nodes[node].process(),
            &self.references[side as usize].content,
        );
        let fingerprint = own.save().and_then(|()| own.fingerprint());
        let shapes = match fingerprint {
            Ok(_) if fingerprint == reference.fingerprint() => return Ok(()),
            Ok(_) => reference.shape().zip(own.shape()),
            Err(error) => {
                return Err(self.differs(
                    side,
                    &format!("{} ({error})", self.nodes[node].origin),
                    None,
                ));
            }
        };
        let difference = shapes.map(|(expected, own)| Difference::between([&expected, &own], None));
        Err(self.differs(side, &self.nodes[node].origin, difference))
    }

    fn snapshot_of(&mut self, node: usize) -> Result<(Vec<u8>, Side), String> {
        let node = &mut self.nodes[node];
        Ok((
            node.process().snapshot().map_err(fails(node.side))?,
            node.side,
        ))
    }

    fn install(&mut self, index: usize, snapshot: (Vec<u8>, Side)) -> Result<(), String> {
        let (node, writer) = (&mut self.nodes[index], snapshot.1);
        let restored = node.process().restore(&snapshot.0);
        restored.map_err(|it| self.at.cannot_load(node.side, writer, &it))?;
        (node.snapshot, node.origin) = (snapshot, format!("after loading a snapshot of {writer}"));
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
        let started = self.binaries[side as usize].start(&mut node.place, 0);
        let process = node
            .process
            .insert(started.map_err(|it| self.at.cannot_open(side, writer, &it))?);
        if !self.at.is_database {
            writer = node.snapshot.1;
            process
                .restore(&node.snapshot.0)
                .map_err(|it| self.at.cannot_load(side, writer, &it))?;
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
