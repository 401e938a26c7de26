//! Compares the results of two binaries.

use raft_replica::Shape;

use super::binary::{Binary, CommandResult};
use super::mistakes::Side::{self, New, Old};

/// The content of an enum variant such as `Ok(5)`, in MessagePack: a map with one entry, whose key
/// is a short string.
fn content_of_variant(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [0x81, key @ 0xa0..=0xbf, rest @ ..] => rest.get(usize::from(key - 0xa0)..),
        _ => None,
    }
}

/// A result as it is, without a wrapper around it, and without one inside its variant.
fn forms_of(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let content = content_of_variant(bytes);
    let variant = &bytes[..bytes.len() - content.map_or(0, <[u8]>::len)];
    let unwrapped = content
        .and_then(content_of_variant)
        .map(|inner| [variant, inner].concat());
    [Some(bytes), content]
        .into_iter()
        .flatten()
        .map(<[u8]>::to_vec)
        .chain(unwrapped)
}

/// The type of the results may change. So they are compared as either binary decodes the other's,
/// also from inside a new wrapper.
pub(super) fn results_differ<P>(
    binaries: [&dyn Binary<P>; 2],
    old: &CommandResult,
    new: &CommandResult,
) -> bool {
    let views = [(Old, old, new), (New, new, old)]
        .into_iter()
        .flat_map(|(side, own, other)| {
            forms_of(&other.bytes).filter_map(move |form| {
                Some(binaries[side as usize].decode_result(&form)? == own.shape)
            })
        });
    // A number also decodes as the variant with that index, and a client would get that from a
    // snapshot.
    let is_misread = |side: Side, own: &CommandResult, other: &CommandResult| {
        let decoded = binaries[side as usize].decode_result(&other.bytes);
        matches!(other.shape, Shape::Scalar(_)) && decoded.is_some_and(|shape| shape != own.shape)
    };
    old.shape != new.shape
        && (views.max() == Some(false) || is_misread(Old, old, new) || is_misread(New, new, old))
}
