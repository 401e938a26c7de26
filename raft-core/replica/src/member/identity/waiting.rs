//! Explains to the operator why a member does not vote yet, and warns of unsafe setups.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use raft_core::NodeId;
use tracing::{info, warn};

use super::overwrite::StateOrigin;
use super::rules::may_belong_to;
use super::survivors::Survivors;
use super::{initial_ids, initial_states, outdated, successors};
use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::membership::scaling;
use crate::member::node_map::NodeMap;
use crate::member::settings::Start;
use crate::member::times;
use crate::member::wire::condition::describe_waiting_copy;
use crate::member::wire::handshake::{
    Handshake, JoinRejected, Scaling, configured_ids, is_majority, listed_ids,
};
use crate::member::wire::incarnations::{Leaving, Origin};
use crate::request::InitialState;

const CHOOSE_CLUSTER: &str = "stop the nodes of the cluster that your clients should not use, and keep their files, because each \
    cluster may hold writes that the other does not have. Give a rehearsal another key";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    OutdatedPeer(NodeId),
    ForeignPeer(NodeId),
    /// The listed nodes do not [vouch](super::successors::may_join) for the recovered cluster of
    /// this node.
    UnconfirmedRecovery(NodeId),
    /// The same, because the second node still runs the former cluster.
    ContestedRecovery(NodeId, NodeId),
    ProtectsState(NodeId, StateOrigin),
    /// The directory is a [copy](super::copies), and this voter has not been heard.
    Copied(NodeId),
    /// The same, but that voter runs on a disk that shows nothing about the copy.
    CopiedBesideLostDisk(NodeId),
    /// This node has no data, and that one waits because its directory is a copy.
    PeerIsCopy(NodeId),
    CatchingUp,
    Rejoining,
    Joining,
    CannotJoin(JoinRejected),
    NotAMember(NodeId),
    ReplicaNotAdded(NodeId),
    /// This node does not heal, and that one has a leader.
    ClusterExists(NodeId),
    NoClusterId,
    NoLeader,
    /// The same, for a member whose state machine is a database.
    NoLeaderForDatabase,
    /// The node with data, and the one that has heard it.
    Survivor(NodeId, NodeId),
    OtherPeerList(NodeId),
    SilentPeer(NodeId),
    /// One of the two above, while the settings list other nodes than those of the first start.
    EarlierPeerList(NodeId),
    /// The node that differs from most others, and one of those.
    OtherInitialState(NodeId, NodeId),
    Bootstrapping,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::OutdatedPeer(id) => write!(f, "node {id} is refused: {}", outdated::REMEDY),
            Reason::ForeignPeer(id) => write!(f, "node {id} belongs to a separately bootstrapped or recovered cluster: {CHOOSE_CLUSTER}"),
            Reason::UnconfirmedRecovery(id) => write!(f, "node {id} belongs to a recovered cluster, which may be a rehearsal: to join it, \
                 list that node in Settings::peers, and stop the nodes of the former cluster. Otherwise stop that node"),
            Reason::ContestedRecovery(id, rival) => write!(f, "node {id} belongs to a recovered cluster, which may be a rehearsal, \
                 because node {rival} still runs the former cluster: if the recovery is real, stop node {rival}, and keep its files. \
                 If it is a rehearsal, stop node {id}"),
            Reason::ProtectsState(id, origin) => write!(f, "the cluster of node {id} would overwrite the state of this node, and {}; \
                 to join without it, move the state machine's files away", origin.refusal()),
            Reason::Copied(id) => write!(f, "the data directory of this node is a copy, which may lack acknowledged writes, so the node \
                 stays out of elections until it has heard from every voter or has caught up with a leader: start node {id}. If the \
                 original directory has not been used since it was copied, use Handle::confirm_copy instead"),
            Reason::CopiedBesideLostDisk(id) => write!(f, "the data directory of this node is a \
                 copy, which may lack acknowledged writes, and node {id} cannot rule that out, \
                 because it runs without its data: if the original directory has not been used \
                 since it was copied, use Handle::confirm_copy. Otherwise bring back the data \
                 directory of node {id}"),
            Reason::PeerIsCopy(id) => write!(f, "this node has no usable data, and there is no \
                 leader to admit it: {}", describe_waiting_copy(*id)),
            Reason::CatchingUp => f.write_str("this node is receiving the log, and will vote when it has caught up unless it is a read replica"),
            Reason::Rejoining => f.write_str("this node has asked to rejoin, and will be admitted when its previous disk has been silent \
                 for long enough, if this disk has space for the state"),
            Reason::Joining => f.write_str("this node has asked to join, and waits for the leader. A disk that replaces another one \
                 must have space for the state"),
            Reason::CannotJoin(rejection) => write!(f, "this node cannot join: {rejection}"),
            Reason::NotAMember(id) => write!(f, "the cluster has no member {id}: add it with Handle::add_voter"),
            Reason::ReplicaNotAdded(id) => write!(f, "no leader has admitted read replica {id}: add it with Handle::add_read_replica, \
                 or start a majority of the voters"),
            Reason::ClusterExists(id) => write!(f, "this node has no data and was started to bootstrap a cluster, but that of node \
                 {id} is already running: to rejoin under the same id, start this node with Start::Auto. Otherwise start it with \
                 Start::Join and a new id, and use Handle::replace_member"),
            Reason::NoClusterId => f.write_str(
                "self-healing begins when all members have run: start them, or remove those that are \
                 gone (see LogStatus::members)",
            ),
            Reason::NoLeader => f.write_str(
                "this node has no usable data, and there is no leader to admit it: start a majority of the previous voters, or see \
                 raft_driver_mio::recover. If the cluster has never run, move the damaged directories away; if it has, they may hold the \
                 only copy of its data",
            ),
            Reason::NoLeaderForDatabase => f.write_str(
                "this node has no usable data directory, and there is no leader to admit it: start a majority of the previous voters, \
                 or recover a member that has its directory. If only the databases are left, use the library's `salvage` and \
                 `restore`",
            ),
            Reason::Survivor(id, witness) => write!(f, "node {id} has data, or had it when node {witness} heard it, so the empty \
                 nodes start no new cluster: start a majority of the previous voters, run raft_driver_mio::recover on a node with data, \
                 or, only if you do not need that data, stop or empty the nodes with data and then restart all nodes"),
            Reason::OtherPeerList(id) => write!(f, "node {id} lists other members: give all initial members the same list"),
            Reason::SilentPeer(id) => write!(f, "node {id} has not responded, and a new cluster needs all listed nodes: \
                 start it with Start::Auto or Start::Found. If it is running, it may have another address for this node: correct that in its \
                 configuration, and reload it"),
            Reason::EarlierPeerList(id) => write!(f, "this node waits for node {id}, and still uses the list of its first start instead \
                 of Settings::peers: start all nodes of that list, or start this node with Start::Found again to replace it"),
            Reason::OtherInitialState(id, other) => write!(f, "the initial state of node {id} differs from that of node {other}, so no \
                 cluster starts: stop the nodes that have the wrong state, and start them with new data directories and a copy of the \
                 right state or backup"),
            Reason::Bootstrapping => f.write_str("the listed nodes are bootstrapping the cluster"),
        }
    }
}

