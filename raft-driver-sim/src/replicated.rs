//! Tests a user's state machine under faults. See [`check`].

mod database;
mod upgrade;

use core::fmt;
use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;
use raft_replica::member::Lane;
use raft_replica::{CommandError, Refusal, Replica, Storage};

use crate::cluster::{Clients, Cluster, Crash, Moment, Setup, hash, image_of};
use crate::random::{Chance, Random, Stream};
use crate::time::Time;
use crate::timeline::{Recorder, Recording};
use crate::world::Observer;
pub use database::check_database;
pub use upgrade::{check_database_upgrade, check_upgrade};

/// The time between two commands.
const COMMAND_INTERVAL: Duration = Duration::from_millis(75);
/// How many turns have commands and faults. The last results must arrive within `QUIET_TURNS` more.
const TURNS: u32 = 200;
const QUIET_TURNS: u32 = 2_000;
/// The time in which all members save the last command, so that their final states are compared.
const FINAL_SAVE_WAIT: Duration = Duration::from_secs(3);

/// Runs a state machine on [simulated clusters](crate::cluster) of real members, one cluster per seed, while nodes crash, disks lose writes
/// and the network drops, duplicates and reorders messages. It checks that
///
/// - the state is the same on all nodes after the same entry, as running members [compare](raft_replica::member::Admin::Compare) it: the
///   order of maps and sets does not count, and all NaNs are equal;
/// - each command is unchanged by serializing and deserializing it, and so is an image of the state with its stored results;
/// - each command is applied once and gets one result, however often it is retried;
/// - the history is linearizable: a command that began after another was acknowledged is applied after it.
///
/// `command` generates a random command. A state machine that violates these invariants usually depends on a clock, a random number
/// generator or the iteration order of a `HashMap`:
///
/// ```
/// use std::collections::HashMap;
/// use raft_driver_sim::check;
/// use raft_driver_sim::timeline::Timeline;
/// use raft_replica::{At, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// /// The latest visitors. It forgets the "first" one of a map without an order.
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Latest(HashMap<u64, ()>);
///
/// impl StateMachine for Latest {
///     type Command = u64;
///     type Answer = usize;
///
///     fn apply(&mut self, visitor: u64, _: &At) -> usize {
///         self.0.insert(visitor, ());
///         if self.0.len() > 3 {
///             let first = self.0.keys().next().copied();
///             self.0.remove(&first.unwrap_or_default());
///         }
///         self.0.len()
///     }
/// }
///
/// let failure = check(Latest::default(), |random| random.below(100), 0..10).unwrap_err();
/// assert!(failure.to_string().contains("differ"), "{failure}");
/// // A page to walk through the run in a browser:
/// let page = Timeline::new(&failure.recording).page();
/// # let directory = std::env::temp_dir();
/// std::fs::write(directory.join("failure.html"), page)?;
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// # Errors
///
/// The first [`CheckFailure`]. The same seed gives the same run.
pub fn check<S: Storage + Clone>(
    initial: S,
    command: impl Fn(&mut Random) -> S::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    let plan = Plan {
        comparison: Comparison::AsMembers,
        open: &|(): &mut ()| initial.clone(),
        command: &command,
        inject: crash_or_disconnect,
    };
    check_by(&plan, seeds)
}

/// Like [`check`], for a state machine that stores its state on disk.
///
/// `D` is the disk of a node, such as a temporary directory. Each run starts with empty disks. `open` opens the state machine from its
/// disk, both initially and after a crash. Nodes save and crash at random entries, so a crash may occur between any two steps. The state
/// must then be the one that was last [saved](Storage::save).
///
/// Whenever states are saved or restored, they are compared by their [fingerprint](Storage::fingerprint), because the files of equal
/// databases often differ. The default fingerprint ignores the order of bytes, so supply an exact one.
///
/// # Errors
///
/// The first [`CheckFailure`].
pub fn check_on_disk<D: Default, S: Storage>(
    open: impl Fn(&mut D) -> S,
    command: impl Fn(&mut Random) -> S::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    let plan = Plan {
        comparison: Comparison::Fingerprint,
        open: &open,
        command: &command,
        inject: crash_or_disconnect,
    };
    check_by(&plan, seeds)
}

/// What the runs of one check have in common.
struct Plan<'a, D, S: Storage> {
    comparison: Comparison,
    open: &'a dyn Fn(&mut D) -> S,
    command: &'a dyn Fn(&mut Random) -> S::Command,
    /// Injects the faults of one turn, given its number and the node that has got its command.
    inject: fn(&mut Cluster<'_, S>, u32, NodeId, &mut Random),
}

