//! A state that all members keep: [`replicate`] it, then [`propose`](Replicated::propose) commands and
//! [`read`](Replicated::read) it on any member.

mod backup;
mod calls;
mod machine;

mod promise;
mod proposal;
mod readers;
mod recover;

use std::fmt;
use std::io::Read;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft_core::LogIndex;
use raft_replica::{CommandError, Prepared, Refusal, Replica, StateMachine, Storage, Ticket};

use crate::command::Turn;
use crate::error::StartError;
use crate::handle::Handle;
use crate::settings::Settings;
use crate::start::start_with;

use machine::SharedState;
use promise::wait;

pub use backup::BackupError;
pub(crate) use machine::Tenant;
pub use proposal::Proposal;
pub use recover::recover;

/// The largest command, in bytes.
pub const MAX_COMMAND: usize = raft_replica::MAX_COMMAND;

/// How long [`propose`](Replicated::propose) and [`read`](Replicated::read) wait for a leader. An election takes about a second.
const PATIENCE: Duration = Duration::from_secs(30);

/// A state that all members keep. Clones belong to the same member, and any thread may call any method.
///
/// It derefs to the [`Handle`] of its node. The node stops when the last clone and the last handle are dropped.
/// To start it again in the same process, call [`shutdown`](Handle::shutdown) and [`join`](Handle::join) first: a drop does not wait.
pub struct Replicated<S: StateMachine> {
    node: Handle,
    shared: Arc<SharedState<S>>,
}

/// Starts a node that keeps `state` equal on all members.
///
/// The first start stores `state` as the founding state. Later starts continue with the stored state, and a node that joins gets that of
/// the cluster, whatever they pass. All founders must pass equal states: a founder whose state differs from that of the first one in the log
/// stops with [`FoundersDiffer`](raft_replica::ApplyError::FoundersDiffer), which [`join`](Handle::join) returns.
///
/// ```no_run
/// use std::collections::BTreeMap;
/// use raft_driver_mio::raft_core::NodeId;
/// use raft_driver_mio::raft_replica::{At, StateMachine};
/// use raft_driver_mio::{Settings, replicate};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Visits(BTreeMap<String, u64>);
///
/// impl StateMachine for Visits {
///     type Command = String;
///     type Answer = u64;
///
///     fn apply(&mut self, page: String, _at: &At) -> u64 {
///         let visits = self.0.entry(page).or_default();
///         *visits += 1;
///         *visits
///     }
/// }
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let listen: std::net::SocketAddr = "127.0.0.1:7401".parse()?;
/// let mut settings = Settings::new("visits", NodeId(1), listen, "/var/lib/visits");
/// settings.peers = vec![(NodeId(2), "127.0.0.1:7402".parse()?), (NodeId(3), "127.0.0.1:7403".parse()?)];
/// settings.first_start = std::env::args().any(|argument| argument == "--init");
/// let visits = replicate(settings, Visits::default())?;
///
/// let count = visits.propose("home".to_owned())?; // on any member, and it runs once
/// let pages = visits.read(|visits| visits.0.len())?; // includes everything that was answered before
/// println!("{count} visits, {pages} pages");
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// [`StartError`] names the problem and the remedy.
pub fn replicate<S>(settings: Settings, state: S) -> Result<Replicated<S>, StartError>
where
    S: Storage + Send + Sync + 'static,
    S::Command: Send,
    S::Answer: Send + Sync,
{
    start(settings, state, None)
}

/// Founds a new cluster from a [backup](Replicated::backup), whose state replaces `state`. Call it for the first start of each founder,
/// with the same backup and a new state directory. Later starts use [`replicate`].
///
/// The members may be others than before. Give the cluster a new name or key, so that no old member is heard. Its time and version go
/// on, and its terms [begin above the old ones](raft_replica::term_after_loss). Indexes begin anew, so a fencing token must begin with the term.
///
/// The first founder in the log decides the state. A founder with another backup, or with none, stops: [`join`](Handle::join) tells why.
///
/// # Errors
///
/// [`StartError::Backup`] before any file is made, or an error of [`replicate`]. A directory that holds a member is refused.
pub fn restore<S>(
    mut settings: Settings,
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
    settings.first_start = !settings.join && !settings.auto;
    start(settings, state, Some(Box::new(file)))
}

