//! `SENTINEL`, which lets a client that knows one member find the leader, and fail over to another member.

use crate::kv::call::Call;
use crate::kv::reply::Reply;

pub(super) fn reply(call: &Call) -> Reply {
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
            let indexes = 0..members.addresses.len();
            let describe = |index| members.describe(&format!("member{index}"), index, "sentinel");
            Reply::Array(indexes.map(describe).collect())
        }
        _ => call.unknown_subcommand(),
    }
}
