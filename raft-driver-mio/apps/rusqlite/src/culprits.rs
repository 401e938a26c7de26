//! Remembers the writes for which SQLite has falsely reported corruption.
//!
//! To tell such a report from damage, every member reads its whole database and rebuilds its
//! indexes, while all other writes wait. So a member does not propose such a write again. This is
//! no part of the replicated state, and never decides the result of an entry.

use std::collections::BTreeSet;
use std::sync::{Arc, RwLock};

use twox_hash::XxHash64;

use crate::{Error, Procedure, Statement, command::Work, error::refuse};

/// Members store these words, so they must not change.
pub(crate) const FALSE_REPORT: &str = "SQLite has reported corruption for this SQL, but the \
    database is intact, so this is a fault of SQLite: change the SQL, or the indexes of its tables. \
    If a foreign key refers to its own table, add a plain index on the referring column";
const REPEATED: &str = "it is refused until the next migration or this member's restart, because \
    each attempt checks the whole database";

/// The hash of a statement's text, or of a procedure with its fields.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Culprit {
    Statement(u64),
    Call(u64),
}

impl Culprit {
    /// A migration has none, because a program proposes it only at its start.
    pub(crate) fn of<P: Procedure>(
        work: &Work<P>,
        failed_statement: Option<usize>,
    ) -> Option<Self> {
        match work {
            Work::Sql(all) => failed_statement.map(|index| Culprit::statement(&all[index])),
            Work::Call(procedure) => Culprit::call(procedure),
            Work::Migrate(..) | Work::Announce { .. } => None,
        }
    }

    /// The parameters do not count, because they do not change how SQLite compiles a write.
    fn statement(Statement(sql, _): &Statement) -> Self {
        Culprit::Statement(XxHash64::oneshot(0, sql.as_bytes()))
    }

    /// The fields count, because they may select any other SQL.
    fn call(procedure: &impl Procedure) -> Option<Self> {
        let bytes = rmp_serde::to_vec(procedure).ok()?;
        Some(Culprit::Call(XxHash64::oneshot(0, &bytes)))
    }
}

/// The writer adds a culprit before its caller gets the result.
#[derive(Clone, Default)]
pub(crate) struct Culprits(Arc<RwLock<BTreeSet<Culprit>>>);

impl Culprits {
    pub(crate) fn add(&self, culprit: Culprit) {
        self.0.write().unwrap().insert(culprit);
    }

    /// Call this whenever the schema may have changed.
    pub(crate) fn forget(&self) {
        self.0.write().unwrap().clear();
    }

    pub(crate) fn check<P: Procedure>(&self, work: &Work<P>) -> Result<(), Error> {
        if self.0.read().unwrap().is_empty() {
            return Ok(());
        }
        let is_known = |culprit: Culprit| self.0.read().unwrap().contains(&culprit);
        let is_repeated = match work {
            Work::Sql(all) => all.iter().map(Culprit::statement).any(is_known),
            Work::Call(procedure) => Culprit::call(procedure).is_some_and(is_known),
            Work::Migrate(..) | Work::Announce { .. } => false,
        };
        if is_repeated {
            return refuse(format!("{FALSE_REPORT}. Meanwhile {REPEATED}"));
        }
        Ok(())
    }
}