/// `None` if the member is not waiting.
pub(super) fn reason(
    cx: &Context,
    (own, origin): (&DiskIdentity, StateOrigin),
    survivors: &Survivors,
    initial_state: InitialState,
    book: &AddressBook,
) -> Option<Reason> {
    let recent = cx
        .handshakes
        .iter()
        .filter(|(id, _)| cx.peer(**id).recent_handshake().is_some());
    let find = |matches: &dyn Fn(&Handshake) -> bool| {
        recent
            .clone()
            .find(|(_, (handshake, _))| matches(handshake))
            .map(|(id, _)| *id)
    };
    let mut peers = recent.clone();
    if let Some(reason) =
        peers.find_map(|(id, (handshake, _))| distrust(cx, (own, origin), *id, handshake))
    {
        return Some(reason);
    }
    // A follower may not have heard of every member, so the leader's reason comes first.
    let histories = recent
        .clone()
        .filter_map(|(_, (handshake, _))| handshake.history.as_ref());
    let best = histories.max_by_key(|history| (history.leads, history.rejection.is_some()));
    let rejection = best
        .and_then(|history| history.rejection)
        .map(Reason::CannotJoin);
    if own.is_admitted() {
        return is_catching_up(cx, own, book).then(|| rejection.unwrap_or(Reason::CatchingUp));
    }
    let is_replica = cx.settings.learners.contains(&cx.id);
    if let Some(id) = find(&|handshake| handshake.leader.is_some()) {
        if cx.settings.start != Start::Auto {
            return Some(Reason::ClusterExists(id));
        }
        if rejection.is_some() {
            return rejection;
        }
        let scales = matches!(scaling::part_of(&cx.settings, false), Scaling::Joins(_));
        let knows_this_id = |handshake: &Handshake| {
            handshake
                .incarnation
                .is_some_and(|incarnation| incarnation.leaving != Some(Leaving::Removed))
        };
        let has_cluster_id = |handshake: &Handshake| handshake.disk_identity.cluster_id.is_some();
        let reason = match (find(&knows_this_id), find(&has_cluster_id)) {
            (_, Some(_)) if scales && best.is_some() => Reason::Joining,
            (Some(_), _) => Reason::Rejoining,
            (None, Some(_)) if is_replica => Reason::ReplicaNotAdded(cx.id),
            (None, Some(_)) => Reason::NotAMember(cx.id),
            (None, None) => Reason::NoClusterId,
        };
        return Some(reason);
    }
    let listed = initial_ids(cx, own);
    if let Some(id) = waiting_copy(cx, &listed) {
        return Some(Reason::PeerIsCopy(id));
    }
    if is_replica {
        return Some(Reason::ReplicaNotAdded(cx.id));
    }
    if let Some((id, witness)) = survivors
        .find(cx, &listed)
        .filter(|_| own.status == DiskStatus::Empty)
    {
        return Some(Reason::Survivor(id, witness));
    }
    if own.status == DiskStatus::Lost
        || find(&|handshake| handshake.disk_identity.status != DiskStatus::Empty).is_some()
    {
        return Some(no_leader(cx));
    }
    Some(bootstrap_reason(cx, &listed, initial_state))
}

