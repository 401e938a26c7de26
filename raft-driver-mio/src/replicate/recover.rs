//! Disaster recovery for a cluster that has permanently lost its majority.

use std::path::Path;
use std::time::UNIX_EPOCH;

use getrandom::SysRng;
use raft_files::StateDir;
use raft_replica::member::{self, Survivor};
use rand_core::UnwrapErr;

use crate::error::StartError;

/// Makes a stopped member the only voter, after its cluster has permanently lost its majority. Returns whether `confirm` agreed. If it did
/// not, nothing has changed.
///
/// Restart the member afterwards. Other nodes can then join it under new ids. The removed members must never run again with their old data,
/// because together they could still elect a leader. The term [jumps ahead](raft_replica::term_after_loss), so that no fencing token is
/// issued twice.
///
/// # Errors
///
/// The node is running, its files are unusable, or it has never received the log.
pub fn recover(
    state_dir: &Path,
    confirm: impl FnOnce(&Survivor) -> bool,
) -> Result<bool, StartError> {
    let dir = StateDir::open(state_dir).map_err(StartError::Store)?;
    let unix = UNIX_EPOCH.elapsed().unwrap_or_default();
    Ok(member::recover(
        dir,
        Box::new(UnwrapErr(SysRng)),
        unix,
        confirm,
    )?)
}
