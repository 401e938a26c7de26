//! The breadth-first search. It completes one level before starting the next, so the first
//! counterexample is a shortest one.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

use super::bounds::Bounds;
use super::committed::Committed;
use super::links::Links;
use super::messages::MAX_WORDS;
use super::property::{self, Property};
use super::recovery::{DeadEnd, Recovery};
use super::store::{Batch, Chunk, Number, Store};
use super::symmetry::Global;
use super::tables::{Failure, Tables};
use super::transitions::{Interrupt, Taken, successors};
use super::{ExploreError, Options, Report};

/// The number of states that a thread expands at a time.
const CHUNK_STATES: usize = 128;
/// The interval between two checks of the limits.
const LIMIT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// A violation, and the state in which it was found.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) state: Global,
    /// The transition that violates an invariant. `None` if the state is a dead end.
    pub(super) taken: Option<Taken>,
    pub(super) what: String,
    /// The links of the recovery that failed.
    pub(super) links: Option<Links>,
}

/// Why a search stopped.
#[derive(Clone, Debug)]
pub(super) enum End {
    Exhausted,
    /// A limit of the [`Options`] was reached.
    Limit,
    Violation(Box<Found>),
}

/// Why a level was not completed.
#[derive(Clone, Debug)]
enum Stop {
    /// The rows of the store must be widened to hold newly discovered messages.
    Widen,
    End(Result<End, ExploreError>),
}

pub(super) struct Search {
    tables: RwLock<Tables>,
    pub(super) store: Store,
    pub(super) recovery: Recovery,
    options: Options,
    started: Instant,
    /// The time of the last check of the limits, and the time of the last report.
    checked: Mutex<(Instant, Instant)>,
    transitions: u64,
    depth: usize,
}

/// A level and the progress of the threads that expand it.
struct Level<'a> {
    chunks: &'a [Chunk],
    property: Option<Property<'a>>,
    next: AtomicUsize,
    transitions: AtomicUsize,
    stopped: AtomicBool,
    stop: Mutex<Option<Stop>>,
}

impl Level<'_> {
    fn stop(&self, stop: Stop) {
        let mut first = self.stop.lock().unwrap_or_else(PoisonError::into_inner);
        first.get_or_insert(stop);
        self.stopped.store(true, Ordering::Relaxed);
    }
}

impl Search {
    pub(super) fn new(bounds: Bounds, options: Options) -> Result<Search, ExploreError> {
        if bounds.pauses && bounds.entries.is_some() {
            let message =
                "pause: an exhaustive search does not support pauses with a log: use --walk";
            return Err(ExploreError::Bounds(message.to_owned()));
        }
        let tables = Tables::new(bounds, &options)?;
        let mut networks = Vec::new();
        if let Some(network) = options.network {
            networks = network.links(bounds.nodes);
            if networks.is_empty() {
                let nodes = bounds.nodes;
                return Err(ExploreError::Network { network, nodes });
            }
        }
        if options.dead_ends {
            networks.insert(0, Links::all(bounds.nodes));
        }
        let store = Store::new(local_words(&bounds) + 1);
        let mut batch = store.batch();
        let first = pack(&tables.initial, &bounds, store.width());
        store.insert(&mut batch, &first, Number(0), 1);
        store.flush(&mut batch);
        let now = Instant::now();
        Ok(Search {
            tables: RwLock::new(tables),
            store,
            recovery: Recovery::new(networks),
            options,
            started: now,
            checked: Mutex::new((now, now)),
            transitions: 0,
            depth: 0,
        })
    }

    pub(super) fn run(
        &mut self,
        property: Option<Property<'_>>,
        progress: &(dyn Fn(&Report) + Sync),
    ) -> Result<End, ExploreError> {
        self.store.advance();
        loop {
            let chunks = self.store.level(CHUNK_STATES);
            if chunks.is_empty() {
                self.depth = self.depth.saturating_sub(1);
                return Ok(End::Exhausted);
            }
            let (transitions, stop) = self.expand_level(&chunks, property, progress);
            if let Some(Stop::Widen) = stop {
                // The states found so far stay, and this level is expanded again.
                let tables = self.tables();
                let width = local_words(&tables.bounds) + tables.messages.words();
                drop(tables);
                self.store.widen(width);
                continue;
            }
            self.transitions += transitions as u64;
            if let Some(Stop::End(end)) = stop {
                return end;
            }
            self.depth += 1;
            self.store.advance();
        }
    }