fn start<S>(
    mut settings: Settings,
    state: S,
    backup: Option<Box<dyn Read + Send>>,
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
    Ok(Replicated { node, shared })
}

impl<S: Storage> Replicated<S> {
    /// Runs a command on the state of all members, once, and returns its answer. It is then on the disks of a majority.
    ///
    /// Any member takes commands. While no node leads, or too many commands wait, the caller waits for up to 30 seconds.
    ///
    /// # Errors
    ///
    /// [`CommandError::Refused`] if the command has not run and never will. [`CommandError::Unknown`] if it may have run:
    /// [`resume`](Replicated::resume) asks for its answer. Do not repeat it, or it may run twice.
    pub fn propose(&self, command: S::Command) -> Result<S::Answer, CommandError> {
        self.proposal(command).wait(PATIENCE)
    }

    /// The same as a future, for any runtime. The command is proposed when the future is polled first. The future has no time limit: see
    /// [`Proposal`].
    ///
    /// Commands run in the order in which a thread or task proposes them on one member, also across a change of the leader. Later ones may
    /// overtake only a command that has timed out, waits for a newer [version](StateMachine::needs), or [allows it](Proposal::in_any_order).
    pub fn proposal(&self, command: S::Command) -> Proposal<S> {
        Proposal::new(Arc::clone(&self.shared.calls), &command)
    }

    /// Proposes a command unless too many wait already. The answer is a future, which need not be polled for the command to run.
    ///
    /// # Errors
    ///
    /// The command, if 16 MiB of commands wait on this member.
    pub fn try_propose(&self, command: S::Command) -> Result<Proposal<S>, S::Command> {
        let calls = &self.shared.calls;
        match Prepared::new(&command).and_then(|prepared| calls.submit(prepared, false)) {
            Err(Refusal::Busy) => Err(command),
            call => Ok(Proposal::submitted(Arc::clone(calls), call)),
        }
    }

