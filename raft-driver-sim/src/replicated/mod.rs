//! Tests the state machine of a user under faults: see [`check`].

mod members;

use core::fmt;
use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::{LogIndex, NodeId};
use raft_replica::{Outcome, Session, StateMachine, Storage, Ticket};

use crate::random::{Chance, Random, Stream};
use crate::settings::{Conditions, DiskOptions, LogOptions, Settings, Syncing};
use crate::time::Time;
use crate::timeline::{Recorder, Recording, header_of};
use crate::world::{Observer, World};

pub(crate) use members::Members;

/// The length of a run, and the quiet time at its end.
const RUN: Duration = Duration::from_secs(20);
const QUIET: Duration = Duration::from_secs(10);

/// The time between two turns of the clients.
const TURN: Duration = Duration::from_millis(10);

/// After this time without an answer a client proposes its commands again.
const PATIENCE: Duration = Duration::from_millis(700);

/// Runs a state machine on simulated clusters, one for each seed, while nodes crash, disks lose writes and the network loses,
/// repeats and reorders messages. It checks that
///
/// - the state is the same on all nodes after each entry, byte for byte;
/// - each command reads back equal, and so does an image of the state with its answers;
/// - each command runs once and gets one answer, however often it is repeated;
/// - the history is linearizable: a command that began after another was answered runs after it.
///
/// `command` makes a random command. A state machine that breaks these rules usually reads a clock, a random generator or the order
/// of a `HashMap`:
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
    check_on_disk(|(): &mut ()| initial.clone(), command, seeds)
}

/// [`check`] for a state machine that keeps itself on disk.
///
/// `D` is the disk of a node, such as a temporary directory. Each run begins with empty ones. `open` starts the state machine from its disk,
/// also after a crash. Nodes save at any entry and crash at any other, so a crash may come between any two steps. The state must then be the
/// one that was [saved](Storage::save) last.
///
/// # Errors
///
/// The first [`CheckFailure`].
pub fn check_on_disk<D: Default, S: Storage>(
    open: impl Fn(&mut D) -> S,
    command: impl Fn(&mut Random) -> S::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    for seed in seeds {
        let Err((explanation, end)) = run(&open, &command, seed, ()).0 else {
            continue;
        };
        let (again, recorder) = run(&open, &command, seed, Recorder::default());
        // A state machine that draws random numbers may fail in another way, or not at all.
        let (explanation, end) = again.err().unwrap_or((explanation, end));
        let mut recording = recorder.finish(header_of(&settings(seed), seed), end);
        recording.header.failure = Some(explanation.clone());
        return Err(CheckFailure {
            seed,
            explanation,
            recording: Box::new(recording),
        });
    }
    Ok(())
}

/// A run in which a state machine broke a rule.
#[derive(Clone)]
pub struct CheckFailure {
    /// The seed of the run.
    pub seed: u64,
    /// The broken rule.
    pub explanation: String,
    /// Everything that happened, for a [timeline](crate::timeline).
    pub recording: Box<Recording>,
}

impl fmt::Display for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (seed {})", self.explanation, self.seed)
    }
}

/// For `unwrap`: the text, because the recording has megabytes.
impl fmt::Debug for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for CheckFailure {}

fn settings(seed: u64) -> Settings {
    let conditions = Conditions::default()
        .with_loss(Chance::percent(3))
        .with_duplication(Chance::percent(3));
    Settings {
        nodes: [3, 3, 5][seed as usize % 3],
        disk: DiskOptions {
            sync_min: Duration::from_micros(100),
            sync_max: Duration::from_millis(5),
            syncing: Syncing::Pipelines,
        },
        log: Some(LogOptions {
            snapshot_every: Some(30),
            keep: 5,
            ..LogOptions::default()
        }),
        ..Settings::default()
    }
    .with_conditions(conditions)
}

fn run<D: Default, S: Storage, O: Observer>(
    open: &impl Fn(&mut D) -> S,
    command: &impl Fn(&mut Random) -> S::Command,
    seed: u64,
    observer: O,
) -> (Result<(), (String, Time)>, O) {
    let settings = settings(seed);
    let members = Members::new(open, settings.nodes, 1);
    let world = World::observed(&settings, seed, (members, observer)).expect("valid settings");
    let mut random = Random::new(seed, Stream::Script);
    let clients = world.node_ids().map(|node| Client {
        session: Session::new(Some(node), random.below(u64::MAX)),
        calls: BTreeMap::new(),
        heard: Time::default(),
    });
    let mut run = Run {
        clients: clients.collect(),
        history: Vec::new(),
        random,
        settings,
        world,
    };
    let result = run
        .run(command)
        .map_err(|explanation| (explanation, run.world.now()));
    (result, run.world.into_observer().1)
}