/// A peer whose wait keeps the cluster from electing a leader that would admit this node. If too
/// many of the listed nodes have lost their disks, ending that wait would not help.
fn waiting_copy(cx: &Context, listed: &BTreeSet<NodeId>) -> Option<NodeId> {
    let may_have_data = |id: &NodeId| {
        let handshake = cx.peer(*id).recent_handshake();
        *id != cx.id && handshake.is_none_or(|handshake| handshake.disk_identity.is_admitted())
    };
    let remaining = listed.iter().copied().filter(may_have_data).collect();
    if !listed.is_empty() && !is_majority(&remaining, listed) {
        return None;
    }
    let mut peers = cx.handshakes.keys().copied();
    peers.find(|id| cx.peer(*id).is_waiting_copy())
}

/// Why a copy waits for this voter.
pub(super) fn reason_of_copy(cx: &Context, awaited: NodeId) -> Reason {
    if cx.peer(awaited).recent_handshake().is_some() {
        Reason::CopiedBesideLostDisk(awaited)
    } else {
        Reason::Copied(awaited)
    }
}

/// Why an empty node among empty ones has not bootstrapped. A node that is not listed, such as a
/// read replica, has no say in that.
fn bootstrap_reason(cx: &Context, listed: &BTreeSet<NodeId>, state: InitialState) -> Reason {
    let peers = || listed.iter().copied().filter(|id| *id != cx.id);
    let recent = |id| cx.peer(id).recent_handshake();
    let lists_others = |handshake: &Handshake| match &handshake.configured_ids {
        Some(theirs) => theirs != listed,
        None => handshake.disk_identity.bootstrap.ids() != *listed,
    };
    let disagreeing = peers().find(|id| recent(*id).is_some_and(lists_others));
    let silent = peers().find(|id| recent(*id).is_none());
    let is_edited = !cx.settings.peers.is_empty() && listed_ids(&cx.settings) != *listed;
    if is_edited && let Some(id) = disagreeing.or(silent) {
        return Reason::EarlierPeerList(id);
    }
    if let Some(id) = disagreeing {
        return Reason::OtherPeerList(id);
    }
    if let Some(id) = silent {
        return Reason::SilentPeer(id);
    }
    match initial_states::find_difference(cx, listed, state) {
        Some((id, other)) => Reason::OtherInitialState(id, other),
        None => Reason::Bootstrapping,
    }
}

/// Why this node keeps away from the cluster of a peer.
fn distrust(
    cx: &Context,
    (own, origin): (&DiskIdentity, StateOrigin),
    peer: NodeId,
    handshake: &Handshake,
) -> Option<Reason> {
    let theirs = &handshake.disk_identity;
    if !theirs.is_admitted() || cx.known_leader().is_some() {
        None
    } else if !may_belong_to(own, theirs) {
        Some(Reason::ForeignPeer(peer))
    } else if !own.is_admitted() && !successors::may_join(cx, own, theirs) {
        Some(match successors::rival(cx, theirs) {
            Some(rival) => Reason::ContestedRecovery(peer, rival),
            None => Reason::UnconfirmedRecovery(peer),
        })
    } else {
        let would_overwrite = handshake.leader.is_some() && !origin.allows(cx.id, theirs);
        (cx.is_joining() && would_overwrite).then_some(Reason::ProtectsState(peer, origin))
    }
}

