//! Describes leadership events to child processes and hooks, as environment variables and, for
//! hooks, as a line of JSON.

use std::path::{Path, absolute};

use raft_core::Term;
use raft_driver_mio::{Handle, Settings, Status};
use serde_json::{Map, Value, json};

use crate::member::description::Description;

/// The schema version of the JSON object. It increases when a field is removed or changes its
/// meaning, but not when one is added.
const SCHEMA: u32 = 1;

/// The variables that are passed to child processes and hooks, and that do not correspond to
/// options.
pub(crate) const VARIABLES: [&str; 8] = [
    "RAFT_TERM",
    "RAFT_HOOK",
    "RAFT_EVENT",
    "RAFT_SEQ",
    "RAFT_NODE_ID",
    "RAFT_LEADER_ID",
    "RAFT_LEADER_ADDR",
    "RAFT_LEASE_SECONDS",
];

/// The reason for a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// This member is the leader of this term, and holds the lease.
    Leader(Term),
    /// Another member leads.
    Follower,
    /// No leader is known.
    NoLeader,
    /// This member stops.
    Stopping,
}

impl Event {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Event::Leader(_) => "leader",
            Event::Follower => "follower",
            Event::NoLeader => "no_leader",
            Event::Stopping => "stopping",
        }
    }

    /// The term of the lease, or else of `status`, which may already show a later term than the
    /// lease.
    pub(crate) fn term(self, status: &Status) -> Term {
        match self {
            Event::Leader(term) => term,
            Event::Follower | Event::NoLeader | Event::Stopping => status.term,
        }
    }
}

/// What all notifications of one member have in common.
#[derive(Clone, Debug)]
pub(crate) struct Notifier {
    cluster: String,
    state_dir: String,
}

impl Notifier {
    pub(crate) fn new(settings: &Settings) -> Notifier {
        // The child may run in another working directory.
        let state_dir: &Path = &settings.state_dir;
        let state_dir = absolute(state_dir).unwrap_or_else(|_| state_dir.to_owned());
        Notifier {
            cluster: settings.cluster.clone(),
            state_dir: state_dir.display().to_string(),
        }
    }

    /// A notification about `event`, which follows from `status`.
    pub(crate) fn notification(
        &self,
        node: &Handle,
        event: Event,
        status: &Status,
    ) -> Notification {
        let leader = match event {
            Event::Leader(_) => Some(node.id()),
            Event::Follower | Event::Stopping => status.leader,
            Event::NoLeader => None,
        };
        let members = status.log.iter().flat_map(|log| &log.members);
        let address = members
            .filter(|member| Some(member.id) == leader)
            .find_map(|member| member.address.as_ref());
        let Description {
            kv, password_file, ..
        } = Description::of(node);
        let fields = json!({
            "schema": SCHEMA,
            "event": event.name(),
            "seq": status.seq,
            "cluster": self.cluster,
            "node_id": node.id(),
            "term": event.term(status),
            "leader_id": leader,
            "leader_address": address,
            "lease_seconds": node.config().lease().unwrap_or_default().as_secs_f64(),
            "state_dir": self.state_dir,
            "kv": kv,
        });
        Notification {
            fields: match fields {
                Value::Object(fields) => fields,
                _ => Map::new(),
            },
            password_file,
        }
    }
}

pub(crate) struct Notification {
    /// The JSON object.
    fields: Map<String, Value>,
    /// This is only a variable, because it has the syntax of the option.
    password_file: Option<String>,
}

impl Notification {
    pub(crate) fn for_hook(mut self, hook: &str) -> Notification {
        self.fields.insert("hook".to_owned(), hook.into());
        self
    }

    /// The fields as variables. An unknown value is empty.
    pub(crate) fn variables(&self) -> Vec<(String, String)> {
        let fields = self.fields.iter().filter(|(name, _)| *name != "schema");
        let variable = |(name, value): (&String, &Value)| {
            let name = name.replace("leader_address", "leader_addr");
            let value = match value {
                Value::Null => String::new(),
                Value::String(text) => text.clone(),
                value => value.to_string(),
            };
            (format!("RAFT_{}", name.to_uppercase()), value)
        };
        let password_file = self
            .password_file
            .clone()
            .map(|path| ("RAFT_KV_PASSWORD_FILE".to_owned(), path));
        fields.map(variable).chain(password_file).collect()
    }

    /// One line of JSON.
    pub(crate) fn line(&self) -> String {
        format!("{}\n", Value::Object(self.fields.clone()))
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use super::*;

    #[test]
    fn the_state_directory_can_be_found_from_any_directory() {
        let listen = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let notifier = Notifier::new(&Settings::new("c", NodeId(1), listen, "state"));
        let here = std::env::current_dir().expect("a directory");
        assert_eq!(Path::new(&notifier.state_dir), here.join("state"));
    }
}
