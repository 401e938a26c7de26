//! Looks for signs that a backup from a replay is not what the clients of the cluster have seen.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::LogIndex;
use serde::de::IgnoredAny;

use super::error::ReplayError;
use super::reader::Reader;
use super::{History, following};
use crate::SessionId;
use crate::files::differences;
use crate::files::snapshots::Snapshots;
use crate::request::{Request, Sender};
use crate::stamp::Stamp;

/// What speaks against restoring a backup from a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplayWarning {
    /// The directory shows that a member has applied this entry, which the backup omits.
    LaterEntryApplied(LogIndex),
    /// The backup omits a command of this entry, for which its sender no longer waited. So the
    /// command was acknowledged, unless the sender had abandoned it.
    LaterCommandFinished(LogIndex),
    /// The backup includes entries from this one on, which the directory does not show as
    /// committed.
    Unconfirmed(LogIndex),
    /// The log cannot be read from this entry on.
    Damaged(LogIndex),
    /// A comparison has found that this member's state differs from that of others.
    StateDiffers,
}

impl ReplayWarning {
    /// Whether the backup may lack acknowledged commands, or their effects. Only a forced backup
    /// is then written.
    pub fn may_lose_data(&self) -> bool {
        // A member records its commit index late, so every log that a failure has ended has this.
        !matches!(self, Self::Unconfirmed(_))
    }
}

impl fmt::Display for ReplayWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const GO_BACK: &str = "to keep all acknowledged commands, go back to the binary that has applied it instead of restoring";
        match self {
            Self::LaterEntryApplied(index) => {
                write!(f, "a member has applied entry {index}, which this backup omits: {GO_BACK}")
            }
            Self::LaterCommandFinished(index) => write!(
                f,
                "this backup omits a command in entry {index}, which was acknowledged unless its sender had abandoned it: {GO_BACK}"
            ),
            Self::Unconfirmed(index) => write!(
                f,
                "the directory does not show that the entries from {index} on were committed: that is normal if a member has failed at a later entry of this log, but otherwise use the directory with the highest last entry"
            ),
            Self::Damaged(index) => write!(
                f,
                "the log is unreadable from entry {index} on, and may have held acknowledged commands: use the directory of another member"
            ),
            Self::StateDiffers => f.write_str(
                "a comparison has found that the state of this member differs: use the directory of another one, unless you want to keep this state",
            ),
        }
    }
}

/// The backup includes the entries up to `through`. `has_run` says whether it includes the command
/// with this number in its session. The member itself has applied at least the entries up to
/// `applied`.
pub(super) fn warnings(
    history: &History,
    through: LogIndex,
    applied: LogIndex,
    has_run: &dyn Fn(SessionId, u64) -> bool,
) -> Result<Vec<ReplayWarning>, ReplayError> {
    let files = Snapshots(history.dir.clone());
    let mut later = history.snapshots()?;
    later.retain(|position| position.index > through && files.header(*position).is_ok());
    let snapshot = later
        .first()
        .map(|position| ReplayWarning::LaterEntryApplied(position.index));
    let unconfirmed = ReplayWarning::Unconfirmed(following(history.commit));
    let all = [
        snapshot.or_else(|| sign_in_later_requests(history, through, applied, has_run)),
        (through > history.commit).then_some(unconfirmed),
        differences::includes(&*history.dir, history.id).then_some(ReplayWarning::StateDiffers),
    ];
    Ok(all.into_iter().flatten().collect())
}

/// The requests of a member reveal how far it has applied the log. It learns the id of its session
/// by applying the entry that has opened it, and each request says for which commands it no longer
/// waits. No request follows the last commands before a stop, so only `applied` reveals those.
fn sign_in_later_requests(
    history: &History,
    through: LogIndex,
    applied: LogIndex,
    has_run: &dyn Fn(SessionId, u64) -> bool,
) -> Option<ReplayWarning> {
    let mut reader = Reader::after(history, through);
    // The lowest number of an omitted command in each session, with its entry.
    let mut omitted: BTreeMap<SessionId, (u64, LogIndex)> = BTreeMap::new();
    let mut finished = None;
    let mut first_omitted = None;
    for index in (following(through).0..).map(LogIndex) {
        let request = match reader.next() {
            Ok(Some((_, request))) => request.and_then(|request| read_untyped(&request)),
            Ok(None) => break,
            Err(_) => return Some(ReplayWarning::Damaged(index)),
        };
        let Some(Request {
            from: Sender::Session(session),
            answered,
            commands,
            ..
        }) = request
        else {
            continue;
        };
        if session.0 > through {
            return Some(ReplayWarning::LaterEntryApplied(session.0));
        }
        finished = finished.or(omitted
            .get(&session)
            .filter(|omission| omission.0 < answered)
            .map(|omission| omission.1));
        let numbers = commands.iter().map(|numbered| numbered.0);
        if let Some(number) = numbers.filter(|number| !has_run(session, *number)).min() {
            let lowest = omitted.entry(session).or_insert((number, index));
            *lowest = (number, index).min(*lowest);
            first_omitted.get_or_insert(index);
        }
    }
    let first_applied = first_omitted.filter(|index| *index <= applied);
    finished
        .map(ReplayWarning::LaterCommandFinished)
        .or(first_applied.map(ReplayWarning::LaterEntryApplied))
}

/// This runs no code of the application, whose decoder may be what has failed.
fn read_untyped(mut entry: &[u8]) -> Option<Request<IgnoredAny>> {
    Stamp::read(&mut entry).ok()?;
    rmp_serde::from_slice(entry).ok()
}