/// How states are compared.
#[derive(Clone, Copy)]
enum Comparison {
    /// A state that running members do not compare counts by its image.
    AsMembers,
    Fingerprint,
}

impl Comparison {
    fn digest<S: Storage>(self, replica: &Replica<S>) -> Result<u64, String> {
        let state = match self {
            Comparison::AsMembers => match replica.state().pin_portable_fingerprint().transpose() {
                Some(pinned) => pinned.and_then(|hash| hash()).map(Some),
                None => return Ok(hash(&image_of(replica)?)),
            },
            Comparison::Fingerprint => replica.state().fingerprint(),
        };
        let both = state.and_then(|state| Ok((state, replica.progress_fingerprint()?)));
        both.map(|it| hash(&it)).map_err(|error| error.to_string())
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

fn check_by<D: Default, S: Storage>(
    plan: &Plan<'_, D, S>,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    for seed in seeds {
        let Err((explanation, end)) = run(plan, seed, None) else {
            continue;
        };
        let mut recorder = Recorder::default();
        let again = run(plan, seed, Some(&mut recorder));
        // A state machine that draws random numbers may fail in another way, or not at all.
        let (explanation, end) = again.err().unwrap_or((explanation, end));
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

/// A run in which a state machine violated an invariant.
#[derive(Clone)]
pub struct CheckFailure {
    /// The seed of the run.
    pub seed: u64,
    /// Which invariant was violated, and how.
    pub explanation: String,
    /// Everything that happened, for a [timeline](crate::timeline).
    pub recording: Box<Recording>,
}

impl CheckFailure {
    /// For a check that runs no cluster.
    fn without_recording(seed: u64, explanation: String) -> CheckFailure {
        let recording = Recorder::default().finish(setup(seed).header(seed), Time::default());
        CheckFailure {
            seed,
            explanation,
            recording: Box::new(recording),
        }
    }
}

impl fmt::Display for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (seed {})", self.explanation, self.seed)
    }
}

/// Prints only the message, because `unwrap` would otherwise print megabytes of recording.
impl fmt::Debug for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for CheckFailure {}

fn setup(seed: u64) -> Setup {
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
    observer: Option<&mut dyn Observer>,
) -> Result<(), (String, Time)> {
    let (comparison, open) = (plan.comparison, plan.open);
    let (mut disks, mut seen) = (BTreeMap::<NodeId, D>::new(), BTreeSet::new());
    let start = |node| open(disks.entry(node).or_default());
    let mut cluster =
        Cluster::new(&setup(seed), seed, start, observer.map(|it| it as _)).expect("a valid setup");
    cluster.compare_by(|replica| {
        let (index, digest) = (replica.applied().index, comparison.digest(replica)?);
        if seen.insert(index) {
            comparison
                .read_back(open(&mut D::default()), &image_of(replica)?, digest)
                .map_err(|error| format!("an image of the state after entry {index} {error}"))?;
        }
        Ok(digest)
    });
    let result = drive(&mut cluster, plan, Random::new(seed, Stream::Script));
    result.map_err(|explanation| (explanation, cluster.now()))
}

fn drive<D, S: Storage>(
    cluster: &mut Cluster<'_, S>,
    plan: &Plan<'_, D, S>,
    mut random: Random,
) -> Result<(), String> {
    let (mut clients, nodes) = (Clients::default(), cluster.node_ids().count() as u64);
    for turn in 0..TURNS + QUIET_TURNS {
        let until = cluster.now() + COMMAND_INTERVAL;
        while let Some(node) = cluster.step(until).map_err(|failure| failure.explanation)? {
            clients.observe(cluster, node).map_err(|(_, text)| text)?;
            clients
                .error
                .take()
                .map_or(Ok(()), |it| Err(it.to_string()))?;
        }
        let node = NodeId(random.below(nodes));
        if turn < TURNS {
            match clients.submit(cluster, node, &(plan.command)(&mut random)) {
                Ok(()) | Err(Refusal::Stopped | Refusal::Busy | Refusal::Full) => {}
                Err(refusal) => return Err(CommandError::Refused(refusal).to_string()),
            }
            (plan.inject)(cluster, turn, node, &mut random);
        } else if clients.waiting().is_none() {
            return cluster
                .run_for(FINAL_SAVE_WAIT)
                .map_err(|it| it.explanation);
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

fn crash_or_disconnect<S: Storage>(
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
