//! The replicated state machine, and what clients can ask of it.

use std::collections::BTreeMap;

use raft_core::{Failure, NodeId};
use serde::{Deserialize, Serialize};

use crate::Result;

/// A change of the state.
#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    /// Sets the value of a key.
    Put(String, String),
    /// Appends to the value of a key.
    Append(String, String),
    /// Removes a key.
    Delete(String),
}

/// A request of a client.
#[derive(Debug)]
pub enum Request {
    /// Changes the state. Only the leader accepts it.
    Write(Command),
    /// Reads a key, on any member.
    Get(String),
    /// Adds the voter with this address.
    Add(NodeId, String),
    /// Removes a member.
    Remove(NodeId),
}

/// The outcome of a request, with the value if it was a `Get` of a key that exists.
pub type Reply = std::result::Result<Option<String>, Failure>;

/// The state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Store(BTreeMap<String, String>);

impl Store {
    /// Applies a committed command. The result must be the same on every node.
    pub fn apply(&mut self, command: Command) {
        match command {
            Command::Put(key, value) => drop(self.0.insert(key, value)),
            Command::Append(key, value) => self.0.entry(key).or_default().push_str(&value),
            Command::Delete(key) => drop(self.0.remove(&key)),
        }
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<String> {
        self.0.get(key).cloned()
    }
}

/// Encodes a command or a state.
pub fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    Ok(postcard::to_vec(value)?)
}