fn no_leader(cx: &Context) -> Reason {
    if cx.snapshot_kind.can_be_salvaged() {
        Reason::NoLeaderForDatabase
    } else {
        Reason::NoLeader
    }
}

fn is_catching_up(cx: &Context, own: &DiskIdentity, book: &AddressBook) -> bool {
    let is_new = own.cluster_id.is_some() && cx.is_joining()
        || book
            .incarnation(cx, cx.id)
            .is_some_and(|incarnation| incarnation.origin != Origin::Bootstrap);
    // After a restart, a voter learns only from a leader that its promotion is committed.
    let is_leaderless_voter = cx.known_leader().is_none() && cx.votes(cx.id) == Some(true);
    let has_its_role = book.is_promoted(cx) || book.is_read_replica(cx, cx.id);
    is_new && !is_leaderless_voter && !has_its_role && !book.is_removed()
}

/// Logs each condition once, when it begins.
#[derive(Default)]
pub(super) struct Warnings {
    /// The nodes of other clusters, and when each was last heard.
    foreign_peers: NodeMap<Duration>,
    /// The latest such node that runs beside the peer with the same id, whose handshakes must not
    /// end the report.
    stranger: Option<(NodeId, Duration)>,
    pub(super) has_short_peer_list: bool,
    reason: Option<Reason>,
    /// When to log the reason. Most waits end before that. `None` once it is logged.
    log_at: Option<Duration>,
}

pub(super) fn is_remembered(cx: &Context, heard: Duration) -> bool {
    cx.since(heard) <= times::STRANGER_TIMEOUTS * cx.election_timeout()
}

fn warn_of_second_cluster(cx: &Context, peer: NodeId) {
    warn!(
        event = "other_founding",
        node = cx.id.0,
        peer = peer.0,
        remedy = CHOOSE_CLUSTER
    );
}

impl Warnings {
    pub(super) fn foreign_peer(&self, cx: &Context) -> Option<NodeId> {
        let peers = self.foreign_peers.iter().map(|(id, at)| (*id, *at));
        let mut heard = peers.chain(self.stranger);
        heard.find_map(|(id, at)| is_remembered(cx, at).then_some(id))
    }

    /// The same, or one that a peer has heard, so that it does not matter which member the operator
    /// asks.
    pub(super) fn other_cluster(&self, cx: &Context) -> Option<NodeId> {
        let mut recent = cx
            .handshakes
            .values()
            .filter(|(_, at)| is_remembered(cx, *at));
        let reported =
            || recent.find_map(|(handshake, _)| handshake.process.as_ref()?.foreign_peer);
        self.foreign_peer(cx).or_else(reported)
    }

    pub(super) fn peer_checked(&mut self, cx: &Context, peer: NodeId, is_foreign: bool) {
        if !is_foreign {
            self.foreign_peers.remove(&peer);
        } else if self.foreign_peers.insert(peer, cx.now).is_none() {
            warn_of_second_cluster(cx, peer);
        }
    }

    pub(super) fn stranger_heard(&mut self, cx: &Context, id: NodeId) {
        let previous = self.stranger.replace((id, cx.now));
        if !previous.is_some_and(|(_, at)| is_remembered(cx, at)) {
            warn_of_second_cluster(cx, id);
        }
    }

    pub(super) fn poll(&mut self, cx: &Context, reason: Option<Reason>, book: &AddressBook) {
        if reason != self.reason {
            self.reason = reason;
            self.log_at = Some(cx.now + times::HANDSHAKE_TIMEOUTS * cx.election_timeout());
        }
        if let Some(reason) = reason
            && self.log_at.take_if(|at| *at <= cx.now).is_some()
        {
            info!(
                event = "waiting",
                node = cx.id.0,
                reason = reason.to_string()
            );
        }
        let is_short = !cx.is_joining()
            && configured_ids(&cx.settings)
                .is_some_and(|ids| ids.contains(&cx.id) && !is_majority(&ids, &book.voter_ids(cx)));
        if is_short && !self.has_short_peer_list {
            let remedy = "list all voters as peers: the listed nodes would bootstrap a second cluster if they lost their disks";
            warn!(event = "short_peer_list", node = cx.id.0, remedy);
        }
        self.has_short_peer_list = is_short;
    }
}
