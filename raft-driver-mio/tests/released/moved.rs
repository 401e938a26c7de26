//! Released items that this crate re-exports from other crates. `cargo semver-checks` cannot follow them there, so `.ci/semver` exempts the
//! names imported below, and the compiler checks their released signatures here.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::io;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use raft_core::{Config, LogIndex, LogPosition, Membership, NodeId, Term, TransferRefusal};
use raft_driver_mio::{
    DropReason, Elections, Identity, LogStatus, MAX_DATAGRAM, MAX_TERM, Member, MemberChange,
    PeerAddress, PeerAddressError, Step, StoreError, Survivor, TIMING_BOUNDS, TimingDigest,
    Timings, TransferError, Work, kill_budget, takeover_wait,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

macro_rules! fields {
    ($name:ident { $($field:ident: $type:ty),* }) => {
        $(const _: fn($name) -> $type = |value| value.$field;)*
    };
}

macro_rules! variants {
    ($name:ident { $($variant:ident($($type:ty),*)),* }) => {
        $(const _: fn($($type),*) -> $name = $name::$variant;)*
    };
}

macro_rules! traits {
    ($($name:ident),*: $($bounds:tt)*) => {
        const _: () = {
            const fn has<T: Debug + Send + Sync + Unpin + $($bounds)*>() {}
            $(has::<$name>();)*
        };
    };
}

fields! { Elections { won: u64, lost: u64, timeout: u64 } }
fields! { Member { id: NodeId, votes: bool, address: Option<String>, lacks: Option<u64> } }
fields! { Survivor { cluster: String, id: NodeId, last: LogPosition, others: Vec<NodeId> } }
fields! { Timings { count: u64, sum: f64, last: f64, max: f64, buckets: [u64; TIMING_BOUNDS.len()] } }
fields! { LogStatus {
    last: LogIndex, commit: LogIndex, applied: LogIndex, snapshot: LogIndex, bytes: u64, has_room: bool,
    sync_seconds: Timings, refused: u64, removed: bool, members: Vec<Member>
} }

variants! { MemberChange { Add(NodeId, String), Remove(NodeId), Known(NodeId) } }
variants! { Step { Waiting(String), Refused(String) } }
variants! { TransferError { Refused(TransferRefusal), Silent(NodeId), WouldNotCampaign(NodeId) } }
variants! { StoreError {
    Io(PathBuf, &'static str, io::Error), Absent(PathBuf), Exists(PathBuf), NoLog(PathBuf),
    NotAFile(PathBuf, &'static str), Locked(PathBuf), Truncated(PathBuf), Damaged(PathBuf, &'static str),
    LogDamaged(PathBuf, u64, &'static str), OldLog(PathBuf, LogPosition, LogPosition),
    SnapshotDamaged(PathBuf, String), LostVoter(PathBuf, NodeId), Version(PathBuf, u32),
    OtherCluster(PathBuf, String, String), OtherNode(PathBuf, NodeId, NodeId),
    OtherVoters(PathBuf, Vec<NodeId>, Vec<NodeId>), SameVoters(PathBuf), ImplausibleTerm(PathBuf, Term),
    ClusterName(usize)
} }

// These are closed: a new variant breaks a user's `match`.
const _: fn(Work, Step, MemberChange) = |work, step, change| {
    let (Work::MayRun | Work::Ended) = work;
    let (Step::Done | Step::Waiting(_) | Step::Refused(_)) = step;
    let (MemberChange::Add(..) | MemberChange::Remove(_) | MemberChange::Known(_)) = change;
};

const _: (Term, f64, TransferError) = (MAX_TERM, TIMING_BOUNDS[0], TransferError::Stopped);
const _: fn(&'static str, NodeId, Membership) -> Identity = Identity::new;
const _: fn(&StoreError) -> bool = StoreError::is_lost;
const _: fn(&Config) -> Duration = kill_budget;
const _: fn(&Config, Duration) -> Duration = takeover_wait;

traits! { Elections, Identity, LogStatus, Member, MemberChange, Step, Survivor, Timings, TransferError, Work: Clone + UnwindSafe + RefUnwindSafe }
traits! { Elections, LogStatus, Member, MemberChange, Step, Timings: PartialEq + Serialize + DeserializeOwned }
traits! { Elections, Identity, Member, MemberChange, Step, Survivor, TransferError, Work: Eq }
traits! { Elections, LogStatus, Timings, Work: Default }
traits! { Elections, Timings, TransferError, Work: Copy }
traits! { StoreError, TransferError: Error }

variants! { PeerAddress { Address(SocketAddr) } }
const _: fn(String, u16) -> PeerAddress = |host, port| PeerAddress::Name { host, port };
const _: usize = MAX_DATAGRAM;
const _: fn(&Config, Duration) -> TimingDigest = TimingDigest::new;
const _: &str = DropReason::ALL[0].name();
const _: [DropReason; 13] = {
    use DropReason::*;
    [
        Malformed,
        Version,
        Unsealed,
        Sealed,
        OtherCluster,
        OtherNode,
        UnknownPeer,
        UnknownKey,
        Unauthentic,
        OtherVoters,
        OtherTiming,
        ClonedId,
        ImplausibleTerm,
    ]
};

traits! { DropReason, PeerAddress, PeerAddressError, TimingDigest: Clone + Eq + UnwindSafe + RefUnwindSafe }
traits! { DropReason: Copy + Ord + Hash + Display }
traits! { PeerAddress: Display + From<SocketAddr> + FromStr<Err = PeerAddressError> }
traits! { PeerAddressError: Error }
traits! { TimingDigest: Copy + Hash + Serialize + DeserializeOwned }
