//! Redis Sentinel, which lets a client that knows some members find the leader, and follow it
//! through a failover.

use crate::call::Call;
use crate::now::{Leader, Members};
use crate::reply::Reply;
use crate::store::REDIS_VERSION;

/// The channel on which a sentinel announces a new master.
pub(super) const SWITCH_CHANNEL: &[u8] = b"+switch-master";

/// The port through which a client has connected. Some libraries require `ROLE` to say `sentinel`
/// on a sentinel and `master` on the server that it names, so one port cannot be both for them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Port {
    Store,
    /// `offset` is the difference from the store's port, which is assumed to be the same on all
    /// members.
    Sentinel {
        offset: i32,
    },
}

/// The leader as a client has last heard of it.
#[derive(Debug)]
pub(super) struct Master {
    leader: Leader,
    address: (String, u16),
}

impl Master {
    pub(super) fn current(members: Option<&Members>, leader: Leader) -> Option<Master> {
        let address = members?.addresses.get(members?.leader)?.clone();
        Some(Master { leader, address })
    }

    /// Returns the message for [`SWITCH_CHANNEL`], if the client's knowledge is outdated.
    ///
    /// A new leader is announced even if the address stays the same. That happens on a member that
    /// does not know the addresses of the others, and a client that had its address from the failed
    /// member would otherwise stay there.
    pub(super) fn update(&mut self, members: Option<&Members>, leader: Leader) -> Option<String> {
        let address = members?.addresses.get(members?.leader)?;
        let is_same = leader == self.leader && *address == self.address;
        if is_same || !matches!(leader, Leader::Known(_)) {
            return None;
        }
        let new = Master::current(members, leader)?;
        let (old_host, old_port) = std::mem::replace(self, new).address;
        let name = &members?.cluster;
        let (host, port) = &self.address;
        Some(format!("{name} {old_host} {old_port} {host} {port}"))
    }
}

/// `SENTINEL`
pub(super) fn reply(call: &Call, leader: Leader, port: Port) -> Reply {
    let Some(members) = call.members else {
        return Reply::error("ERR this member does not know the addresses of the others");
    };
    let is_known = call.arguments.at(2) == members.cluster.as_bytes();
    let flags = match leader {
        Leader::Lost => "s_down,o_down,master",
        _ => "master",
    };
    let master = || describe(members, &members.cluster, members.leader, 0, flags);
    match (call.word(1).as_str(), call.arguments.len()) {
        ("MASTERS", 2) => Reply::Array(vec![master()]),
        ("GET-MASTER-ADDR-BY-NAME", 3) => match members.addresses.get(members.leader) {
            Some((host, port)) if is_known && leader != Leader::Lost => {
                Reply::Array(vec![Reply::text(host), Reply::text(&port.to_string())])
            }
            _ => Reply::Aborted,
        },
        ("MASTER" | "SENTINELS" | "REPLICAS" | "SLAVES", 3) if !is_known => {
            Reply::error("ERR No such master with that name")
        }
        ("MASTER", 3) => master(),
        ("REPLICAS" | "SLAVES", 3) => Reply::Array(Vec::new()),
        ("SENTINELS", 3) => {
            let offset = match port {
                Port::Store => 0,
                Port::Sentinel { offset } => offset,
            };
            let sentinel = |at| describe(members, &format!("member{at}"), at, offset, "sentinel");
            // As in Redis, the list omits this sentinel, which is the first member.
            Reply::Array((1..members.addresses.len()).map(sentinel).collect())
        }
        _ => call.unknown_subcommand(),
    }
}

/// Describes the member at `index`. `offset` is added to its port.
fn describe(members: &Members, name: &str, index: usize, offset: i32, flags: &str) -> Reply {
    let (host, port) = members.addresses.get(index).cloned().unwrap_or_default();
    let port = u16::try_from(i32::from(port).saturating_add(offset)).unwrap_or(port);
    let others = members.addresses.len().saturating_sub(1).to_string();
    let quorum = (members.addresses.len() / 2 + 1).to_string();
    let facts = [
        ("name", name),
        ("ip", &host),
        ("port", &port.to_string()),
        ("flags", flags),
        // Every member accepts writes, so none is reported as a replica.
        ("num-slaves", "0"),
        ("num-other-sentinels", &others),
        ("quorum", &quorum),
    ];
    let facts = facts.map(|(name, fact)| (Reply::text(name), Reply::text(fact)));
    Reply::Map(facts.into())
}

/// `ROLE`
pub(super) fn role(call: &Call, port: Port) -> Reply {
    let names = call.members.map(|members| Reply::text(&members.cluster));
    Reply::Array(match port {
        Port::Store => vec![
            Reply::text("master"),
            Reply::Integer(0),
            Reply::Array(Vec::new()),
        ],
        Port::Sentinel { .. } => {
            vec![Reply::text("sentinel"), Reply::Array(Vec::from_iter(names))]
        }
    })
}

/// `INFO` on the sentinel port. It does not read the store, so it needs no leader.
pub(super) fn info(call: &Call, leader: Leader) -> Reply {
    let master = call.members.and_then(|members| {
        let (host, port) = members.addresses.get(members.leader)?;
        let name = &members.cluster;
let sentinels = members.addresses.len();
        let status = if leader == Leader::Lost { "odown" } else { "ok" };
        Some(format!(
            "master0:name={name},status={status},address={host}:{port},slaves=0,sentinels={sentinels}\r\n"
        ))
    });
    let master = master.unwrap_or_default();
    Reply::Text(format!(
        "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\n{master}"
    ))
}
