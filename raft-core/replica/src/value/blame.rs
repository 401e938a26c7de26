//! Names the fields that keep a value from being written or read back, which serde's errors do not.

use serde::Serialize;

use super::MAX_STATE_DEPTH;
use super::fingerprint::Fingerprint;
use super::walk::{Walk, WalkError};

/// Bounds the work for a type that presents its data as names.
const MAX_FIELDS: usize = 1_000;

/// All occurrences of the fields with one name.
pub(super) struct Seen {
    name: String,
    /// The sum of their fingerprints, or `None` if one of them cannot be serialized.
    sum: Option<u64>,
    /// Whether one of them contains a value that the plain form may not represent.
    is_in_doubt: bool,
}

#[cold]
pub(super) fn record(
    fields: &mut Vec<Seen>,
    name: &str,
    fingerprint: Option<u64>,
    is_in_doubt: bool,
) {
    if let Some(seen) = fields.iter_mut().find(|seen| seen.name == name) {
        seen.sum = seen.sum.zip(fingerprint).map(|(a, b)| a.wrapping_add(b));
        seen.is_in_doubt |= is_in_doubt;
    } else if fields.len() < MAX_FIELDS {
        fields.push(Seen {
            name: name.to_owned(),
            sum: fingerprint,
            is_in_doubt,
        });
    }
}

fn fields_of(value: &impl Serialize) -> Vec<Seen> {
    let mut walk = Walk::new(MAX_STATE_DEPTH);
    walk.fields = Some(Vec::new());
    // The fields before an error are still of use.
    let _ = walk.fold::<Fingerprint>(value);
    walk.fields.unwrap_or_default()
}

/// Adds the fields in which serializing the value fails to its error.
pub(super) fn explain_unwritable(value: &impl Serialize, error: &WalkError) -> String {
    let mut fields = fields_of(value);
    fields.retain(|seen| seen.sum.is_none());
    with_names(error.to_string(), fields)
}

/// Explains a failed round trip, given the decoded value or the decoder's error.
pub(super) fn explain<T: Serialize>(value: &T, read: Result<T, impl ToString>) -> String {
    let read = read
        .map(|value| fields_of(&value))
        .map_err(|error| error.to_string());
    describe(fields_of(value), read)
}

/// Lists the fields that have changed, or those in doubt if nothing was decoded. A field comes
/// before those that contain it.
fn describe(mut fields: Vec<Seen>, read: Result<Vec<Seen>, String>) -> String {
    fields.retain(|own| match &read {
        Ok(read) => !read
            .iter()
            .any(|seen| seen.name == own.name && seen.sum == own.sum),
        Err(_) => own.is_in_doubt,
    });
    let cause = read.err().unwrap_or("the decoded value differs".to_owned());
    with_names(cause, fields)
}

fn with_names(cause: String, fields: Vec<Seen>) -> String {
    let names: Vec<_> = fields.into_iter().map(|seen| seen.name).collect();
    if names.is_empty() {
        cause
    } else {
        format!("{cause}; look at `{}`", names.join("`, `"))
    }
}
