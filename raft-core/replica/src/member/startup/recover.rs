//! Restarts a cluster that has lost its majority for good, from one surviving member.
//!
//! Recovery appends the changes that make the survivor the only voter, without the consent of a
//! majority. So it also draws a new cluster id and raises the term: former members may still be
//! running, and must never be mixed with the new cluster.
//!
//! The new cluster id stops the former members, so it is stored last. Until then the directory
//! refuses to start, and can be recovered again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::log::{Append, Change, Entries, LogAction};
use raft_core::{Action, Config, LogIndex, LogPosition, Membership, NodeId, Options, Raft, Term};
use rand_core::Rng;

use super::files::{Opening, usable_snapshots};
use crate::files::disk_identity::{DiskId, DiskIdentity, DiskStatus};
use crate::files::disk_record::{self, DiskRecord};
use crate::files::snapshots::{Snapshot, Snapshots};
use crate::files::{Dir, MAX_TERM, StateFile, StoreError, differences, segments};
use crate::log::{Batch, Outline};
use crate::member::address_book::AddressBook;
use crate::member::conflict::Conflict;
use crate::member::error::OpenError;
use crate::member::jobs::disk::mark;
use crate::member::random::salt;
use crate::member::settings::{Settings, Start};
use crate::member::turn::contents::stored;
use crate::term_after_loss;

/// A stopped member, as a recovery finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survivor {
    /// The cluster.
    pub cluster: String,
    /// The member.
    pub id: NodeId,
    /// The last entry of its log. Later entries on other members are lost. Of several survivors,
    /// choose the one with the highest position.
    pub last: LogPosition,
    /// The other members. They will be removed.
    pub others: Vec<NodeId>,
    /// Whether a comparison has found that its state [differs](crate::member::LogStatus::differing)
    /// from that of other members. A recovery gives this state to all nodes that join, and later
    /// comparisons then find them equal.
    pub state_differs: bool,
    /// Whether it belongs to a [rehearsal](rehearse_recovery), or was about to. [`recover`] removes
    /// that mark.
    pub rehearsal: bool,
    /// Whether an earlier recovery was interrupted. [`last`](Self::last) may then be an entry of
    /// that recovery, and says nothing about which survivor has the most data.
    pub interrupted: bool,
}

/// Makes a stopped member the only voter of its cluster, and [raises its
/// term](crate::term_after_loss) by `unix`, the time since 1970. Returns whether `confirm` agreed;
/// if not, nothing has changed.
///
/// The cluster gets a new cluster id. Former members stop when they learn of it, and empty nodes
/// with [`Start::Auto`] rejoin under their node ids. To work on a copy beside a cluster that must
/// keep running, use [`rehearse_recovery`].
///
/// # Errors
///
/// The files cannot be used, or the member has never received the log. If the call fails or is
/// interrupted after it has begun to write, the member refuses to start until another call has
/// finished.
pub fn recover(
    dir: Arc<dyn Dir>,
    rng: Box<dyn Rng + Send>,
    unix: Duration,
    confirm: impl FnOnce(&Survivor) -> bool,
) -> Result<bool, OpenError> {
    recover_as(Intent::Disaster, dir, rng, unix, confirm)
}

