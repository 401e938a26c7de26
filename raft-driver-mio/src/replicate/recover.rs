//! How a cluster goes on that has lost its majority for good.

use std::path::Path;
use std::time::UNIX_EPOCH;

use getrandom::SysRng;
use raft_files::StateDir;
use raft_replica::member::{self, Survivor};
use rand_core::UnwrapErr;

use crate::error::StartError;

/// Makes a stopped member the only voter of its cluster, for the case that a majority is lost for good. Returns whether
/// `confirm` agreed; if not, nothing has changed.
///
/// Start the member again afterwards. Other nodes can then join it, under new ids. The removed members must never run
/// again with their state: together they could still elect a leader. The term [leaps ahead](raft_replica::term_after_loss), so that
/// no fencing token is given out twice.
///
/// # Errors
///
/// The node runs, its files cannot be used, or it has never received the log.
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
