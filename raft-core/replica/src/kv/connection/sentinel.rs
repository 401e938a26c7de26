//! `SENTINEL`: clients that know one member find the leader, and another member when theirs is gone.

use crate::kv::call::Call;
use crate::kv::reply::Reply;

/// The members as clients reach them.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// The name of the cluster. Clients ask for it.
    pub cluster: String,
    /// The host and the port of the store on each member.
    pub addresses: Vec<(String, u16)>,
    /// The place of the leader in this list. Any member takes any command, but the leader answers first.
    pub leader: usize,
}

impl Members {
    fn describe(&self, name: &str, place: usize, flags: &str) -> Reply {
        let (host, port) = self.addresses.get(place).cloned().unwrap_or_default();
        let others = self.addresses.len().saturating_sub(1).to_string();
        let quorum = (self.addresses.len() / 2 + 1).to_string();
        let facts = [
            ("name", name),
            ("ip", &host),
            ("port", &port.to_string()),
            ("flags", flags),
            // Each member takes writes, so none of them is a mere copy.
            ("num-slaves", "0"),
            ("num-other-sentinels", &others),
            ("quorum", &quorum),
        ];
        let facts = facts.map(|(name, fact)| (Reply::text(name), Reply::text(fact)));
        Reply::Map(facts.into())
    }

    fn leader(&self) -> Reply {
        self.describe(&self.cluster, self.leader, "master")
    }
}

pub(super) fn answer(call: &Call) -> Reply {
    let Some(members) = call.members else {
        return Reply::error("ERR this member does not know the addresses of the others");
    };
    let is_known = call.arguments.at(2) == members.cluster.as_bytes();
    match (call.word(1).as_str(), call.arguments.len()) {
        ("MASTERS", 2) => Reply::Array(vec![members.leader()]),
        ("GET-MASTER-ADDR-BY-NAME", 3) => match members.addresses.get(members.leader) {
            Some((host, port)) if is_known => {
                Reply::Array(vec![Reply::text(host), Reply::text(&port.to_string())])
            }
            _ => Reply::Aborted,
        },
        ("MASTER" | "SENTINELS" | "REPLICAS" | "SLAVES", 3) if !is_known => {
            Reply::error("ERR No such master with that name")
        }
        ("MASTER", 3) => members.leader(),
        ("REPLICAS" | "SLAVES", 3) => Reply::Array(Vec::new()),
        ("SENTINELS", 3) => {
            let places = 0..members.addresses.len();
            let describe = |place| members.describe(&format!("member{place}"), place, "sentinel");
            Reply::Array(places.map(describe).collect())
        }
        _ => super::own::unknown_subcommand(call),
    }
}
