//! The list of peers, and how a host finds itself in it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use raft_core::NodeId;

use super::address::Listen;
use crate::PeerAddress;

/// A node and its address.
pub type Peer = (NodeId, PeerAddress);

/// The name of this host.
pub fn this_host() -> String {
    crate::system::host_name()
}

/// The id of this node: the given one, or else that of its host. With automatic scaling, an
/// unlisted host is added to the peers.
pub fn identify(peers: &mut Vec<Peer>, given: Option<u64>, scales: bool) -> Option<NodeId> {
    if scales {
        let next = next_in_series(peers, &this_host());
        peers.extend(next.filter(|(id, _)| given.is_none_or(|own| own == id.0)));
    }
    given.map(NodeId).or_else(|| own_id(peers, &this_host()))
}

/// The address that the peers list for a node, unless it is a host name.
pub fn listed_address(peers: &[Peer], id: NodeId) -> Option<Listen> {
    let mut own = peers.iter().filter(|(listed, _)| *listed == id);
    own.find_map(|(_, address)| Listen::of_peer(address))
}

/// Fails if two nodes have the same address.
pub fn check_distinct(peers: &[Peer]) -> Result<(), String> {
    let mut seen = BTreeMap::new();
    for (id, address) in peers {
        if let Some(other) = seen.insert(address.to_string(), id)
            && other != id
        {
            return Err(format!(
                "nodes {other} and {id} have the same address, {address}: give each its own"
            ));
        }
    }
    Ok(())
}

/// Whether `HOST:PORT` refers to this host. Either name may have additional labels, so the pod
/// `raft-0` matches `raft-0.raft:7400`.
pub fn is_at(address: &str, host: &str) -> bool {
    let name = address.rsplit_once(':').map_or(address, |(name, _)| name);
    let mut labels = name.split('.').zip(host.split('.'));
    name.parse::<IpAddr>().is_err() && labels.all(|(one, other)| one.eq_ignore_ascii_case(other))
}

/// The id of the only peer that has the name of this host.
fn own_id(peers: &[Peer], host: &str) -> Option<NodeId> {
    let mut here = peers
        .iter()
        .filter(|(_, address)| is_at(&address.to_string(), host));
    match (here.next(), here.next()) {
        (Some((id, _)), None) => Some(*id),
        _ => None,
    }
}

/// The entry of an unlisted host whose name continues those of the peers. If each peer `N` is at
/// `raft-N.raft:7400`, the host `raft-3` is node 3 at `raft-3.raft:7400`. So all replicas of a
/// service can share their options.
fn next_in_series(peers: &[Peer], host: &str) -> Option<Peer> {
    let label = host.split('.').next()?.to_ascii_lowercase();
    let stem = label.trim_end_matches(|c: char| c.is_ascii_digit());
    let id: u64 = label.strip_prefix(stem)?.parse().ok()?;
    let suffix = |(other, address): &Peer| {
        let address = address.to_string().to_ascii_lowercase();
        let rest = address.strip_prefix(&format!("{stem}{other}"))?;
        (other.0 != id && rest.starts_with(['.', ':'])).then(|| rest.to_owned())
    };
    let first = suffix(peers.first()?)?;
    let is_series = peers
        .iter()
        .all(|peer| suffix(peer).as_ref() == Some(&first));
    let address = format!("{label}{first}").parse().ok()?;
    is_series.then_some((NodeId(id), address))
}

/// Parses `ID=HOST:PORT`.
pub fn parse_peer(text: &str) -> Result<Peer, String> {
    let peer = text.split_once('=');
    let Some((id, address)) =
        peer.and_then(|(id, address)| Some((id.trim().parse().ok()?, address)))
    else {
        return Err(format!(
            "`{text}` is not a valid peer: use ID=HOST:PORT, such as 2=10.0.0.2:7400"
        ));
    };
    let address = address.trim().parse();
    Ok((
        NodeId(id),
        address.map_err(|error| format!("node {id}: {error}"))?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_finds_itself_by_its_name() {
        let list = "0=raft-1.raft:1 1=raft-10.raft:1 2=db.east:1 3=db.west:1 4=10.0.0.1:1 5=b:1";
        let peers = crate::input::list(list, parse_peer).expect("a list");
        let find = |host| own_id(&peers, host).map(|id| id.0);
        assert_eq!(
            ["raft-1", "RAFT-10", "db.west", "b.example"].map(find),
            [0, 1, 3, 5].map(Some)
        );
        assert_eq!(["raft", "db", "10", ""].map(find), [None; 4]);
    }

    #[test]
    fn an_unlisted_host_continues_the_series_of_the_peers() {
        for (list, host, expected) in [
            ("0=db-0.db:1 1=db-1.db:1", "db-12", "12=db-12.db:1"),
            ("1=raft1:1 2=raft2:1", "RAFT4.example", "4=raft4:1"),
            ("1=raft1:1 2=raft2:1", "raft2", ""),
            ("1=raft1:1 2=raft2:1", "other4", ""),
            ("1=raft1:1 2=raft2:1", "raft", ""),
            ("1=raft1:1 2=raft2:2", "raft4", ""),
            ("1=raft0:1 2=raft1:1", "raft4", ""),
            ("1=raft11:1", "raft4", ""),
            ("1=10.0.0.1:1", "4", ""),
        ] {
            let peers = crate::input::list(list, parse_peer).expect("a list");
            let next = next_in_series(&peers, host).map(|(id, at)| format!("{id}={at}"));
            assert_eq!(next.unwrap_or_default(), expected, "{list} {host}");
        }
    }
}
