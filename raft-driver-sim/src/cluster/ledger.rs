//! A state machine for testing members. It numbers its commands, which makes linearizability easy
//! to check, and can grow to any size.

use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_core::config::ConfigError;
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

use super::members::{Cluster, hash};
use super::setup::Setup;
use super::versions::is_old_binary;

/// The key under which a [divergence](super::divergence) is planted.
const DIVERGENT_KEY: u64 = u64::MAX;

/// A map of values, with a count and a hash of all applied commands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    pub(super) count: u64,
    pub(super) chain: u64,
    pub(super) values: BTreeMap<u64, String>,
}

/// A command of a [`Ledger`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Write(pub(super) u64, Effect);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Effect {
    Put(u64, String),
    Pad(String),
    Clear,
    Diverge(NodeId),
    Converge,
    /// Returns a result of this size.
    Fetch(usize),
}

/// The result of a [`Ledger`] command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredReceipt", into = "StoredReceipt")]
pub struct Receipt {
    pub(super) id: u64,
    /// How many commands have been applied, including this one.
    pub count: u64,
    padding: Padding,
}

/// Only the [binary](super::versions) that has stored a receipt can decode it.
#[derive(Serialize, Deserialize)]
struct StoredReceipt {
    id: u64,
    count: u64,
    #[serde(default, skip_serializing_if = "Padding::is_empty")]
    padding: Padding,
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    new: bool,
}

impl From<Receipt> for StoredReceipt {
    fn from(Receipt { id, count, padding }: Receipt) -> StoredReceipt {
        let new = !is_old_binary();
        StoredReceipt {
            id,
            count,
            padding,
            new,
        }
    }
}

impl TryFrom<StoredReceipt> for Receipt {
    type Error = &'static str;

    fn try_from(
        StoredReceipt {
            id,
            count,
            padding,
            new,
        }: StoredReceipt,
    ) -> Result<Receipt, Self::Error> {
        let receipt = Receipt { id, count, padding };
        (new != is_old_binary())
            .then_some(receipt)
            .ok_or("a result of the other binary")
    }
}

/// This many bytes when it is serialized.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
struct Padding(usize);

impl Padding {
    fn is_empty(&self) -> bool {
        self.0 == 0
    }
}

impl From<String> for Padding {
    fn from(text: String) -> Padding {
        Padding(text.len())
    }
}

impl From<Padding> for String {
    fn from(padding: Padding) -> String {
        "r".repeat(padding.0)
    }
}

impl Receipt {
    pub(super) fn new(id: u64, count: u64) -> Receipt {
        let padding = Padding::default();
        Receipt { id, count, padding }
    }
}

impl Write {
    /// Stores a value of this size.
    pub fn put(key: u64, bytes: usize) -> Write {
        Write(0, Effect::Put(key, "v".repeat(bytes)))
    }

    /// Occupies this many bytes in the log, but stores nothing.
    pub fn pad(bytes: usize) -> Write {
        Write(0, Effect::Pad("p".repeat(bytes)))
    }

    /// Deletes all values.
    pub fn clear() -> Write {
        Write(0, Effect::Clear)
    }

    /// Stores nothing, and has a result of this size.
    pub(super) fn fetch(bytes: usize) -> Write {
        Write(0, Effect::Fetch(bytes))
    }

    /// Stores another value on this node than on all others. It has the same size, so the digests
    /// stay equal.
    pub(super) fn diverge(node: NodeId) -> Write {
        Write(0, Effect::Diverge(node))
    }

    /// Removes that value.
    pub(super) fn converge() -> Write {
        Write(0, Effect::Converge)
    }

    /// The command as this node applies it.
    pub(super) fn on(self, node: NodeId) -> Write {
        match self.1 {
            Effect::Diverge(target) if target == node => {
                Write(self.0, Effect::Put(DIVERGENT_KEY, "x".to_owned()))
            }
            _ => self,
        }
    }
}

impl Ledger {
    /// Creates a cluster of empty ledgers. Their states are compared by a cheap digest instead of
    /// by serializing them.
    ///
    /// # Errors
    ///
    /// The setup is invalid.
    pub fn cluster(setup: &Setup, seed: u64) -> Result<Cluster<'static, Ledger>, ConfigError> {
        let mut cluster = Cluster::new(setup, seed, |_| Ledger::default(), None)?;
        cluster.compare_by(|replica| Ok(replica.state().digest()));
        Ok(cluster)
    }

    pub(super) fn digest(&self) -> u64 {
        self.chain ^ self.bytes() as u64
    }

    /// Makes this ledger differ from all that commands can produce.
    pub(super) fn tamper(&mut self) {
        self.chain = hash(&self.chain);
    }

    /// The value that [`Write::diverge`] has stored.
    pub(super) fn divergence(&self) -> Option<&String> {
        self.values.get(&DIVERGENT_KEY)
    }

    /// How many commands have been applied.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The size of all values.
    pub fn bytes(&self) -> usize {
        self.values.values().map(String::len).sum()
    }
}

impl StateMachine for Ledger {
    type Command = Write;
    type Answer = Receipt;

    fn shrinks(command: &Write) -> bool {
        matches!(command.1, Effect::Clear)
    }

    fn size_hint(&self) -> Option<u64> {
        Some(self.bytes() as u64)
    }

    fn apply(&mut self, Write(id, effect): Write, at: &At) -> Receipt {
        let mut padding = Padding::default();
        match effect {
            Effect::Fetch(bytes) => padding.0 = bytes,
            Effect::Put(key, value) => _ = self.values.insert(key, value),
            Effect::Pad(_) => {}
            Effect::Clear => self.values.clear(),
            Effect::Diverge(_) => _ = self.values.insert(DIVERGENT_KEY, "v".to_owned()),
            Effect::Converge => _ = self.values.remove(&DIVERGENT_KEY),
        }
        self.count += 1;
        self.chain = hash(&[self.chain, id, at.seed, at.time.as_nanos() as u64]);
        Receipt {
            id,
            count: self.count,
            padding,
        }
    }
}
