//! Runs a user's state machine on simulated clusters with random faults.

use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use raft_core::NodeId;
use raft_replica::member::Lane;
use raft_replica::{Refusal, Replica, Storage};

use super::recorded::{Recorded, Tape};
use super::sequence::Step;
use super::{CheckFailure, refused, written};
use crate::cluster::{Clients, Cluster, Crash, Moment, Setup, hash, image_of};
use crate::random::{Chance, Random, Stream};
use crate::time::Time;
use crate::timeline::Recorder;
use crate::world::Observer;

/// The time between two commands.
const COMMAND_INTERVAL: Duration = Duration::from_millis(75);
/// How many turns have commands and faults. The last results must arrive within `QUIET_TURNS` more.
const TURNS: u32 = 200;
const QUIET_TURNS: u32 = 2_000;
/// The time in which all members save the last command, so that their final states are compared.
const FINAL_SAVE_WAIT: Duration = Duration::from_secs(3);

/// The parts of a check that need no cluster.
pub(super) trait Judge<C> {
    /// Checks the commands that a cluster has applied.
    fn history(&mut self, steps: Vec<Step<C>>) -> Result<(), String>;
    /// Generates further commands, and checks them.
    fn sequences(&mut self, seed: u64) -> Result<(), String>;
}

/// What the runs of one check have in common.
pub(super) struct Plan<'a, D, S: Storage> {
    pub(super) comparison: Comparison,
    pub(super) open: &'a dyn Fn(&mut D) -> S,
    pub(super) command: &'a dyn Fn(&mut Random, &S) -> S::Command,
    /// Injects the faults of one turn, given its number and the node that has got its command.
    pub(super) inject: fn(&mut Cluster<'_, Recorded<'a, S>>, u32, NodeId, &mut Random),
}

/// How states are compared.
#[derive(Clone, Copy)]
pub(super) enum Comparison {
    /// A state that running members do not compare counts by its image.
    AsMembers,
    Fingerprint,
}

impl Comparison {
    pub(super) fn fingerprint(self, state: &impl Storage) -> io::Result<Option<u64>> {
        match self {
            Comparison::AsMembers => match raft_replica::pin_for_comparison(state)? {
                Some(hash) => hash().map(Some),
                None => Ok(Some(hash(&written(state.image())?))),
            },
            Comparison::Fingerprint => state.fingerprint(),
        }
    }

    fn digest<S: Storage>(self, replica: &Replica<S>) -> Result<u64, String> {
        let state = self.fingerprint(replica.state());
        let both = state.and_then(|state| Ok((state, replica.progress_fingerprint()?)));
        both.map(|value| hash(&value))
            .map_err(|error| error.to_string())
    }

    /// Checks that an image of the replica restores `empty` to a state with this digest.
    fn read_back<S: Storage>(self, empty: S, image: &[u8], digest: u64) -> Result<(), String> {
        let unreadable = |error| format!("does not read back: {error}");
        let mut other = Replica::open(empty).map_err(unreadable)?;
        other.restore(image).map_err(unreadable)?;
        if self.digest(&other)? == digest {
            return Ok(());
        }
        Err(match self {
            Comparison::AsMembers => "reads back differently: check that it skips no field, and that no list is filled in the order of a HashMap",
            Comparison::Fingerprint => "reads back differently: check that the image contains the whole state, and that the fingerprint does not depend on the host",
        }
        .to_owned())
    }
}

pub(super) fn check_by<D: Default, S: Storage>(
    plan: &Plan<'_, D, S>,
    seeds: Range<u64>,
    judge: &mut dyn Judge<S::Command>,
) -> Result<(), CheckFailure> {
    for seed in seeds {
        let tape = Tape::default();
        let (in_cluster, _) = run(plan, seed, &tape, None);
        let in_history = judge.history(tape.take());
        let in_sequences = match in_history {
            Ok(()) => judge.sequences(seed),
            Err(_) => Ok(()),
        };
        if in_cluster.is_ok() && in_history.is_ok() {
            in_sequences
                .map_err(|explanation| CheckFailure::without_recording(seed, explanation))?;
            continue;
        }
        let mut recorder = Recorder::default();
        let (again, end) = run(plan, seed, &tape, Some(&mut recorder));
        // A state machine that draws random numbers may fail in another way, or not at all.
        let result = in_history.and(again).and(in_cluster);
        let mut explanation = result.expect_err("one has failed");
        // A cluster shows only that states differ. A sequence also names the field and the
        // commands.
        explanation.extend(
            in_sequences
                .err()
                .map(|explanation| format!("\nWithout a cluster, {explanation}")),
        );
        let mut recording = recorder.finish(setup(seed).header(seed), end);
        recording.header.failure = Some(explanation.clone());
        return Err(CheckFailure {
            seed,
            explanation,
            recording: Box::new(recording),
        });
    }
    Ok(())
}

