//! Visits every run that departs from one calm script in a few places.
//!
//! A run lists the departures that are possible in it. Each leads to a new script, which is run
//! from the start, so that no driver has to be copied. A later departure is always added after the
//! earlier ones, so each combination is visited once.

use core::fmt;
use core::time::Duration;

use raft_core::Term;

use super::checks::check;
use super::failure::explain;
use super::run::Run;
use super::script::{Action, Leases, Loss, Moment, Script, Setup, Step, Who, ms};
use super::{Driver, Totals};
use crate::replicated::CheckFailure;
use crate::time::Time;

/// The third node joins, so that a snapshot travels.
const SETUP: Setup = Setup {
    seed: 0,
    nodes: 3,
    voters: 2,
    packet_bytes: 256,
    snapshot_bytes: 400,
    timeout_ms: 2_000,
    leases: Leases::Off,
    drill: None,
};

/// The steps, with their times in milliseconds.
const CALM: [(u16, Action); 15] = [
    (10, Action::Timeout(Who::Node(0))),
    (25, Action::Append(Who::Leader)),
    (
        30,
        Action::AddVoter {
            on: Who::Leader,
            node: Who::Node(2),
        },
    ),
    // A node joins in three rounds of heartbeats.
    (35, Action::Timeout(Who::Leader)),
    (40, Action::Timeout(Who::Leader)),
    (55, Action::Timeout(Who::Leader)),
    (70, Action::Append(Who::Leader)),
    (80, Action::Read(Who::All)),
    (
        90,
        Action::Freeze {
            node: Who::Leader,
            ms: 12,
        },
    ),
    (90, Action::Timeout(Who::Node(1))),
    (92, Action::Timeout(Who::Node(2))),
    (110, Action::Append(Who::Leader)),
    (115, Action::Append(Who::Leader)),
    (125, Action::Read(Who::All)),
    // No departure comes after the last step.
    (130, Action::Timeout(Who::Leader)),
];

/// The writes and reads of these steps that must succeed.
const CALM_WRITES: u64 = 4;
const CALM_READS: u64 = 6;

/// The most by which all their times are multiplied for a slow driver.
const MAX_STRETCH: u16 = 64;

/// How late a packet or a job is. That is longer than the election and the write that follows it.
const LATE_MS: u16 = 40;

/// A node restarts soon enough to take part in the same election or write.
const DOWN_MS: u16 = 2;

/// Places a crash between an event and the node's next one.
const AFTERWARDS: Duration = Duration::from_micros(1);

/// The limits of [`search_driver`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The most places in which a run departs from the calm schedule. Each further one multiplies
    /// the number of runs by several hundred.
    pub departures: usize,
    /// The search stops after this many runs, even if it is not exhausted.
    pub max_runs: u64,
}

impl Bounds {
    /// All runs with at most this many departures.
    pub const fn departures(departures: usize) -> Self {
        Bounds {
            departures,
            max_runs: u64::MAX,
        }
    }
}

/// The report of a search that has found no failure. Print it to see what it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Searched {
    /// The bounds of the search.
    pub bounds: Bounds,
    /// The number of different scripts that were run.
    pub runs: u64,
    /// Whether these were all that have at most [`Bounds::departures`].
    pub exhausted: bool,
    /// What happened in these runs.
    pub totals: Totals,
}

impl fmt::Display for Searched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ending = if self.exhausted {
            "exhausted"
        } else {
            "NOT exhausted, because it has reached `max_runs`"
        };
        write!(
            f,
            "no failure in {} runs of {} nodes (most departures from the calm schedule: {}); the search is {ending}",
            self.runs, SETUP.nodes, self.bounds.departures
        )
    }
}

/// Runs your driver in every way that departs from a calm schedule in at most a few places.
///
/// In that schedule, two nodes elect a leader, write, add a third voter by a snapshot, write, read
/// on each node, replace a suspended leader, write and read again. These are the departures:
///
/// - Any packet is lost, repeated or 40 ms late, which is longer than that election.
/// - A node's timer fires early, whenever that node waits.
/// - Any job or download is 40 ms late. A sync on the loop's own thread is not delayed.
/// - The power of a node fails after any packet, reply or write, or during any write or sync.
/// - Any write or sync returns an error.
///
/// If your driver delays its syncs, all these times are stretched until it keeps up.
///
/// The runs with fewer departures come first. Each is replayed from the start, so your types need
/// neither `Clone` nor `Hash`.
///
/// # Errors
///
/// The first [`CheckFailure`], as for [`check_driver`](super::check_driver).
pub fn search_driver<D: Driver>(bounds: Bounds) -> Result<Searched, CheckFailure> {
    let mut report = Searched {
        bounds,
        runs: 0,
        exhausted: true,
        totals: Totals::default(),
    };
    let (script, stretch) = calm_script::<D>()?;
    for departures in 0..=bounds.departures {
        let earlier_runs = report.runs;
        visit::<D>(&script, stretch, None, departures, &mut report)?;
        if report.runs == earlier_runs {
            break;
        }
    }
    Ok(report)
}

