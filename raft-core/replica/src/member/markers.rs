//! Names for rare branches, so that the simulator can tell whether its faults reach them.
//!
//! A campaign that never takes a branch says nothing about it, and passes all the same. Each branch
//! sets one bit with `Context::mark`, and a long campaign fails unless every bit was set in some
//! run. No decision depends on these bits.

macro_rules! markers {
    ($($name:ident,)*) => {
        #[derive(Clone, Copy)]
        pub(crate) enum Marker {
            $($name,)*
        }

        /// In the order of the bits.
        pub(crate) const NAMES: &[&str] = &[$(stringify!($name),)*];
    };
}

markers! {
    // Requests.
    PredecessorNotProposed,
    EntryInTransit,
    // Snapshots.
    DownloadResumed,
    DownloadOutdated,
    DownloadTimedOut,
    DownloadFailed,
    DownloadOvertakenByEntries,
    OwnSnapshotOvertaken,
    SnapshotWriteFailed,
    CorruptSnapshotReplaced,
    CorruptEntriesReplaced,
    CompactedOnDemand,
    LastStateStored,
    ShrunkStateKeepsEntries,
    EntriesKeptForFollower,
    LongAttemptDiscounted,
    // Databases.
    ExportDeleted,
    ExportFailed,
    ExportHangs,
    BlockedExporterTransfers,
    CommitLearnedForExport,
    DatabaseRestored,
    DatabaseOutOfSpace,
    DamagedLeaderTransfers,
    ExportRejected,
    // Comparisons.
    ComparisonRepeated,
    ComparisonSkipped,
    ComparisonSplitsReplay,
    DifferingLeaderTransfers,
    TakeBackDelayed,
    DifferingStateReceived,
    // Full disks.
    LogWriteRetried,
    QuotaFound,
    StateDiscarded,
    MajorityIsFull,
    DeletionUsesReserve,
    FollowerUsesReserve,
    FullLeaderTransfers,
    FullLeaderStopsProgram,
    RequestFitsNowhere,
    FollowerStarved,
    FollowerIsTight,
    // Slow machines.
    SlowSyncTolerated,
    ElectionBacksOff,
    HungVoteDiscounted,
    SlowDeletionNotExcused,
    SlowDiskTransfers,
    SlowStateMachineTransfers,
    SlowLinkTransfers,
    LinksTooSlowForLease,
    // Membership changes.
    LeaderAskedToRemoveItself,
    RemovalWaitsForFollowers,
    ReadReplicaPromoted,
    ReadReplicaHealed,
    RemovedMemberRejoins,
    // Automatic scaling.
    ExtraNodeJoined,
    ExtraNodeLeft,
    ExtraNodeReturned,
    JoinRefused,
    // Bootstrap and healing.
    BootstrapOutranked,
    FirstTermRaised,
    DiskGivenUp,
    PreviousDiskRemoved,
    PreviousDiskRemovedAgain,
    ReplacementTooSmall,
    ReplacementPromoted,
    RemovalLearnedFromHandshake,
    // Addresses.
    DetourUsed,
    DetourRefused,
    UnusedLinkClosed,
    // Old copies.
    OldCopyRefused,
    PeerSuspected,
    OtherHistoryIgnored,
    ElectionHeldBack,
    MessageBeforeHandshake,
    DiskRecordNotWritten,
}

const _: () = assert!(NAMES.len() <= u128::BITS as usize);