/// A client of one node.
struct Client<S: StateMachine> {
    session: Session<S>,
    /// When each command began.
    calls: BTreeMap<Ticket, Time>,
    heard: Time,
}

/// A command with an answer.
struct Answered {
    called: Time,
    answered: Time,
    /// The entry in which it ran.
    ran: LogIndex,
}

struct Run<'a, D, S: Storage, O> {
    world: World<(Members<'a, D, S>, O)>,
    clients: Vec<Client<S>>,
    history: Vec<Answered>,
    random: Random,
    settings: Settings,
}

impl<D: Default, S: Storage, O: Observer> Run<'_, D, S, O> {
    fn run(&mut self, command: &impl Fn(&mut Random) -> S::Command) -> Result<(), String> {
        let end = Time::default() + RUN;
        while self.world.now() < end + QUIET {
            let quiet = self.world.now() >= end;
            if quiet {
                self.world.end_faults(&self.settings.clone());
            } else {
                self.disturb();
            }
            self.world
                .run_for(TURN)
                .map_err(|violation| violation.to_string())?;
            if let Some(failure) = self.world.observer().0.failure.clone() {
                return Err(failure);
            }
            self.hear()?;
            for node in 0..self.clients.len() {
                if !quiet && self.random.below(10) == 0 {
                    let command = command(&mut self.random);
                    let client = &mut self.clients[node];
                    let ticket = client.session.submit(command);
                    if let Some(Err(refused)) = client.session.answer(ticket) {
                        return Err(refused.to_string());
                    }
                    client.calls.insert(ticket, self.world.now());
                }
                self.propose(node);
            }
        }
        let unanswered: usize = self.clients.iter().map(|client| client.calls.len()).sum();
        if unanswered > 0 {
            return Err(format!("{unanswered} commands got no answer"));
        }
        self.check_order()
    }

    /// The log is an order that explains the answers, if no command ran before another that was answered earlier.
    fn check_order(&mut self) -> Result<(), String> {
        self.history.sort_unstable_by_key(|command| command.ran);
        let mut latest_call = Time::default();
        for command in &self.history {
            latest_call = latest_call.max(command.called);
            if command.answered < latest_call {
                let index = command.ran;
                return Err(format!(
                    "a command of entry {index} was answered before an earlier one began"
                ));
            }
        }
        Ok(())
    }

    /// Crashes and restarts nodes.
    fn disturb(&mut self) {
        let node = NodeId(self.random.below(self.settings.nodes as u64));
        match self.random.below(200) {
            0 => self
                .world
                .crash_after_actions(node, self.random.below(8) as u32),
            1 => self.world.kill(node),
            2..12 => self.world.restart(node),
            _ => {}
        }
    }

    /// Gives each client the answers that its node has.
    fn hear(&mut self) -> Result<(), String> {
        let now = self.world.now();
        let members = &mut self.world.observer_mut().0;
        for applied in core::mem::take(&mut members.applied) {
            let client = &mut self.clients[applied.node.0 as usize];
            for outcome in &applied.outcomes {
                for ticket in client.session.receive(core::slice::from_ref(outcome)) {
                    let answer = client.session.answer(ticket);
                    if let Some(Err(error)) = answer {
                        return Err(error.to_string());
                    }
                    let (
                        Some(called),
                        Outcome::Answered {
                            session, number, ..
                        },
                    ) = (client.calls.remove(&ticket), outcome)
                    else {
                        return Err(format!("{ticket:?} is answered twice"));
                    };
                    client.heard = now;
                    self.history.push(Answered {
                        ran: members.ran(*session, *number),
                        called,
                        answered: now,
                    });
                }
            }
        }
        Ok(())
    }

    /// Proposes the commands of a client at the leader, as a node forwards them.
    fn propose(&mut self, node: usize) {
        let now = self.world.now();
        let Some(leader) = self.world.leader() else {
            return;
        };
        let client = &mut self.clients[node];
        if now.since(client.heard) > PATIENCE {
            client.heard = now;
            client.session.repeat();
        }
        if let Some(request) = client.session.request() {
            let clock = Duration::from_nanos(self.world.local_time(leader.0).as_nanos());
            let seed = self.random.below(u64::MAX);
            let members = &mut self.world.observer_mut().0;
            let entry = members.entry(leader, clock, seed, &request);
            // A refused entry is repeated later.
            let _ = self.world.propose(leader.0, &[entry]);
        }
    }
}
