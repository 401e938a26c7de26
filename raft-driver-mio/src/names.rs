//! The names of roles and reasons in logs and in JSON.

use raft_replica::member::snake_case;

/// A role: its name in snake case in JSON, its number in datagrams.
pub(crate) mod role {
    use raft_core::RoleKind;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    const ROLES: [RoleKind; 4] = [
        RoleKind::Follower,
        RoleKind::PreCandidate,
        RoleKind::Candidate,
        RoleKind::Leader,
    ];

    pub(crate) fn serialize<S: Serializer>(role: &RoleKind, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            to.serialize_str(&super::snake_case(role))
        } else {
            role.serialize(to)
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<RoleKind, D::Error> {
        if !from.is_human_readable() {
            return RoleKind::deserialize(from);
        }
        let name = String::deserialize(from)?;
        ROLES
            .into_iter()
            .find(|role| super::snake_case(role) == name)
            .ok_or_else(|| D::Error::custom(format!("`{name}` is no role")))
    }
}
