//! The peers of a node: their addresses, and their latest answers.

use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;

use crate::address::{PeerAddress, reachable_as};
use crate::rate::RateLimit;
use crate::transport::{PeerReport, Pieces};

/// How many answers to stale frames a peer gets a second, so that replayed datagrams cost it next to nothing.
const MAX_ANSWERS: u32 = 10;
/// How many reports a peer gets a second, and how often this node asks for reports.
const MAX_REPORTS: u32 = 20;
/// The minimum interval between two lookups of a name.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(5);
const SECOND: Duration = Duration::from_secs(1);

/// A peer, as an endpoint sees it.
#[derive(Debug)]
pub struct Peer {
    /// Its id.
    pub id: NodeId,
    /// Its configured address, or host name and port.
    pub name: PeerAddress,
    /// The address to which our socket sends.
    pub address: Option<SocketAddr>,
    /// When the last fresh datagram of this peer arrived.
    pub last_received: Option<Duration>,
    /// How often it was heard again after a silence.
    pub(crate) contact: u32,
    /// Whether it was removed from the cluster.
    pub(crate) is_former: bool,
    /// Whether it got a datagram since our challenges were renewed.
    pub(crate) was_contacted: bool,
    /// Whether its address comes from a call.
    pub(crate) is_caller: bool,
    /// When it became a peer.
    added: Duration,
    /// Where its last fresh datagram came from.
    source: Option<SocketAddr>,
    /// Its latest report, and when it came.
    pub report: Option<(Duration, PeerReport)>,
    pub(crate) hello: Pieces,
    answers: RateLimit,
    reports: RateLimit,
    resolve_started: Option<Duration>,
    is_resolving: bool,
    /// Whether `address` still belongs to an earlier name.
    is_renamed: bool,
}

impl Peer {
    fn new(id: NodeId, name: &PeerAddress, listen: SocketAddr, now: Duration) -> Peer {
        Peer {
            id,
            name: name.clone(),
            address: match name {
                PeerAddress::Address(address) => reachable_as(*address, listen),
                PeerAddress::Name { .. } => None,
            },
            last_received: None,
            contact: 0,
            is_former: false,
            was_contacted: false,
            is_caller: false,
            added: now,
            source: None,
            report: None,
            hello: Pieces::default(),
            answers: RateLimit::default(),
            reports: RateLimit::default(),
            resolve_started: None,
            is_resolving: false,
            is_renamed: false,
        }
    }

    /// Whether `source` is not the configured address.
    pub(crate) fn is_elsewhere(&self, source: SocketAddr) -> bool {
        self.address
            .is_some_and(|address| (address.ip(), address.port()) != (source.ip(), source.port()))
    }

    /// Whether this node sends to it. The address of a former member may belong to another node by now, even to this one. So a
    /// former member must call first. Then it hears that it was removed.
    /// A call may be a recording, so a caller must be heard once, too.
    pub(crate) fn is_there(&self, listen: SocketAddr, silence: Duration, now: Duration) -> bool {
        self.address != Some(listen)
            && (!self.is_former || self.is_heard_within(silence, now))
            && (!self.is_caller || self.last_received.is_some())
    }

    /// Whether a fresh datagram has arrived within this time.
    pub fn is_heard_within(&self, time: Duration, now: Duration) -> bool {
        self.last_received
            .is_some_and(|at| now.saturating_sub(at) < time)
    }

