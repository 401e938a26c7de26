//! Serializes a role as its snake-case name in JSON, and as a number in datagrams.

use raft_core::state::RoleKind;
use raft_replica::member::snake_case;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const ROLES: [RoleKind; 4] = [
    RoleKind::Follower,
    RoleKind::PreCandidate,
    RoleKind::Candidate,
    RoleKind::Leader,
];

pub fn serialize<S: Serializer>(role: &RoleKind, to: S) -> Result<S::Ok, S::Error> {
    if to.is_human_readable() {
        to.serialize_str(&snake_case(role))
    } else {
        role.serialize(to)
    }
}

pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<RoleKind, D::Error> {
    if !from.is_human_readable() {
        return RoleKind::deserialize(from);
    }
    let name = String::deserialize(from)?;
    ROLES
        .into_iter()
        .find(|role| snake_case(role) == name)
        .ok_or_else(|| D::Error::custom(format!("`{name}` is not a valid role")))
}