pub(super) fn setup(seed: u64) -> Setup {
    let mut setup = Setup {
        founders: [3, 3, 5][seed as usize % 3],
        spares: 0,
        ..Setup::default()
    };
    setup.network = setup
        .network
        .with_loss(Chance::percent(3))
        .with_duplication(Chance::percent(3));
    setup.options.heartbeat_interval = setup.options.election_timeout / 4;
    // A snapshot after a few dozen entries.
    setup.limits.log = 4_096;
    setup
}

fn run<D: Default, S: Storage>(
    plan: &Plan<'_, D, S>,
    seed: u64,
    tape: &Tape<S::Command>,
    observer: Option<&mut dyn Observer>,
) -> (Result<(), String>, Time) {
    let comparison = plan.comparison;
    let open = plan.open;
    let mut disks = BTreeMap::<NodeId, D>::new();
    let mut seen = BTreeSet::new();
    let start = |node| Recorded::new(open(disks.entry(node).or_default()), tape);
    let mut cluster = Cluster::new(
        &setup(seed),
        seed,
        start,
        observer.map(|observer| observer as _),
    )
    .expect("a valid setup");
    cluster.compare_by(|replica| {
        let index = replica.applied().index;
        let digest = comparison.digest(replica)?;
        if seen.insert(index) {
            comparison
                .read_back(open(&mut D::default()), &image_of(replica)?, digest)
                .map_err(|error| format!("an image of the state after entry {index} {error}"))?;
        }
        Ok(digest)
    });
    let result = drive(&mut cluster, plan, Random::new(seed, Stream::Script));
    (result, cluster.now())
}

fn drive<'a, D, S: Storage>(
    cluster: &mut Cluster<'_, Recorded<'a, S>>,
    plan: &Plan<'a, D, S>,
    mut random: Random,
) -> Result<(), String> {
    let mut clients = Clients::default();
    let nodes = cluster.node_ids().count() as u64;
    for turn in 0..TURNS + QUIET_TURNS {
        let until = cluster.now() + COMMAND_INTERVAL;
        while let Some(node) = cluster.step(until).map_err(|failure| failure.explanation)? {
            clients.observe(cluster, node).map_err(|(_, text)| text)?;
            clients
                .error
                .take()
                .map_or(Ok(()), |error| Err(error.to_string()))?;
        }
        let node = NodeId(random.below(nodes));
        if turn < TURNS {
            let mut members = [node].into_iter().chain(cluster.node_ids());
            let state = members.find_map(|id| cluster.member(id)?.machine().state().ok());
            let command = state.map(|recorded| (plan.command)(&mut random, &recorded.state));
            match command.map_or(Ok(()), |command| clients.submit(cluster, node, &command)) {
                Ok(()) | Err(Refusal::Stopped | Refusal::Busy | Refusal::Full) => {}
                Err(refusal) => return Err(refused(refusal)),
            }
            (plan.inject)(cluster, turn, node, &mut random);
        } else if clients.waiting().is_none() {
            return cluster
                .run_for(FINAL_SAVE_WAIT)
                .map_err(|failure| failure.explanation);
        }
        // Clients die with their process.
        let down = cluster.node_ids().filter(|id| cluster.view(*id).is_none());
        down.for_each(|id| clients.forget(id));
        if random.below(4) == 0 {
            cluster.start(node);
        }
    }
    Err("a command got no result".to_owned())
}

pub(super) fn crash_or_disconnect<S: Storage>(
    hosts: &mut Cluster<'_, S>,
    _turn: u32,
    node: NodeId,
    random: &mut Random,
) {
    let crash = [Crash::Kill, Crash::PowerCut, Crash::TornPowerCut][random.below(3) as usize];
    let calls = random.below(6);
    match random.below(60) {
        0 => hosts.crash_at(node, Moment::AfterSends(calls), crash),
        1 => hosts.crash_at(node, Moment::InJob(Lane::Log, calls), crash),
        2 => hosts.crash_at(node, Moment::InJob(Lane::Apply, calls), crash),
        3 => hosts.crash_at(node, Moment::InJob(Lane::Image, calls), crash),
        4..10 => hosts
            .node_ids()
            .for_each(|peer| hosts.disconnect(node, peer)),
        _ => {}
    }
}