    /// For how long it has not answered.
    pub(crate) fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.last_received.unwrap_or(self.added))
    }

    /// Whether this peer's stale frame may be answered, within its rate limit.
    pub(crate) fn may_get_answer(&mut self, now: Duration) -> bool {
        self.answers.allows(MAX_ANSWERS, SECOND, now)
    }

    /// Whether this peer's request for a report is within its rate limit.
    pub(crate) fn may_get_report(&mut self, now: Duration) -> bool {
        self.reports.allows(MAX_REPORTS, SECOND, now)
    }

    /// Changes the configured address. True if the address to send to changed too; a name must be looked up first.
    pub(crate) fn move_to(&mut self, name: &PeerAddress, listen: SocketAddr) -> bool {
        if self.name == *name {
            return false;
        }
        self.name = name.clone();
        self.is_caller = false;
        self.resolve_started = None;
        match name {
            PeerAddress::Address(address) => {
                self.is_renamed = false;
                let before = self.address;
                self.address = reachable_as(*address, listen);
                self.address != before
            }
            PeerAddress::Name { .. } => {
                self.is_renamed = true;
                false
            }
        }
    }

    /// The host name and port to look up, if a lookup is due: at the start, after a change of the name, and while the
    /// peer is silent for `silence` or longer.
    pub(crate) fn name_to_resolve(
        &mut self,
        now: Duration,
        silence: Duration,
    ) -> Option<(String, u16)> {
        let PeerAddress::Name { host, port } = &self.name else {
            return None;
        };
        let within =
            |at: Option<Duration>, time| at.is_some_and(|at| now.saturating_sub(at) < time);
        if self.is_resolving
            || within(self.resolve_started, RESOLVE_INTERVAL)
            || !self.is_renamed && within(self.last_received, silence)
        {
            return None;
        }
        self.resolve_started = Some(now);
        self.is_resolving = true;
        Some((host.clone(), *port))
    }

    pub(crate) fn resolver_answered(&mut self) {
        self.is_resolving = false;
    }

    /// Takes the addresses of the name. If a silent peer has several, each lookup selects the next one. True if the
    /// address changed.
    pub(crate) fn resolved(&mut self, addresses: &[SocketAddr], listen: SocketAddr) -> bool {
        let usable: Vec<_> = addresses
            .iter()
            .filter_map(|address| reachable_as(*address, listen))
            .collect();
        let current = self.address.filter(|_| !self.is_renamed);
        self.is_renamed &= usable.is_empty();
        let next = match current.and_then(|now| usable.iter().position(|a| *a == now)) {
            Some(current) => usable.get(current + 1).or(usable.first()),
            None => usable.first(),
        };
        match next {
            Some(next) if self.address != Some(*next) => {
                self.address = Some(*next);
                true
            }
            Some(_) | None => false,
        }
    }
}

/// All peers, by ascending id.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    list: Vec<Peer>,
    report_requests: RateLimit,
}

