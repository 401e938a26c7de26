//! Builds a node's status from the member and the network.

use std::net::SocketAddr;

use raft_core::NodeId;
use raft_net::Peer;
use raft_replica::member::{Member, Timings, snake_case};

use super::network::Network;
use crate::clock::Instant;
use crate::status::{Leadership, LogStatus, Lost, PeerStatus, Status};

/// Collects the parts of the status that only the node's thread can access.
pub(super) fn of(member: &Member, network: &Network, started: Instant, turns: Timings) -> Status {
    let now = Instant::now();
    let view = member.view();
    let mut stats = member.stats();
    let state = member.state();
    let config = &member.settings().config;
    let leader = view.leader;
    let address_of = |id| match network.endpoint.peers().find(|peer| peer.id == id) {
        Some(peer) => peer.address,
        None => (id == config.id()).then_some(network.listen),
    };
    if let Some(log) = &mut stats.log {
        add_own_address(log, config.id(), network.listen);
    }
    // Even an idle peer sends a datagram at least every three election timeouts.
    let is_heard = |id| {
        let within = config.election_timeout() * 4;
        network
            .endpoint
            .peers()
            .any(|peer| peer.id == id && peer.is_heard_within(within, now.since_start()))
    };
    let socket = &network.socket;
    let tcp = network.socket.tcp.as_ref();
    Status {
        cluster: member.settings().cluster.clone(),
        node_id: config.id(),
        pid: std::process::id(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        listen: network.listen,
        tcp: tcp.is_some(),
        role: view.role,
        term: view.term,
        leadership: view.tenure.map(|tenure| Leadership {
            term: tenure.term,
            predecessor_stopped: tenure.predecessor_stopped,
            confirmed: tenure.confirmed,
            may_start: Instant::at(tenure.may_start),
        }),
        lost: view.lost.map(|(term, reason)| Lost {
            term,
            reason: snake_case(reason),
        }),
        leader,
        leader_address: leader.and_then(address_of),
        round: state.round(),
        voted_for: view.voted_for,
        paused: stats.paused,
        fit: stats.fit,
        handing_over: view.handing_over,
        witness: config.witness(),
        isolated: socket.is_isolated,
        uptime_seconds: now.saturating_duration_since(started).as_secs_f64(),
        datagrams_sent: socket.sent.datagrams,
        datagrams_received: socket.received.datagrams,
        bytes_sent: socket.sent.bytes + tcp.map_or(0, |tcp| tcp.bytes_sent),
        bytes_received: socket.received.bytes + tcp.map_or(0, |tcp| tcp.bytes_received),
        dropped: network.endpoint.drops().counts(),
        peers: of_peers(member, network, now),
        sync_seconds: stats.sync_seconds,
        loop_seconds: turns,
        voters: state.membership().voters().count(),
        voters_reachable: member.voters_reachable(is_heard),
        needed_election_timeout_seconds: stats
            .needed_election_timeout
            .map(|timeout| timeout.as_secs_f64()),
        leader_changes: stats.leader_changes,
        elections: stats.elections,
        conditions: stats.conditions,
        log: stats.log,
        ..Status::default()
    }
}

/// Shows the listening address if the log has none for this node.
fn add_own_address(log: &mut LogStatus, id: NodeId, listen: SocketAddr) {
    for own in log.members.iter_mut().filter(|member| member.id == id) {
        own.address.get_or_insert_with(|| listen.to_string());
    }
}

fn of_peers(member: &Member, network: &Network, now: Instant) -> Vec<PeerStatus> {
    // The entries are large, so growing the list step by step would cost as much as filling it.
    let mut peers = Vec::with_capacity(network.endpoint.peers().count());
    let current = network
        .endpoint
        .peers()
        .filter(|peer| !member.is_former_member(peer.id));
    peers.extend(current.map(|peer| of_peer(member, peer, now)));
    peers
}

fn of_peer(member: &Member, peer: &Peer, now: Instant) -> PeerStatus {
    let seconds_since = |at| now.since_start().saturating_sub(at).as_secs_f64();
    let contact = member.contact(peer.id);
    PeerStatus {
        id: peer.id,
        name: peer.name.to_string(),
        address: peer.address,
        carrier: peer.carrier,
        last_received_seconds: peer.last_received.map(seconds_since),
        last_ack_seconds: contact
            .and_then(|contact| contact.acknowledged)
            .map(seconds_since),
        rtt_seconds: contact
            .map(|contact| contact.round_trips)
            .unwrap_or_default(),
        reported: peer.report.as_ref().map(|(at, report)| Status {
            age_seconds: seconds_since(*at),
            ..report.clone().into()
        }),
    }
}