    /// Runs a loop on the thread of the state machine. Returns the loop if another one runs there.
    #[cfg_attr(
        not(feature = "kv"),
        allow(dead_code, reason = "only the store calls it")
    )]
    pub(crate) fn share_thread(&self, waker: std::task::Waker, tenant: Tenant) -> Option<Tenant> {
        self.shared.share_thread(waker, tenant)
    }

    /// The answer to a command that [may have run](CommandError::Unknown). It never runs again.
    pub fn resume(&self, ticket: Ticket) -> Proposal<S> {
        let calls = &self.shared.calls;
        Proposal::submitted(Arc::clone(calls), Ok(calls.resume(ticket)))
    }

    /// Looks at the state. It includes every command that was answered on any member before this call.
    ///
    /// `look` runs on this thread. No command is applied meanwhile, so be quick, or clone.
    ///
    /// # Errors
    ///
    /// [`Refusal::NoLeader`] after 30 seconds, [`Refusal::Stopped`], [`Refusal::Removed`].
    pub fn read<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        if self.is_latest() {
            return self.try_peek(look);
        }
        let latest = wait(&mut Box::pin(self.catch_up()), PATIENCE);
        latest.unwrap_or(Err(Refusal::NoLeader))?;
        self.try_peek(look)
    }

    /// The same as a future, for any runtime. It has no time limit, and may be dropped at any time. Its last poll waits for a running
    /// `apply`.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`].
    pub async fn reading<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        if !self.is_latest() {
            self.catch_up().await?;
        }
        self.try_peek(look)
    }

    /// Writes the state to a file for [`restore`], and returns the last entry in it. It includes every command that was answered before
    /// this call. Commands wait only while the [image](Storage::image) is taken.
    ///
    /// This thread writes the file with mode 0600, syncs it and reads it back. Only then it replaces an earlier one.
    ///
    /// # Errors
    ///
    /// Those of [`read`](Replicated::read), or of the file.
    pub fn backup(&self, path: impl AsRef<Path>) -> Result<LogIndex, BackupError> {
        self.read(|_| ())?;
        let path = path.as_ref();
        let (image, applied) = self.shared.image()?;
        image
            .and_then(|image| backup::write(path, image, |image| Replica::<S>::check_image(image)))
            .map_err(|error| BackupError::Write(path.to_owned(), error))?;
        Ok(applied)
    }

    /// Whether this member leads and its state includes everything that was committed. Nobody else can have committed more while it
    /// has a lease.
    pub(crate) fn is_latest(&self) -> bool {
        self.shared.readers.is_latest(self.node.shared())
    }

    /// Waits until this member's state includes every command that was answered before this call. Then [`peek`](Replicated::peek).
    /// The future has no time limit, and may be dropped at any time.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`].
    pub fn catch_up(&self) -> impl Future<Output = Result<LogIndex, Refusal>> + Send + use<S> {
        let (applied, input) = self.shared.readers.begin_read(self.node.shared());
        if let Some(input) = input {
            self.node.requests().leave(input);
            self.node.requests().cause(Turn::There);
        }
        let readers = Arc::clone(&self.shared.readers);
        async move { applied.await.ok_or_else(|| readers.refusal()) }
    }

    /// Looks at the state of this member, which may lag behind the others.
    ///
    /// # Panics
    ///
    /// If the state machine has panicked, because its state may be half changed. [`try_peek`](Replicated::try_peek) returns an error
    /// instead.
    pub fn peek<T>(&self, look: impl FnOnce(&S) -> T) -> T {
        let seen = self.try_peek(look);
        seen.expect("the state machine has panicked, and its state may be half changed")
    }

    /// The same as [`peek`](Replicated::peek), without its panic.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`] if the state machine has panicked. [`join`](Handle::join) tells where.
    pub fn try_peek<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        self.shared.machine().state().map(look)
    }

    /// The [version](StateMachine::VERSION) that all members know, as far as this member has applied the log.
    pub fn version(&self) -> u32 {
        self.shared.machine().replica().version()
    }

    /// The time of the cluster, as this member knows it ([`At::time`](raft_replica::At::time)).
    pub fn time(&self) -> Duration {
        self.shared.readers.time()
    }

    /// The last entry that this member has applied.
    pub fn applied(&self) -> LogIndex {
        self.shared.readers.applied()
    }

    /// Waits until this member has applied an entry after `seen`, and returns its last applied entry. `None` after the timeout, and at
    /// once if the member has stopped: [`try_wait`](Replicated::try_wait) tells these apart.
    pub fn wait(&self, seen: LogIndex, timeout: Duration) -> Option<LogIndex> {
        self.try_wait(seen, timeout).ok().flatten()
    }

    /// The same as [`wait`](Replicated::wait), with `None` only after the timeout.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`]: no entry will follow.
    pub fn try_wait(&self, seen: LogIndex, timeout: Duration) -> Result<Option<LogIndex>, Refusal> {
        wait(&mut std::pin::pin!(self.changed(seen)), timeout).transpose()
    }

    /// The same as a future, for any runtime. It has no time limit, and may be dropped at any time. Take `seen` from
    /// [`applied`](Replicated::applied) before you look at the state, and no change is missed. Some entries change nothing.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`]: no entry will follow.
    pub fn changed(
        &self,
        seen: LogIndex,
    ) -> impl Future<Output = Result<LogIndex, Refusal>> + Send + use<S> {
        let readers = Arc::clone(&self.shared.readers);
        let applied = readers.reaches(LogIndex(seen.0.saturating_add(1)));
        async move { applied.await.ok_or_else(|| readers.refusal()) }
    }

    /// The node: who leads, who is a member, and leadership transfer.
    pub fn node(&self) -> &Handle {
        &self.node
    }
}

impl<S: StateMachine> Clone for Replicated<S> {
    fn clone(&self) -> Self {
        Replicated {
            node: self.node.clone(),
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<S: StateMachine> Deref for Replicated<S> {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.node
    }
}

impl<S: StateMachine> fmt::Debug for Replicated<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicated")
            .field("node", &self.node)
            .field("applied", &self.shared.readers.applied())
            .finish_non_exhaustive()
    }
}
