//! A ledger whose type differs between the two [binaries](super::versions), for the check for lost
//! data.
//!
//! The difference is one more field with a constant text. No digest or fingerprint includes it, so
//! all other checks still apply.

use std::collections::BTreeMap;

use raft_replica::{At, StateMachine};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

use super::ledger::{Ledger, Receipt, Write};
use super::versions::is_old_binary;

pub(super) const LOST_FIELD: &str = "memo";

/// What the new binary does with that field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Release {
    /// There is no such field, and the members do not check the state, as with the store.
    #[default]
    Unchecked,
    /// It has another name, and each binary has an alias for that of the other.
    Correct,
    /// It is gone. When a member refuses that, the operator declares the loss in its settings.
    Careless,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "Stored")]
pub(super) struct Annotated {
    pub(super) ledger: Ledger,
    /// Only a command adds the field, because both binaries need the same initial state.
    pub(super) field: Release,
    /// Whether the new binary has loaded the field that it lacks.
    pub(super) has_lost_field: bool,
}

#[derive(Deserialize)]
struct Stored {
    count: u64,
    chain: u64,
    values: BTreeMap<u64, String>,
    #[serde(default, alias = "remark")]
    note: String,
    #[serde(default)]
    memo: String,
}

impl From<Stored> for Annotated {
    fn from(stored: Stored) -> Annotated {
        let field = match (&*stored.note, &*stored.memo) {
            ("", "") => Release::Unchecked,
            (_, "") => Release::Correct,
            _ => Release::Careless,
        };
        let ledger = Ledger {
            count: stored.count,
            chain: stored.chain,
            values: stored.values,
        };
        let has_lost_field = field == Release::Careless && !is_old_binary();
        Annotated {
            ledger,
            field,
            has_lost_field,
        }
    }
}

impl Serialize for Annotated {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let name = match (self.field, is_old_binary()) {
            (Release::Correct, true) => "note",
            (Release::Correct, false) => "remark",
            (Release::Careless, true) => LOST_FIELD,
            (Release::Careless, false) | (Release::Unchecked, _) => {
                return self.ledger.serialize(serializer);
            }
        };
        let mut fields = serializer.serialize_struct("Ledger", 4)?;
        fields.serialize_field("count", &self.ledger.count)?;
        fields.serialize_field("chain", &self.ledger.chain)?;
        fields.serialize_field("values", &self.ledger.values)?;
        fields.serialize_field(name, &"data".to_owned())?;
        fields.end()
    }
}

impl StateMachine for Annotated {
    type Command = Write;
    type Answer = Receipt;

    fn apply(&mut self, command: Write, at: &At) -> Receipt {
        self.ledger.apply(command, at)
    }
}
