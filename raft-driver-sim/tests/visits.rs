//! One state machine for the tests of the checks. Each further type would compile a whole member
//! again, so its flaw is a value.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};

use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Flaw {
    /// It stores a counter of the process, which no result shows.
    SharedState,
    /// Its result is a counter of the process.
    SharedResult,
    /// It ignores a repeated visit, but its image omits the latest page.
    ForgetsLatest,
    /// Its result is a count that its image omits.
    ForgetsCount,
    /// It drops the first page of an unordered set.
    Unordered,
    /// It divides by a command.
    Divides,
}

/// Counts the visits of each page.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Visits {
    flaw: Option<Flaw>,
    pages: BTreeMap<u64, u64>,
    #[serde(skip)]
    unsaved: u64,
}

impl Visits {
    pub(crate) fn with(flaw: Flaw) -> Visits {
        Visits {
            flaw: Some(flaw),
            ..Visits::default()
        }
    }
}

/// How often any copy of the state has called this.
fn shared_count() -> u64 {
    thread_local!(static CALLS: Cell<u64> = const { Cell::new(0) });
    CALLS.replace(CALLS.get() + 1)
}

impl StateMachine for Visits {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, page: u64, _: &At) -> u64 {
        let visits = self.pages.entry(page).or_default();
        match self.flaw {
            None => {
                *visits += 1;
                *visits
            }
            Some(Flaw::SharedState) => {
                *visits += shared_count();
                0
            }
            Some(Flaw::SharedResult) => shared_count(),
            Some(Flaw::ForgetsLatest) => {
                *visits += u64::from(std::mem::replace(&mut self.unsaved, page) != page);
                *visits
            }
            Some(Flaw::ForgetsCount) => {
                self.unsaved += 1;
                self.unsaved
            }
            Some(Flaw::Unordered) => {
                let pages: HashSet<u64> = self.pages.keys().copied().collect();
                if let Some(first) = pages.iter().next().filter(|_| pages.len() > 3) {
                    self.pages.remove(first);
                }
                0
            }
            Some(Flaw::Divides) => 100 / page,
        }
    }
}