    pub(super) fn tables(&self) -> RwLockReadGuard<'_, Tables> {
        self.tables.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn tables_mut(&self) -> RwLockWriteGuard<'_, Tables> {
        self.tables.write().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(super) fn into_tables(self) -> Tables {
        self.tables
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The results so far. `new_transitions` are those of the current level.
    pub(super) fn report(&self, new_transitions: usize) -> Report {
        let (states, expanded_states) = self.store.len();
        let tables = self.tables();
        Report {
            bounds: tables.bounds,
            exhausted: false,
            states,
            expanded_states,
            transitions: self.transitions + new_transitions as u64,
            depth: self.depth,
            local_states: tables.len(),
            messages: tables.messages.len(),
            recoveries: self.recovery.counts(),
            bytes: self.store.bytes(),
            seconds: self.started.elapsed().as_secs_f64(),
            violation: None,
        }
    }

    fn expand_level(
        &self,
        chunks: &[Chunk],
        property: Option<Property<'_>>,
        progress: &(dyn Fn(&Report) + Sync),
    ) -> (usize, Option<Stop>) {
        let level = Level {
            chunks,
            property,
            next: AtomicUsize::new(0),
            transitions: AtomicUsize::new(0),
            stopped: AtomicBool::new(false),
            stop: Mutex::new(None),
        };
        // The scope propagates a panic in any thread.
        std::thread::scope(|scope| {
            for _ in 1..self.options.threads.clamp(1, chunks.len()) {
                scope.spawn(|| self.work(&level, progress));
            }
            self.work(&level, progress);
        });
        let stop = level
            .stop
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        (level.transitions.into_inner(), stop)
    }

    /// Expands chunks until none is left.
    fn work(&self, level: &Level<'_>, progress: &(dyn Fn(&Report) + Sync)) {
        let mut batch = self.store.batch();
        let mut rows = Vec::new();
        let mut numbers = Vec::new();
        let mut next_row = vec![0; self.store.width()];
        while !level.stopped.load(Ordering::Relaxed) {
            let next = level.next.fetch_add(1, Ordering::Relaxed);
            let Some(chunk) = level.chunks.get(next) else {
                break;
            };
            self.store.read(*chunk, &mut rows, &mut numbers);
            let mut transitions = 0;
            for (row, number) in rows.chunks(self.store.width()).zip(&numbers) {
                match self.expand(row, *number, &mut next_row, &mut batch, level.property) {
                    Ok(found) => transitions += found,
                    Err(stop) => {
                        level.stop(stop);
                        break;
                    }
                }
            }
            level.transitions.fetch_add(transitions, Ordering::Relaxed);
            self.check_limits(level, progress);
        }
        self.store.flush(&mut batch);
    }

    /// Reports progress, and stops the search at its limits.
    fn check_limits(&self, level: &Level<'_>, progress: &(dyn Fn(&Report) + Sync)) {
        let Ok(mut checked) = self.checked.try_lock() else {
            return;
        };
        if checked.0.elapsed() < LIMIT_CHECK_INTERVAL {
            return;
        }
        let report = self.report(level.transitions.load(Ordering::Relaxed));
        checked.0 = Instant::now();
        if checked.1.elapsed() >= PROGRESS_INTERVAL {
            checked.1 = checked.0;
            progress(&report);
        }
        let reached = |limit: Option<u64>, value| limit.is_some_and(|limit| value > limit);
        if reached(self.options.memory, report.bytes)
            || reached(self.options.max_states, report.states)
        {
            level.stop(Stop::End(Ok(End::Limit)));
        }
    }

    /// Adds all successors of a state, and returns the number of transitions.
    fn expand(
        &self,
        row: &[u64],
        number: Number,
        next_row: &mut [u64],
        batch: &mut Batch,
        property: Option<Property<'_>>,
    ) -> Result<usize, Stop> {
        loop {
            let tables = self.tables();
            let bounds = tables.bounds;
            if local_words(&bounds) + tables.messages.words() > self.store.width() {
                return Err(Stop::Widen);
            }
            let state = unpack(row, &bounds);
            let violation = |taken, what, links| {
                Stop::End(Ok(End::Violation(Box::new(Found {
                    state,
                    taken,
                    what,
                    links,
                }))))
            };
            let mut transitions = 0;
            let result = successors(&tables, &state, &mut |_, next| {
                transitions += 1;
                let (next, represents) = tables.permutations.canonical(next);
                pack_into(&next, &bounds, next_row);
                self.store.insert(batch, next_row, number, represents);
            });
            let (local, input) = match result {
                Ok(()) => {
                    if let Some(property) = property {
                        property::check(&tables, &state, property)
                            .map_err(|(taken, what)| violation(Some(taken), what, None))?;
                    }
                    let recovered = self.recovery.check(&state.locals, || tables.rafts(&state));
                    return match recovered {
                        Ok(()) => Ok(transitions),
                        Err(DeadEnd { what, links }) => Err(violation(None, what, Some(links))),
                    };
                }
                Err(Interrupt::Violation { taken, what }) => {
                    return Err(violation(Some(taken), what, None));
                }
                Err(Interrupt::Missing { local, input }) => (local, input),
            };
            drop(tables);
            let mut tables = self.tables_mut();
            match tables.fill(local, input) {
                Ok(()) => {}
                Err(Failure::TooManyMessages) => {
                    return Err(Stop::End(Err(ExploreError::TooManyMessages)));
                }
                Err(Failure::Violation(what, piece)) => {
                    let taken = Taken {
                        node: tables.key(local).me,
                        input,
                        piece,
                        crash: None,
                    };
                    return Err(violation(Some(taken), what, None));
                }
            }
        }
    }
}

/// The number of words that the local states occupy in a row, at two nodes per word. The last
/// committed entry needs as much space as a node.
fn local_words(bounds: &Bounds) -> usize {
    (bounds.nodes + usize::from(bounds.entries.is_some())).div_ceil(2)
}

fn pack_into(state: &Global, bounds: &Bounds, row: &mut [u64]) {
    let (locals, sent) = row.split_at_mut(local_words(bounds));
    locals.fill(0);
    for (word, pair) in locals.iter_mut().zip(state.locals.chunks(2)) {
        *word = u64::from(pair[0]) | u64::from(pair[1]) << 32;
    }
    if bounds.entries.is_some() {
        locals[bounds.nodes / 2] |= u64::from(state.committed.0) << (bounds.nodes % 2 * 32);
    }
    sent.copy_from_slice(&state.sent[..sent.len()]);
}

/// A state as a row of the store.
pub(super) fn pack(state: &Global, bounds: &Bounds, width: usize) -> Vec<u64> {
    let mut row = vec![0; width];
    pack_into(state, bounds, &mut row);
    row
}

pub(super) fn unpack(row: &[u64], bounds: &Bounds) -> Global {
    let (locals, sent) = row.split_at(local_words(bounds));
    let mut state = Global {
        locals: [0; Bounds::MAX_NODES],
        committed: Committed(0),
        sent: [0; MAX_WORDS],
    };
    for (node, local) in state.locals[..bounds.nodes].iter_mut().enumerate() {
        *local = half(locals, node);
    }
    if bounds.entries.is_some() {
        state.committed = Committed(half(locals, bounds.nodes));
    }
    state.sent[..sent.len()].copy_from_slice(sent);
    state
}

fn half(words: &[u64], index: usize) -> u32 {
    (words[index / 2] >> (index % 2 * 32)) as u32
}
