//! Visits every run that departs from one calm script in a few places.
//!
//! A run lists the departures that are possible in it. Each leads to a new script, which is run
//! from the start, so that no driver has to be copied. A later departure is always added after the
//! earlier ones, so each combination is visited once.

use core::fmt;
use core::time::Duration;

use super::bytes::FIRST_ELECTION;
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

/// The steps after the first election, with their times in milliseconds.
const CALM: [(u16, Action); 12] = [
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
    (90, Action::Timeout(Who::Followers)),
    (110, Action::Append(Who::Leader)),
    (115, Action::Append(Who::Leader)),
    (125, Action::Read(Who::All)),
];

/// Departures end this long after the last step, when its reads have their replies.
const LAST_READS_MS: u16 = 5;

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
            "no failure in {} runs of {} nodes that depart from the calm schedule in at most {} places; the search is {ending}",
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
    let calm = CALM.map(|(millis, action)| Step(Time::default() + ms(millis), action));
    let script = Script {
        setup: SETUP,
        steps: [FIRST_ELECTION].into_iter().chain(calm).collect(),
    };
    for departures in 0..=bounds.departures {
        if report.exhausted {
            visit::<D>(&script, None, departures, &mut report)?;
        }
    }
    Ok(report)
}

/// Runs each script that adds exactly `remaining` departures after the `latest` one.
fn visit<D: Driver>(
    script: &Script,
    latest: Option<Step>,
    remaining: usize,
    report: &mut Searched,
) -> Result<(), CheckFailure> {
    if report.runs == report.bounds.max_runs {
        report.exhausted = false;
        return Ok(());
    }
    let mut run = Run::<D>::new(script);
    run.departures = (remaining > 0).then(Departures::default);
    run.complete()
        .map_err(|explanation| explain::<D>(script, explanation))?;
    let Some(Departures { mut steps, .. }) = run.departures else {
        report.runs += 1;
        report.totals.add(&run.totals);
        return Ok(());
    };
    let end = Time::default() + ms(CALM[CALM.len() - 1].0 + LAST_READS_MS);
    steps.retain(|step| Some(*step) > latest && step.0 <= end);
    steps.sort_unstable();
    steps.dedup();
    for step in steps {
        let mut departed = script.clone();
        let place = departed.steps.partition_point(|other| other.0 <= step.0);
        departed.steps.insert(place, step);
        visit::<D>(&departed, Some(step), remaining - 1, report)?;
    }
    Ok(())
}

/// The departures that are possible in a run.
#[derive(Default)]
pub(super) struct Departures {
    steps: Vec<Step>,
    /// For each node, the latest time at which it has used its disk, and its calls at that time.
    disk_calls: [(Time, u8); SETUP.nodes],
}

impl Departures {
    pub(super) fn at_packet(&mut self, now: Time, from: usize, to: usize) {
        let from = Who::Node(from);
        let to = Who::Node(to);
        let ms = LATE_MS;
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
        self.steps
            .push(Step(now, Action::SlowJob { node, ms: LATE_MS }));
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