/// As [`recover`], for a copy of a member's directory. The new cluster is a
/// [rehearsal](crate::member::LogStatus::rehearsal), which stops no member of the original cluster.
///
/// # Errors
///
/// As for [`recover`].
pub fn rehearse_recovery(
    dir: Arc<dyn Dir>,
    rng: Box<dyn Rng + Send>,
    unix: Duration,
    confirm: impl FnOnce(&Survivor) -> bool,
) -> Result<bool, OpenError> {
    recover_as(Intent::Rehearsal, dir, rng, unix, confirm)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Intent {
    Disaster,
    Rehearsal,
}

fn recover_as(
    intent: Intent,
    dir: Arc<dyn Dir>,
    mut rng: Box<dyn Rng + Send>,
    unix: Duration,
    confirm: impl FnOnce(&Survivor) -> bool,
) -> Result<bool, OpenError> {
    let (cluster, id) = StateFile::owner(&*dir)?;
    let config = Config::new(id, Options::default())?;
    let settings = Settings::new(&cluster, config, Start::Restart);
    let (files, entries) = Opening::with_log(&settings, Arc::clone(&dir), &mut || rng.next_u64())?;
    let term = files.state.state().current_term;
    let cluster_id = rng.next_u64() ^ salt(&[id.0, term.0, unix.as_nanos() as u64]);
    let snapshots = Snapshots(Arc::clone(&dir));
    let newest = usable_snapshots(&dir, &entries, LogPosition::default())?
        .first()
        .map(|newest| snapshots.header(*newest))
        .transpose()?;
    if newest
        .as_ref()
        .is_some_and(|snapshot| snapshot.is_placeholder())
    {
        return Err(Conflict::SurvivorWithoutState.into());
    }
    let stored = stored(&entries, newest.as_ref())?;
    // The state file may be an older copy than the log.
    let mut raised = files.state.above_all_terms(unix);
    let above_log = term_after_loss(stored.last().term, unix).min(MAX_TERM);
    raised.current_term = raised.current_term.max(above_log);
    let (raft, actions) = Raft::restore_with_log(settings.config, raised, stored, rng)?;
    let members = raft.state().membership();
    let last = raft.state().last_log();
    if members.iter().next().is_none() {
        return Err(Conflict::SurvivorWithoutLog.into());
    }
    let others: Vec<_> = members.peers_of(id).collect();
    let before = last_identity(&files.state, id, (&entries, newest.as_ref()))?;
    let mut recovered = before.recovered(id, &others, cluster_id);
    if intent == Intent::Rehearsal {
        recovered.mark_rehearsal(id);
    }
    let ids = recovered.bootstrap.0.keys().copied();
    if !confirm(&Survivor {
        cluster,
        id,
        last,
        others: ids.filter(|other| *other != id).collect(),
        state_differs: differences::includes(&*dir, id),
        rehearsal: before.is_rehearsal(),
        interrupted: before.is_unfinished(),
    }) {
        return Ok(false);
    }
    let disk = files.accept()?;
    let folder = dir.path(segments::FOLDER);
    let (mut state, mut log) = disk
        .state
        .zip(disk.log)
        .ok_or(StoreError::NoLog(folder.clone()))?;
    // The term is stored first, because the log must never have a later term than the state file.
    state.set_disk_identity(recovered.unfinished());
    state.persist(&raised)?;
    remove_damaged_record(&*dir)?;
    let failed = StoreError::io("write", &folder);
    let installs =
        |action: &Action| matches!(action, Action::Log(LogAction::InstallSnapshot { .. }));
    if actions.iter().any(installs) {
        // The log ends before the snapshot.
        log.install(last, members).map_err(&failed)?;
    }
    let mut batch = sole_voter_entries(id, members, last.index, raised.current_term);
    if !batch.is_empty() {
        log.write(&mut batch)
            .and_then(|()| mark(&mut log, Default::default()))
            .map_err(&failed)?;
    }
    state.set_disk_identity(recovered);
    state.persist(&raised)?;
    Ok(true)
}

/// The identity under which the former members know this directory. One that has given up its disk
/// has drawn a new disk id, for which they would not stop. Its log has the one that they record.
fn last_identity(
    state: &StateFile,
    id: NodeId,
    (entries, snapshot): (&Outline<Bytes>, Option<&Snapshot>),
) -> Result<DiskIdentity, Conflict> {
    let identity = state.disk_identity().cloned();
    let mut identity = identity.ok_or(Conflict::SurvivorWithoutLog)?;
    if identity.status == DiskStatus::Lost {
        let book = AddressBook::of_log(entries, snapshot, None);
        let logged = book
            .latest_incarnations()
            .and_then(|incarnations| incarnations.all.get(&id));
        let logged = logged.filter(|incarnation| incarnation.number == identity.incarnation);
        let disk = logged
            .map(|incarnation| incarnation.disk)
            .or(identity.bootstrap.disk(id));
        identity.rank.disk = disk
            .filter(|disk| *disk != DiskId::NONE)
            .unwrap_or(identity.rank.disk);
    }
    Ok(identity)
}

/// The next start makes a new disk record. The counters of the former peers are of no use any more.
fn remove_damaged_record(dir: &dyn Dir) -> Result<(), StoreError> {
    let Err(StoreError::Damaged(path, _)) = DiskRecord::read(dir) else {
        return Ok(());
    };
    dir.remove(disk_record::NAME)
        .map_err(StoreError::io("remove", &path))
}

/// The entries that make `id` the only voter.
fn sole_voter_entries(id: NodeId, members: &Membership, last: LogIndex, term: Term) -> Batch {
    let votes = members.slot_of(id).map(|slot| members.is_voter(slot));
    let joins = [
        votes.is_none().then_some(Change::AddLearner(id)),
        (votes != Some(true)).then_some(Change::Promote(id)),
    ];
    let changes = joins
        .into_iter()
        .flatten()
        .chain(members.peers_of(id).map(Change::Remove));
    let mut batch = Batch::default();
    for (after, change) in (last.0..).map(LogIndex).zip(changes) {
        batch.add(
            &Append {
                after,
                entries: Entries { term, count: 1 },
                change: Some(change),
            },
            &[None::<Bytes>],
        );
    }
    batch
}
