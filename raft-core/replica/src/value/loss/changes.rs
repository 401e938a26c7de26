//! Finds the fields in which a state differs from the image that it has just been decoded from,
//! although the same binary has written that image.
//!
//! Such an image must not be stored, because a restart would change the state. The state that was
//! written is gone by now, to save memory, so this compares a [`Census`] of the image with one of
//! the decoded state. Unlike the check for lost data, it prefers a false alarm to a miss: a failed
//! snapshot loses nothing, because the log stays.
//!
//! Two kinds of field may differ. One is declared as dropped. The other is a cache, which the type
//! still writes, but for which it accepts any value without an effect on the state.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use rmp::encode::{write_array_len, write_map_len, write_nil, write_str};

use super::census::{Census, Grain};
use super::load::{WRAPPER, read_with};
use super::{Decoder, InMemory, Reopen, State, Tally, is_declared};
use crate::value::invalid;
use crate::value::names::{Hashes, Names, OUTERMOST, place};
use crate::value::state::Form;

/// [`WRAPPER`] in the tree form.
const TREE_WRAPPER: &[u8] = b"\x81\xa4List\x91\x81\xa4List\x91\x81\xa4List\x91\x81\xa4List\x91\
    \x81\xa4List\x91\x81\xa4List\x91\x81\xa4List\x91\x81\xa4List\x91\x81\xa3Map\x91\x92\xa4Unit";

/// The paths of the fields that have changed, or `None` if the census shows no difference at all.
pub(super) fn changed_fields(
    state: Box<dyn State>,
    image: Reopen<'_>,
    form: Form,
    dropped: &[&str],
) -> io::Result<Option<Vec<String>>> {
    let comparison = Comparison::new(state, image, form)?;
    let fields = 0..comparison.stored.0.len();
    let differing = Vec::from_iter(fields.filter(|index| comparison.differs(*index)));
    if differing.is_empty() {
        return Ok(None);
    }
    let mut caches = BTreeMap::new();
    let mut changed = Vec::new();
    for index in differing {
        let path = comparison.stored.path(index);
        if !is_declared(&path, dropped) && !comparison.is_in_cache(index, &mut caches)? {
            changed.push(path);
        }
    }
    changed.sort_unstable();
    changed.dedup();
    Ok(Some(changed))
}

struct Comparison<'a> {
    image: Reopen<'a>,
    form: Form,
    decoder: Decoder,
    stored: Census,
    /// This and the next two describe the decoded state.
    loaded: Census,
    names: Names,
    tally: Tally,
}

impl<'a> Comparison<'a> {
    /// Frees the state, because each trial decodes another one.
    fn new(state: Box<dyn State>, image: Reopen<'a>, form: Form) -> io::Result<Self> {
        let in_memory = InMemory(&*state);
        let names = state.names(u64::MAX)?;
        let loaded = Census::of(in_memory, &names, form, Grain::Variants)
            .or_else(|_| Census::of(in_memory, &names, form, Grain::Fields))?;
        Ok(Comparison {
            image,
            form,
            decoder: state.decoder(),
            stored: loaded.of_image(&mut image()?, &names, form)?,
            loaded,
            names,
            tally: in_memory.tally(form)?,
        })
    }

    fn differs(&self, index: usize) -> bool {
        let loaded = self.loaded.0.get(index);
        self.stored.0[index].counts.content != loaded.map_or(0, |field| field.counts.content)
    }

    /// Whether this field, or one around it, is a cache. `caches` has the results of earlier
    /// trials.
    fn is_in_cache(&self, index: usize, caches: &mut BTreeMap<usize, bool>) -> io::Result<bool> {
        let lineage = Vec::from_iter(self.stored.lineage(index));
        // The fields that can be the nearest one around the next.
        let mut enclosing = vec![OUTERMOST];
        for index in lineage.into_iter().rev() {
            let field = &self.stored.0[index];
            let is_among = |places: &Hashes| {
                let mut candidates = enclosing.iter().map(|outer| place(*outer, field.key));
                candidates.any(|candidate| places.0.contains(&candidate))
            };
            let is_omitted = is_among(&self.names.omitted_places);
            // Anything else is a variant, a key of a map, or a field that the state has lost.
            if field.name.is_none() || !is_omitted && !is_among(&self.names.places) {
                continue;
            }
            enclosing.retain(|outer| self.names.keyed.0.contains(outer));
            enclosing.push(field.key);
            let is_cache = match caches.get(&index) {
                Some(is_cache) => *is_cache,
                None => (is_omitted || self.is_still_written(index)) && self.is_unread(index)?,
            };
            caches.insert(index, is_cache);
            if is_cache {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// False for a field that is unread because another variant of an untagged enum has matched.
    fn is_still_written(&self, index: usize) -> bool {
        let stored = self.stored.0[index].counts.occurrences;
        let loaded = self.loaded.0.get(index);
        loaded.is_some_and(|field| field.counts.occurrences >= stored)
    }

    /// Whether the image decodes to the same state with a wrong value in this field, and with the
    /// field twice. Each trial alone proves too little: a type may replace what it cannot read by a
    /// default, and only a derived `Deserialize` refuses a repeated field.
    fn is_unread(&self, index: usize) -> io::Result<bool> {
        let field = &self.stored.0[index];
        let (Some(start), Some(map), Some(name)) =
            (field.counts.start, &field.counts.first_map, &field.name)
        else {
            return Ok(false);
        };
        let wrapper = match self.form {
            Form::Plain => WRAPPER,
            Form::Tree => TREE_WRAPPER,
        };
        let repetition = header_and_entry(self.form, map.length + 1, name)?;
        Ok(self.has_no_effect(&(start..start), wrapper)?
            && self.has_no_effect(&map.place, &repetition)?)
    }

    fn has_no_effect(&self, place: &Range<u64>, bytes: &[u8]) -> io::Result<bool> {
        Ok(match self.tally_with(place, bytes)? {
            None => false,
            Some(tally) if tally == self.tally => true,
            // The default of a cache may differ each time, as the current time does.
            Some(_) => self.tally_with(&(0..0), &[])? != Some(self.tally),
        })
    }

    /// The state that the image decodes to with these bytes in this place, if it decodes.
    fn tally_with(&self, place: &Range<u64>, bytes: &[u8]) -> io::Result<Option<Tally>> {
        let state = read_with(self.decoder, self.image, place, bytes)?;
        let tally = state.map(|state| InMemory(&*state).tally(self.form));
        tally.transpose()
    }
}

/// The header of a map of this length, and a first entry with this name and no value.
fn header_and_entry(form: Form, length: u64, name: &str) -> io::Result<Vec<u8>> {
    let length = u32::try_from(length).map_err(invalid)?;
    let mut bytes = Vec::new();
    match form {
        Form::Plain => {
            write_map_len(&mut bytes, length)?;
            write_str(&mut bytes, name)?;
            write_nil(&mut bytes)?;
        }
        Form::Tree => {
            bytes.extend(b"\x81\xa3Map");
            write_array_len(&mut bytes, length)?;
            bytes.extend(b"\x92\x81\xa4Text");
            write_str(&mut bytes, name)?;
            write_str(&mut bytes, "Unit")?;
        }
    }
    Ok(bytes)
}
