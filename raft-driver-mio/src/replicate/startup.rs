//! Starts a member, from its data directory or from a backup.

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use raft_replica::{Replica, Storage};

use super::timeouts::Timeouts;
use super::{CALL_TIMEOUT, Replicated, backup, machine};
use crate::error::StartError;
use crate::settings::Settings;
use crate::start::start_with;

/// Starts a node that replicates `state` across the members of a cluster. The [crate
/// documentation](crate) has an example.
///
/// `state` is used only when the cluster is bootstrapped. After a restart, the node continues from
/// its stored state, and a node that joins receives the cluster's state.
///
/// All initial members must be up for the first start, and must pass equal states. Otherwise no
/// cluster starts, and [`diagnosis`](crate::Handle::diagnosis) names the node that is missing or
/// differs.
///
/// A `fork` copies none of the member's threads, so a program that daemonizes must do that before
/// this call. Otherwise every call times out, and `join` never returns.
/// [`is_ready`](crate::Status::is_ready) is false once the status has not been updated for two
/// seconds plus three election timeouts, whatever has stopped the member's thread.
///
/// # Errors
///
/// [`StartError`] describes the problem and how to fix it.
pub fn replicate<S>(settings: Settings, state: S) -> Result<Replicated<S>, StartError>
where
    S: Storage + Send + Sync + 'static,
    S::Command: Send,
    S::Answer: Send + Sync,
{
    start(settings, state, None)
}

/// Bootstraps a new cluster from a [backup](Replicated::backup), whose content replaces `state`.
/// Call this for the first start of each initial member, with the same backup and a new data
/// directory. Use [`replicate`] for later starts.
///
/// The members may differ from those of the old cluster. Give the new cluster another name or key,
/// so that it ignores any old member. The cluster time and the state machine version continue from
/// the backup, and terms [start above the old ones](raft_replica::term_after_loss). Log indexes
/// start over, so a fencing token must compare the term first.
///
/// No cluster starts while an initial member has a different backup, or none, and
/// [`diagnosis`](crate::Handle::diagnosis) names it.
///
/// # Errors
///
/// [`StartError::Backup`] if the backup is unusable, before any file is created. Otherwise as for
/// [`replicate`]. A directory that already contains a member's state is rejected. So is a database
/// that was used before or says that it holds data, because the backup would overwrite it.
pub fn restore<S>(
    settings: Settings,
    state: S,
    backup: impl AsRef<Path>,
) -> Result<Replicated<S>, StartError>
where
    S: Storage + Send + Sync + 'static,
    S::Command: Send,
    S::Answer: Send + Sync,
{
    let path = backup.as_ref();
    let file = backup::open(path, |image| Replica::<S>::check_image(image));
    let file = file.map_err(|error| StartError::Backup(path.to_owned(), error))?;
    start(settings.for_restore(), state, Some((file, path.to_owned())))
}

fn start<S>(
    mut settings: Settings,
    state: S,
    backup: Option<(BufReader<File>, PathBuf)>,
) -> Result<Replicated<S>, StartError>
where
    S: Storage + Send + Sync + 'static,
    S::Command: Send,
    S::Answer: Send + Sync,
{
    settings.has_log = true;
    let (node, shared) = start_with(settings, |settings, dir, requests| {
        machine::open(settings, dir, state, backup, requests)
    })?;
    Ok(Replicated {
        node,
        shared,
        timeouts: Timeouts::new(CALL_TIMEOUT),
    })
}
