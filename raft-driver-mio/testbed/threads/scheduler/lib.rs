//! A scheduler for shuttle that also simulates the clock and `poll`, which shuttle's own do not.
//!
//! The thread with the highest priority runs, and now and then gets a new, random one. So a thread
//! can stall at any point while the others complete whole requests, which a uniformly random choice
//! at each step almost never does. If all threads wait, the clock jumps to the next timeout.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shuttle::scheduler::{DataSource, RandomDataSource, Schedule, Scheduler, Task, TaskId};
use shuttle::{Config, FailurePersistence, MaxSteps, Runner};

/// How long each step of a thread takes.
const STEP: Duration = Duration::from_micros(1);
/// A run that has been idle for this long is stuck. The timers of a node would keep it going
/// forever.
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);
const MAX_STEPS: usize = 5_000_000;
const STACK_SIZE: usize = 4 << 20;
/// After how many steps a thread gets a new priority, on average. Each run uses one of these.
const TIME_SLICES: [u64; 4] = [2, 5, 12, 40];

struct Run {
    random: RandomDataSource,
    time_slice: u64,
    now: Duration,
    idle_time: Duration,
    priorities: BTreeMap<TaskId, u64>,
    /// The threads in [`sleep`], with the file and the time that wake them.
    sleepers: BTreeMap<TaskId, (OwnedFd, Duration)>,
}

thread_local! {
    // shuttle runs all threads of a test on the thread of that test.
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

fn with_run<T>(work: impl FnOnce(&mut Run) -> T) -> T {
    RUN.with_borrow_mut(|run| work(run.as_mut().expect("a call within `check`")))
}

pub fn now() -> Duration {
    with_run(|run| run.now)
}

/// For how long all threads have waited for a timeout so far.
pub fn idle_time() -> Duration {
    with_run(|run| run.idle_time)
}

pub fn random() -> u64 {
    with_run(|run| run.random.next_u64())
}

/// Suspends this thread until `file` is readable, or `timeout` has passed.
pub fn sleep(file: OwnedFd, timeout: Option<Duration>) {
    let me = shuttle::current::me();
    let until = timeout.map(|timeout| now() + timeout);
    with_run(|run| {
        run.sleepers
            .insert(me, (file, until.unwrap_or(Duration::MAX)))
    });
    shuttle::thread::yield_now();
    with_run(|run| run.sleepers.remove(&me));
    assert!(idle_time() < MAX_IDLE_TIME, "a thread waits forever");
}

/// Runs `test` once for each seed below `seeds`. The variable `SEEDS`, such as `7..8`, selects
/// others.
pub fn check(seeds: u64, test: fn()) {
    let parse = |text: String| {
        let (first, end) = text.split_once("..")?;
        Some(first.parse().ok()?..end.parse().ok()?)
    };
    let chosen = std::env::var("SEEDS").map_or(Some(0..seeds), parse);
    for seed in chosen.expect("SEEDS is not a range: use FIRST..END, such as 0..1000") {
        let mut random = RandomDataSource::initialize(seed);
        RUN.set(Some(Run {
            time_slice: TIME_SLICES[random.next_u64() as usize % TIME_SLICES.len()],
            random,
            now: Duration::ZERO,
            idle_time: Duration::ZERO,
            priorities: BTreeMap::new(),
            sleepers: BTreeMap::new(),
        }));
        let mut config = Config::new();
        config.stack_size = STACK_SIZE;
        config.max_steps = MaxSteps::FailAfter(MAX_STEPS);
        config.failure_persistence = FailurePersistence::None;
        config.silence_warnings = true;
        let runner = Runner::new(Priorities(Some(Schedule::new(seed))), config);
        let result = catch_unwind(AssertUnwindSafe(|| runner.run(test)));
        assert!(result.is_ok(), "repeat with SEEDS={seed}..{}", seed + 1);
    }
}

impl Run {
    fn is_awake(&self, task: TaskId) -> bool {
        self.sleepers.get(&task).is_none_or(|(file, until)| {
            let mut files = [PollFd::new(file, PollFlags::IN)];
            *until <= self.now || poll(&mut files, Some(&Timespec::default())) == Ok(1)
        })
    }

    fn choose(&mut self, tasks: &[&Task], current: Option<TaskId>) -> Option<TaskId> {
        self.now += STEP;
        if let Some(current) = current
            && self.random.next_u64().is_multiple_of(self.time_slice)
        {
            self.priorities.remove(&current);
        }
        // The others are parked. A spurious wakeup would hide a lost one.
        let runnable = tasks.iter().filter(|task| task.runnable());
        let mut runnable: Vec<_> = runnable.map(|task| task.id()).collect();
        runnable.sort_by_cached_key(|task| {
            let priority = self.priorities.entry(*task);
            *priority.or_insert_with(|| self.random.next_u64())
        });
        if let Some(task) = runnable.into_iter().rfind(|task| self.is_awake(*task)) {
            return Some(task);
        }
        let (task, (_, until)) = self.sleepers.iter().min_by_key(|(_, (_, until))| *until)?;
        self.idle_time += *until - self.now;
        self.now = *until;
        Some(*task)
    }
}

/// Schedules one execution.
struct Priorities(Option<Schedule>);

impl Scheduler for Priorities {
    fn new_execution(&mut self) -> Option<Schedule> {
        self.0.take()
    }

    fn next_task(&mut self, tasks: &[&Task], current: Option<TaskId>, _: bool) -> Option<TaskId> {
        with_run(|run| run.choose(tasks, current))
    }

    fn next_u64(&mut self) -> u64 {
        random()
    }
}
