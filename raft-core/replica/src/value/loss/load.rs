//! Compares a state with the image from which it was just loaded.
//!
//! A field that the type writes but never reads is a cache, and may come back with any value. So a
//! field that still exists counts only if it has changed in a way that is typical of a loss.

use std::io::{self, Read};
use std::ops::Range;

use super::census::{ANY_KEY, Census, Counts, Grain, Histogram, ROOT};
use super::{Decoder, InMemory, Reopen, State, Tally, is_declared, undeclared};
use crate::value::fields::{SENTINEL_NUMBER, SENTINEL_TEXT};
use crate::value::names::Names;
use crate::value::state::Form;

/// How many fields with an unknown variant are tested. Each test decodes the whole image, once or
/// twice.
const MAX_TRIALS: usize = 4;
/// In the plain form, this wraps the value after it so that a type refuses it, unless it does not
/// read that value. It is eight lists around a map with the key nil. The lists are not enough:
/// serde reads a struct from a list, and its first field may be a JSON value.
pub(super) const WRAPPER: &[u8] = b"\x91\x91\x91\x91\x91\x91\x91\x91\x81\xc0";

impl InMemory<'_> {
    pub(super) fn compare(
        self,
        (image, tally): (Reopen<'_>, Tally),
        is_newer: bool,
        dropped: &[&str],
    ) -> io::Result<Vec<String>> {
        let form = if tally.is_tree {
            Form::Tree
        } else {
            Form::Plain
        };
        let own_tally = self.tally(form)?;
        if own_tally == tally {
            return Ok(Vec::new());
        }
        let names = self.0.names(u64::MAX)?;
        // The variants of a recursive enum can be combined in too many ways.
        let loaded = Census::of(self, &names, form, Grain::Variants)
            .or_else(|_| Census::of(self, &names, form, Grain::Fields))?;
        let stored = loaded.of_image(&mut image()?, &names, form)?;
        let both = Comparison::new(&stored, &loaded);
        let fields =
            (0..stored.0.len()).filter(|index| !is_declared(&stored.path(*index), dropped));
        let mut lost = Vec::new();
        let wrong_value = if tally.is_tree {
            SENTINEL_TEXT
        } else {
            &[WRAPPER, SENTINEL_NUMBER].concat()
        };
        // The writer of the tree form has exempted any cache that would raise an alarm.
        let is_in_cache = |index: usize| match stored.0[index].counts.start {
            Some(at) if index != ROOT && !tally.is_tree => self.accepts(image, &(at..at), WRAPPER),
            _ => Ok(false),
        };
        for index in fields.clone() {
            let parent = stored.0[index].parent;
            let is_missing = !is_newer
                && both.is_ignored(index, &names)
                && (both.new_fields(parent) > 0 || !both.is_flattened(parent, &names));
            if !is_missing && !both.is_rounded(index) && !both.lacks_duplicates(index) {
                continue;
            }
            // After the first loss, the alarm is right anyway.
            if lost.is_empty() {
                let is_alias = match both.possible_alias(index).filter(|_| is_missing) {
                    // An alias refuses a wrong value.
                    Some(place) => !self.accepts(image, &place, wrong_value)?,
                    None => false,
                };
                if is_alias || is_in_cache(if is_missing { parent } else { index })? {
                    continue;
                }
            }
            lost.push(if is_missing && both.may_be_map(parent) {
                parent
            } else {
                index
            });
        }
        for (index, place) in fields
            .filter_map(|index| Some((index, both.unknown_variant(index)?)))
            .take(MAX_TRIALS)
        {
            // With an alias, any other name is refused, or gives another state. A cache accepts any
            // value.
            let trial = read_with(self.0.decoder(), image, &place, SENTINEL_TEXT)?;
            if trial.is_some_and(|trial| {
                InMemory(&*trial)
                    .tally(form)
                    .is_ok_and(|tally| tally == own_tally)
            }) && !self.accepts(image, &place, SENTINEL_NUMBER)?
            {
                lost.push(index);
            }
        }
        Ok(undeclared(
            lost.into_iter().map(|index| stored.path(index)).collect(),
            dropped,
        ))
    }

    /// Whether the image still decodes with another value in this place.
    fn accepts(self, image: Reopen<'_>, place: &Range<u64>, value: &[u8]) -> io::Result<bool> {
        Ok(read_with(self.0.decoder(), image, place, value)?.is_some())
    }
}

/// The state that the image decodes to with another value in this place, if it decodes.
pub(super) fn read_with(
    decode: Decoder,
    image: Reopen<'_>,
    place: &Range<u64>,
    value: &[u8],
) -> io::Result<Option<Box<dyn State>>> {
    let mut rest = image()?;
    io::copy(&mut rest.by_ref().take(place.end), &mut io::sink())?;
    Ok(decode(&mut image()?.take(place.start).chain(value).chain(rest)).ok())
}

struct Comparison<'a> {
    stored: &'a Census,
    loaded: &'a Census,
    nothing: Counts,
    /// For each field, with those inside it.
    shortfalls: Vec<Shortfall>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shortfall {
    /// The state has all bytes of the stored values. An alias or a conversion may have moved them
    /// to another field.
    None,
    /// Some occur less often.
    Repetitions,
    /// Some no longer occur in their field.
    Values,
}