/// Stretches the calm schedule until the driver keeps up with it. A driver that delays its syncs
/// would otherwise miss most of it, and a search of the rest would say little.
fn calm_script<D: Driver>() -> Result<(Script, u16), CheckFailure> {
    let mut stretch = 1;
    loop {
        let script = stretched(stretch);
        if list_departures::<D>(&script, stretch)?.has_kept_up {
            return Ok((script, stretch));
        }
        if stretch == MAX_STRETCH {
            let explanation = format!(
                "the driver cannot be searched, because without any fault it does not complete a write and an election within a second:\n{script}"
            );
            return Err(CheckFailure::without_recording(0, explanation));
        }
        stretch *= 2;
    }
}

fn stretched(stretch: u16) -> Script {
    let step = |(millis, mut action): (u16, Action)| {
        if let Action::Freeze { ms, .. } = &mut action {
            *ms *= stretch;
        }
        Step(Time::default() + ms(millis * stretch), action)
    };
    Script {
        setup: SETUP,
        steps: CALM.map(step).into(),
    }
}

fn list_departures<D: Driver>(script: &Script, stretch: u16) -> Result<Departures, CheckFailure> {
    let mut run = Run::<D>::new(script);
    run.departures = Some(Departures {
        late_ms: LATE_MS * stretch,
        ..Departures::default()
    });
    run.complete()
        .map_err(|explanation| explain::<D>(script, explanation))?;
    Ok(run.departures.unwrap_or_default())
}

/// Runs each script that adds exactly `remaining` departures after the `latest` one.
fn visit<D: Driver>(
    script: &Script,
    stretch: u16,
    latest: Option<Step>,
    remaining: usize,
    report: &mut Searched,
) -> Result<(), CheckFailure> {
    if report.runs == report.bounds.max_runs {
        report.exhausted = false;
        return Ok(());
    }
    if remaining == 0 {
        report.totals.add(&check::<D>(script)?);
        report.runs += 1;
        return Ok(());
    }
    let mut steps = list_departures::<D>(script, stretch)?.steps;
    let end = Time::default() + ms(CALM[CALM.len() - 1].0 * stretch);
    steps.retain(|step| Some(*step) > latest && step.0 <= end);
    steps.sort_unstable();
    steps.dedup();
    for step in steps {
        let mut departed = script.clone();
        let place = departed.steps.partition_point(|other| other.0 <= step.0);
        departed.steps.insert(place, step);
        visit::<D>(&departed, stretch, Some(step), remaining - 1, report)?;
    }
    Ok(())
}

/// The departures that are possible in a run.
#[derive(Default)]
pub(super) struct Departures {
    steps: Vec<Step>,
    late_ms: u16,
    /// Whether everything in the calm schedule has happened by its end.
    has_kept_up: bool,
    /// For each node, the latest time at which it has used its disk, and its calls at that time.
    disk_calls: [(Time, u8); SETUP.nodes],
}

impl Departures {
    pub(super) fn at_end(&mut self, totals: &Totals, term: Option<Term>) {
        self.has_kept_up =
            totals.writes == CALM_WRITES && totals.reads == CALM_READS && term > Some(Term(1));
    }

    pub(super) fn at_packet(&mut self, now: Time, from: usize, to: usize) {
        let from = Who::Node(from);
        let to = Who::Node(to);
        let ms = self.late_ms;
        self.steps.extend([
            Step(now, Action::Lose { from, to }),
            Step(now, Action::Repeat { from, to, ms }),
            Step(now, Action::Delay { from, to, ms }),
        ]);
    }

    pub(super) fn at_wait(&mut self, now: Time, node: usize) {
        self.steps.push(Step(now, Action::Timeout(Who::Node(node))));
    }

    pub(super) fn at_job(&mut self, now: Time, node: usize) {
        let node = Who::Node(node);
        self.steps.push(Step(
            now,
            Action::SlowJob {
                node,
                ms: self.late_ms,
            },
        ));
    }

    /// A node has just written, synced, sent or replied.
    pub(super) fn at_effect(&mut self, now: Time, node: usize, has_unsynced: bool) {
        let time = now + AFTERWARDS;
        self.crash(time, node, Moment::Now, Loss::AllUnsynced);
        if has_unsynced {
            self.crash(time, node, Moment::Now, Loss::SomeUnsynced);
            self.crash(time, node, Moment::Now, Loss::Nothing);
        }
    }

    pub(super) fn at_disk_calls(&mut self, now: Time, node: usize, calls: u64) {
        let (time, earlier) = self.disk_calls[node];
        let first = if time == now { earlier } else { 0 };
        let end = first.saturating_add(u8::try_from(calls).unwrap_or(u8::MAX));
        self.disk_calls[node] = (now, end);
        for after_calls in first..end {
            let when = Moment::InDiskCall(after_calls);
            self.crash(now, node, when, Loss::AllUnsynced);
            self.crash(now, node, when, Loss::SomeUnsynced);
            let node = Who::Node(node);
            self.steps
                .push(Step(now, Action::FailDisk { node, after_calls }));
        }
    }

    fn crash(&mut self, time: Time, node: usize, when: Moment, loses: Loss) {
        let node = Who::Node(node);
        let crash = Action::Crash {
            node,
            when,
            loses,
            down_ms: DOWN_MS,
        };
        self.steps.push(Step(time, crash));
    }
}