impl Peers {
    /// Replaces the peers. Returns those that are new or have a new address to send to; a name must be looked up first.
    pub(crate) fn set(
        &mut self,
        peers: &[(NodeId, PeerAddress)],
        listen: SocketAddr,
        now: Duration,
    ) -> Vec<NodeId> {
        let stays = |peer: &Peer| peers.iter().any(|(id, _)| *id == peer.id);
        self.list.retain(stays);
        let mut moved = Vec::new();
        for (id, name) in peers {
            let is_moved = match self.list.binary_search_by_key(id, |peer| peer.id) {
                Ok(index) => {
                    let peer = self.list.get_mut(index);
                    peer.is_some_and(|peer| peer.move_to(name, listen))
                }
                Err(index) => {
                    self.list.insert(index, Peer::new(*id, name, listen, now));
                    true
                }
            };
            if is_moved {
                moved.push(*id);
            }
        }
        moved
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Peer> {
        let index = self.list.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.list.get(index)
    }

    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        let index = self.list.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.list.get_mut(index)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.list.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Peer> {
        self.list.iter_mut()
    }

    /// The peers that are configured to be at an address. There may be two while one replaces the other.
    #[cfg(feature = "quic")]
    pub(crate) fn at(&self, source: SocketAddr) -> impl Iterator<Item = &Peer> {
        let is_there = move |peer: &&Peer| peer.address.is_some() && !peer.is_elsewhere(source);
        self.list.iter().filter(is_there)
    }

    /// The peer whose datagrams come from an address that is not the configured one.
    #[cfg(feature = "quic")]
    pub(crate) fn elsewhere(&self, source: SocketAddr) -> Option<NodeId> {
        let is_it = |peer: &&Peer| peer.source == Some(source) && peer.is_elsewhere(source);
        self.list.iter().find(is_it).map(|peer| peer.id)
    }

    /// The ids of some peers.
    pub(crate) fn ids(&self, which: impl Fn(&Peer) -> bool) -> Vec<NodeId> {
        let peers = self.list.iter().filter(|peer| which(peer));
        peers.map(|peer| peer.id).collect()
    }

    /// Whether the peers may be asked for reports, within the rate limit.
    pub(crate) fn may_request_reports(&mut self, now: Duration) -> bool {
        self.report_requests.allows(MAX_REPORTS, SECOND, now)
    }

    /// Records a fresh datagram of a peer. True if it is the first one. A gap of `silence` begins a new contact.
    pub(crate) fn heard(
        &mut self,
        from: NodeId,
        source: SocketAddr,
        silence: Duration,
        now: Duration,
    ) -> bool {
        let Some(peer) = self.get_mut(from) else {
            return false;
        };
        peer.source = Some(source);
        let before = peer.last_received.replace(now);
        if before.is_some_and(|before| now.saturating_sub(before) >= silence) {
            peer.contact += 1;
        }
        before.is_none()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    const ME: &str = "127.0.0.1:7400";

    fn peer(name: &str) -> Peer {
        let name = name.parse().expect("an address");
        let mut peers = Peers::default();
        peers.set(
            &[(NodeId(2), name)],
            ME.parse().expect("an address"),
            Duration::ZERO,
        );
        peers.list.remove(0)
    }

    fn addresses(list: &[&str]) -> Vec<SocketAddr> {
        list.iter()
            .map(|a| a.parse().expect("an address"))
            .collect()
    }

    #[test]
    fn stale_frames_get_ten_answers_a_second() {
        let mut peer = peer("127.0.0.1:7401");
        let now = Duration::ZERO;
        let answered = (0..1000).filter(|_| peer.may_get_answer(now)).count();
        assert_eq!(answered, 10);
        assert!(!peer.may_get_answer(now + Duration::from_millis(999)));
        assert!(peer.may_get_answer(now + Duration::from_millis(1000)));
    }

    #[test]
    fn a_silent_name_is_resolved_again_and_a_heard_one_is_not() {
        let mut peer = peer("host.example:7401");
        let silence = Duration::from_secs(1);
        let now = Duration::ZERO;
        assert!(peer.name_to_resolve(now, silence).is_some());
        peer.resolver_answered();
        assert!(peer.name_to_resolve(now, silence).is_none());
        let later = now + RESOLVE_INTERVAL;
        peer.last_received = Some(later);
        assert!(peer.name_to_resolve(later, silence).is_none());
        assert!(peer.name_to_resolve(later + silence, silence).is_some());
    }

    #[test]
    fn a_name_is_not_asked_for_again_before_there_is_an_answer() {
        let mut peer = peer("host.example:7401");
        let now = Duration::ZERO;
        let ask =
            |peer: &mut Peer, after| peer.name_to_resolve(now + after, Duration::ZERO).is_some();
        assert!(ask(&mut peer, Duration::ZERO));
        assert!(!ask(&mut peer, RESOLVE_INTERVAL * 1000));
        peer.resolver_answered();
        assert!(ask(&mut peer, RESOLVE_INTERVAL * 1000));
    }

    #[test]
    fn an_address_is_never_resolved() {
        assert!(
            peer("127.0.0.1:7401")
                .name_to_resolve(Duration::ZERO, Duration::ZERO)
                .is_none()
        );
    }

    #[test]
    fn the_addresses_of_a_silent_name_are_tried_in_turn() {
        let mut peer = peer("host.example:7401");
        let listen = ME.parse().expect("an address");
        let both = addresses(&["[::1]:7401", "127.0.0.2:7401", "127.0.0.3:7401"]);
        assert!(peer.resolved(&both, listen));
        assert_eq!(peer.address, Some(both[1]));
        assert!(peer.resolved(&both, listen));
        assert_eq!(peer.address, Some(both[2]));
        assert!(peer.resolved(&both, listen));
        assert_eq!(peer.address, Some(both[1]));
        assert!(!peer.resolved(&addresses(&["[::1]:7401"]), listen));
        assert!(!peer.resolved(&[], listen));
        assert_eq!(
            peer.address,
            Some(both[1]),
            "an address that worked once is kept"
        );
    }
}