impl<'a> Comparison<'a> {
    fn new(stored: &'a Census, loaded: &'a Census) -> Self {
        let mut both = Comparison {
            stored,
            loaded,
            nothing: Counts::default(),
            shortfalls: vec![Shortfall::None; stored.0.len()],
        };
        let mut gained = Histogram::default();
        for index in 0..stored.0.len() {
            for ((before, after), gained) in both.bytes(index).zip(&mut gained.0) {
                *gained += after.saturating_sub(before);
            }
        }
        for (index, field) in stored.0.iter().enumerate().rev() {
            let of_byte = |((before, after), gained)| match after {
                _ if before <= after + gained => Shortfall::None,
                0 => Shortfall::Values,
                _ => Shortfall::Repetitions,
            };
            let shortfall = both
                .bytes(index)
                .zip(gained.0)
                .map(of_byte)
                .fold(both.shortfalls[index], Ord::max);
            both.shortfalls[index] = shortfall;
            both.shortfalls[field.parent] = shortfall.max(both.shortfalls[field.parent]);
        }
        both
    }

    /// Those of the image, and those of the state.
    fn counts(&self, index: usize) -> (&Counts, &Counts) {
        (
            &self.stored.0[index].counts,
            self.loaded
                .0
                .get(index)
                .map_or(&self.nothing, |field| &field.counts),
        )
    }

    fn bytes(&self, index: usize) -> impl Iterator<Item = (u64, u64)> {
        let (before, after) = self.counts(index);
        before.bytes.0.into_iter().zip(after.bytes.0)
    }

    /// Whether the structs around a field were loaded without it, as after a rename.
    fn is_ignored(&self, index: usize, names: &Names) -> bool {
        let field = &self.stored.0[index];
        let (before, after) = self.counts(index);
        before.occurrences > after.occurrences
            && self.shortfalls[index] > Shortfall::None
            && !names.omitted.0.contains(&field.key)
            && self.has_same_structs(field.parent)
    }

    /// False for a cache that was emptied, or whose default is another variant.
    fn has_same_structs(&self, index: usize) -> bool {
        let field = &self.stored.0[index];
        let (before, after) = self.counts(index);
        let around = self.counts(field.parent);
        let has_other_key = index != ROOT && field.key == ANY_KEY && around.0.keys != around.1.keys;
        let has_other_tag = index != ROOT
            && field
                .children
                .values()
                .any(|child| self.unknown_variant(*child).is_some());
        self.loaded.is_struct(index)
            && before.maps <= after.maps
            && !has_other_key
            && !has_other_tag
    }

    /// Such a struct leaves out an empty cache without a trace, which looks like a removed field.
    fn is_flattened(&self, index: usize, names: &Names) -> bool {
        let mut keys = self.loaded.named_keys(index).peekable();
        keys.peek().is_some() && keys.all(|key| names.flattened.0.contains(key))
    }

    /// Where the image has a value of this field, if the state may have the field under another
    /// name.
    fn possible_alias(&self, index: usize) -> Option<Range<u64>> {
        let (before, after) = self.counts(index);
        let is_renamed = after.occurrences == 0 && self.new_fields(self.stored.0[index].parent) > 0;
        before.sample.clone().filter(|_| is_renamed)
    }

    /// How many fields of this struct the image does not have.
    fn new_fields(&self, index: usize) -> usize {
        let children = self.loaded.0[index].children.values();
        children
            .filter(|child| self.counts(**child).0.occurrences == 0)
            .count()
    }

    /// Whether the image has none of this struct's fields, and its keys do not look like their
    /// former names. They may be data, which must not be logged.
    fn may_be_map(&self, index: usize) -> bool {
        let known = self.loaded.0[index].children.len();
        let keys = &self.stored.0[index].children;
        let is_name = |text: &str| {
            text.starts_with(char::is_alphabetic)
                && text
                    .chars()
                    .all(|character| character.is_alphanumeric() || character == '_')
        };
        self.new_fields(index) == known
            && (keys.len() - known > known.max(1)
                || !keys
                    .values()
                    .all(|child| self.stored.0[*child].name.as_deref().is_some_and(is_name)))
    }

    fn is_rounded(&self, index: usize) -> bool {
        let (before, after) = self.counts(index);
        before.floats != after.floats && before.floats_as_f32 == after.floats
    }

    /// Whether a list has become a set.
    fn lacks_duplicates(&self, index: usize) -> bool {
        let (before, after) = self.counts(index);
        before.lists == after.lists
            && before.items > after.items
            && self.shortfalls[index] == Shortfall::Repetitions
    }

    /// Where the image has a variant of this enum that the state does not have.
    fn unknown_variant(&self, index: usize) -> Option<Range<u64>> {
        let (before, after) = self.counts(index);
        before
            .free_text
            .clone()
            .filter(|_| after.texts != 0 && after.free_text.is_none())
    }
}
