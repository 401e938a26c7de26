//! Keeps terms and fencing tokens increasing after all members were restored from copies of one
//! moment, such as VM snapshots.
//!
//! No member of such a cluster knows that it went back, so it would use the terms and the log
//! indexes of the lost time again. The operator knows, and raises the term of each stopped member.
//! To Raft, that is the same as a message from a later term, so it is safe on any member at any
//! time. Every election needs one vote from any given majority, so once a majority is raised, no
//! leader has an earlier term. The store's fencing tokens follow the term.
//!
//! Only the state file changes, and it is replaced atomically. The counter in the file `disk` stays
//! as it is: a higher one could hide a copy that is older than the others.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{HardState, Membership, Term};

use super::mode::check_status;
use super::verify::settings_of;
use crate::files::{Dir, Identity, StateFile};
use crate::member::conflict::Conflict;
use crate::member::error::OpenError;

/// [Raises the term](crate::term_after_loss) of a stopped member by `unix`, the time since 1970,
/// and returns the new term. Unlike [`recover`](crate::member::recover), it keeps the membership,
/// the cluster id and the log.
///
/// Call it on every member after all were restored from copies of one moment, and before any of
/// them starts. It may be repeated.
///
/// # Errors
///
/// The state file cannot be used, the member has never had a term, or the cluster has refused the
/// directory.
pub fn raise_term(dir: Arc<dyn Dir>, unix: Duration) -> Result<Term, OpenError> {
    let settings = settings_of(&dir)?;
    let read = |voters| {
        let identity = Identity::new(&settings.cluster, settings.config.id(), voters);
        StateFile::with_any_voters(Arc::clone(&dir), identity)
    };
    let found = read(Membership::new(&[])?)?;
    check_status(&settings, &*dir, &found)?;
    // A start tells an interrupted bootstrap from a lost log by the absence of a term.
    if found.state() == HardState::first_boot() {
        return Err(Conflict::NoTermToRaise.into());
    }
    // A member without a log has its voters in this file.
    let voters = found.voters.ok_or(Conflict::UnknownVoters)?;
    let mut file = read(Membership::new(&voters)?)?;
    let raised = file.above_all_terms(unix);
    file.persist(&raised)?;
    Ok(raised.current_term)
}
