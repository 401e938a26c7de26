//! Sums up an encoded state for each field of its type. Sums ignore the order of maps and sets, and
//! need no copy of the state.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::ops::Range;

use super::InMemory;
use super::tokens::{self, Token};
use crate::value::fingerprint::mix;
use crate::value::invalid;
use crate::value::names::{Names, hash};
use crate::value::state::Form;

/// Bounds the memory, at 2 KiB for each field. A type with more is not checked.
const MAX_FIELDS: usize = 4_096;
/// How many fields are told apart that only an image has. They may be the keys of a former map.
const MAX_UNKNOWN_FIELDS: usize = 256;
const MAX_NAME: usize = 100;

/// The index of the state itself.
pub(super) const ROOT: usize = 0;
/// Stands for the hashes of all keys that have no field of their own.
pub(super) const ANY_KEY: u64 = 0;
/// The key of the field that holds the contents of a map's keys.
const INSIDE_KEYS: u64 = 1;

/// The fields of a state, each after the one that contains it.
#[derive(Clone)]
pub(super) struct Census(pub(super) Vec<Field>, Grain);

/// What is counted apart from its neighbours.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Grain {
    /// Only the fields of structs. Stored summaries depend on this.
    Fields,
    /// Also each variant, and the keys of each map. A struct that is counted together with an enum
    /// or a map looks like a map.
    Variants,
}

/// All occurrences of a field, or all values of a map. The items of a list belong to the list's
/// field.
#[derive(Clone, Default)]
pub(super) struct Field {
    /// The hash of its name.
    pub(super) key: u64,
    /// `None` for the contents of a variant or a map.
    pub(super) name: Option<String>,
    pub(super) parent: usize,
    pub(super) children: BTreeMap<u64, usize>,
    pub(super) counts: Counts,
}

/// What a field holds, apart from the fields inside it.
#[derive(Clone, Default)]
pub(super) struct Counts {
    pub(super) occurrences: u64,
    /// This includes structs.
    pub(super) maps: u64,
    /// How often the field is a list with items, and how many those are.
    pub(super) lists: u64,
    pub(super) items: u64,
    pub(super) bytes: Histogram,
    /// The sum of the hashes of all tokens, as they are encoded.
    pub(super) content: u64,
    /// The next five are sums of hashes.
    pub(super) keys: u64,
    pub(super) texts: u64,
    pub(super) numbers: u64,
    pub(super) floats: u64,
    pub(super) floats_as_f32: u64,
    /// The place of the first text that is not the name of a variant.
    pub(super) free_text: Option<Range<u64>>,
    /// The place of the first scalar or key, or in the tree form of the first text. Replacing it
    /// shows whether the type reads the field.
    pub(super) sample: Option<Range<u64>>,
    /// Where the first value begins.
    pub(super) start: Option<u64>,
    /// The map that has the first key of this field.
    pub(super) first_map: Option<MapHeader>,
}

#[derive(Clone)]
pub(super) struct MapHeader {
    pub(super) place: Range<u64>,
    pub(super) length: u64,
}

/// How often each byte other than zero occurs in values. Neither a wider number nor `serde_bytes`
/// changes that.
#[derive(Clone)]
pub(super) struct Histogram(pub(super) [u64; 256]);

impl Default for Histogram {
    fn default() -> Self {
        Histogram([0; 256])
    }
}

fn add(sum: &mut u64, word: u64) {
    *sum = sum.wrapping_add(mix(0, word));
}

impl Counts {
    fn add_number(&mut self, bytes: &[u8]) {
        for &byte in bytes.iter().filter(|byte| **byte != 0) {
            self.bytes.0[usize::from(byte)] += 1;
            add(&mut self.numbers, byte.into());
        }
    }

    fn add_float(&mut self, number: f64) {
        add(&mut self.floats, number.to_bits());
        add(&mut self.floats_as_f32, f64::from(number as f32).to_bits());
        match number as i128 {
            integer if integer as f64 == number => self.add_number(&integer.to_le_bytes()),
            _ => self.add_number(&number.to_le_bytes()),
        }
    }

    fn add_text(&mut self, text: &[u8], place: Range<u64>, names: &Names) {
        for &byte in text.iter().filter(|byte| **byte != 0) {
            self.bytes.0[usize::from(byte)] += 1;
        }
        let hash = hash(text);
        add(&mut self.texts, hash);
        if self.free_text.is_none() && !names.variants.0.contains(&hash) {
            self.free_text = Some(place);
        }
    }
}

impl Census {
    pub(super) fn of(
        state: InMemory<'_>,
        names: &Names,
        form: Form,
        grain: Grain,
    ) -> io::Result<Census> {
        let mut counter = Counter::new(Census(vec![Field::default()], grain), names, None, form);
        state.0.write(form, &mut counter).map(|()| counter.census)
    }

    /// Counts the image from which this state was loaded. Each field keeps its index, and those
    /// that the state lacks follow.
    pub(super) fn of_image(
        &self,
        image: &mut dyn Read,
        names: &Names,
        form: Form,
    ) -> io::Result<Census> {
        let mut blank = self.clone();
        blank
            .0
            .iter_mut()
            .for_each(|field| field.counts = Counts::default());
        let mut counter = Counter::new(blank, names, Some(self), form);
        io::copy(image, &mut counter).map(|_| counter.census)
    }

    /// A field and those around it, without the root.
    pub(super) fn lineage(&self, index: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(index), |index| Some(self.0[*index].parent))
            .take_while(|index| *index != ROOT)
    }

    /// The name for the log, such as `users.email`.
    pub(super) fn path(&self, index: usize) -> String {
        let path = self
            .lineage(index)
            .filter_map(|index| self.0[index].name.clone())
            .reduce(|inner, outer| format!("{outer}.{inner}"));
        path.unwrap_or("self".to_owned())
    }

    /// The keys of the named fields inside this one.
    pub(super) fn named_keys(&self, index: usize) -> impl Iterator<Item = &u64> {
        let children = self.0[index].children.iter();
        children.filter_map(|(key, child)| self.0[*child].name.as_ref().and(Some(key)))
    }

    /// Whether this field holds structs, and no key in it is data. An empty map may be a cache,
    /// unless it is the whole state.
    pub(super) fn is_struct(&self, index: usize) -> bool {
        let children = &self.0[index].children;
        !children.contains_key(&ANY_KEY)
            && (index == ROOT && children.is_empty() || self.named_keys(index).next().is_some())
    }

    fn child(&mut self, parent: usize, key: u64, name: Option<&[u8]>) -> usize {
        if let Some(child) = self.0[parent].children.get(&key) {
            return *child;
        }
        // A recursive type would have a field for each of its values. One repetition of a name is
        // no sign of that yet.
        let namesakes = Vec::from_iter(
            self.lineage(parent)
                .filter(|ancestor| self.0[*ancestor].key == key),
        );
        let child = if let [nearest, _, ..] = namesakes[..] {
            nearest
        } else {
            let name = name.map(|name| {
                String::from_utf8_lossy(&name[..name.len().min(MAX_NAME)]).into_owned()
            });
            self.0.push(Field {
                key,
                name,
                parent,
                ..Field::default()
            });
            self.0.len() - 1
        };
        self.0[parent].children.insert(key, child);
        child
    }
}

/// An open list or map, with the number of its keys and values that are left.
struct Open {
    field: usize,
    left: u64,
    /// In a map: the field of the latest key.
    entry: Option<usize>,
    header: Option<MapHeader>,
}

/// What a token is to the list or map around it.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    Key,
    Value,
    Item,
}

struct Counter<'a> {
    census: Census,
    names: &'a Names,
    /// Set while an image is counted.
    loaded: Option<&'a Census>,
    form: Form,
    open: Vec<Open>,
    /// The beginning of an incomplete token.
    rest: Vec<u8>,
    written: u64,
    /// The hash of the next token, which includes the fillers before it.
    content: u64,
}

impl<'a> Counter<'a> {
    fn new(census: Census, names: &'a Names, loaded: Option<&'a Census>, form: Form) -> Self {
        let root = Open {
            field: ROOT,
            left: 1,
            entry: Some(ROOT),
            header: None,
        };
        Counter {
            census,
            names,
            loaded,
            form,
            open: vec![root],
            rest: Vec::new(),
            written: 0,
            content: 0,
        }
    }

    /// Counts a key of a map in the field `parent`, and returns the field of its value.
    fn count_key(&mut self, parent: usize, text: Option<&[u8]>) -> usize {
        let key = text.map_or(ANY_KEY, hash);
        let census = &mut self.census;
        let is_name = census.0[parent].children.contains_key(&key)
            || match self.loaded {
                None => self.names.fields.0.contains(&key),
                // Nothing is known about the inside of an unknown field.
                Some(loaded) if parent >= loaded.0.len() => return parent,
                Some(loaded) => {
                    loaded.is_struct(parent) && census.0.len() < loaded.0.len() + MAX_UNKNOWN_FIELDS
                }
            };
        let is_variant = || {
            self.loaded.is_none()
                && census.1 == Grain::Variants
                && self.names.variants.0.contains(&key)
        };
        let child = if text.is_some() && (is_name || is_variant()) {
            census.child(parent, key, text.filter(|_| is_name))
        } else {
            add(&mut census.0[parent].counts.keys, key);
            census.child(parent, ANY_KEY, None)
        };
        census.0[child].counts.occurrences += 1;
        child
    }

    fn count(&mut self, token: Token<'_>, content: u64, Range { start, end }: Range<u64>) {
        while self.open.pop_if(|container| container.left == 0).is_some() {}
        let Some(mut around) = self.open.pop() else {
            return;
        };
        around.left -= 1;
        let is_key = around.entry.is_some() && around.left % 2 == 1;
        if is_key {
            let text = match token {
                Token::Text(text, _) => Some(text),
                _ => None,
            };
            let entry = self.count_key(around.field, text);
            let first_map = &mut self.census.0[entry].counts.first_map;
            if first_map.is_none() {
                first_map.clone_from(&around.header);
            }
            around.entry = Some(entry);
        }
        let mut field = around.entry.unwrap_or(around.field);
        let is_item = around.entry.is_none();
        let sample = &mut self.census.0[if is_key { around.field } else { field }]
            .counts
            .sample;
        if sample.is_none() {
            *sample = match (token, self.form) {
                (Token::Text(_, length), _) => Some(end - length as u64..end),
                (Token::List(1..) | Token::Map(1..), _) | (_, Form::Tree) => None,
                (_, Form::Plain) => Some(start..end),
            };
        }
        let is_apart = is_key
            && self.census.1 == Grain::Variants
            && matches!(token, Token::List(_) | Token::Map(_))
            && self
                .loaded
                .is_none_or(|census| around.field < census.0.len());
        if is_apart {
            field = self.census.child(around.field, INSIDE_KEYS, None);
        }
        self.open.push(around);
        let counts = &mut self.census.0[field].counts;
        if !is_key || is_apart {
            counts.start.get_or_insert(start);
        }
        add(&mut counts.content, content);
        let role = match (is_key, is_item) {
            (true, _) => Role::Key,
            (_, true) => Role::Item,
            _ => Role::Value,
        };
        self.count_value(field, token, role, start..end);
    }

    fn count_value(&mut self, field: usize, token: Token<'_>, role: Role, place: Range<u64>) {
        let counts = &mut self.census.0[field].counts;
        match token {
            Token::Integer(number) => counts.add_number(&number.to_le_bytes()),
            Token::Bytes(bytes) => counts.add_number(bytes),
            // Processors produce different NaNs.
            Token::Float(number) if !number.is_nan() => counts.add_float(number),
            // A key may be a name that an alias replaces, so it is no value.
            Token::Text(text @ [_, ..], length) if role != Role::Key => {
                counts.add_text(text, place.end - length as u64..place.end, self.names)
            }
            Token::List(left @ 1..) => {
                if role != Role::Item {
                    counts.lists += 1;
                    counts.items += left;
                }
                self.open.push(Open {
                    field,
                    left,
                    entry: None,
                    header: None,
                });
            }
            Token::Map(length) => {
                counts.maps += 1;
                self.open.push(Open {
                    field,
                    left: 2 * length,
                    entry: Some(field),
                    header: Some(MapHeader { place, length }),
                });
            }
            _ => {}
        }
    }
}

impl Write for Counter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut buffer = std::mem::take(&mut self.rest);
        buffer.extend_from_slice(bytes);
        self.written += bytes.len() as u64;
        let mut rest = &buffer[..];
        while let Some((token, after)) = match self.form {
            Form::Plain => tokens::plain(rest),
            Form::Tree => tokens::tree(rest),
        } {
            let [start, end] = [rest, after].map(|bytes| self.written - bytes.len() as u64);
            // A struct gets shorter if it omits a cache, so the keys of a map count instead of its
            // length.
            if !matches!(token, Token::Map(_)) {
                self.content = mix(self.content, hash(&rest[..rest.len() - after.len()]));
            }
            if !matches!(token, Token::Filler) {
                let content = std::mem::take(&mut self.content);
                self.count(token, content, start..end);
            }
            rest = after;
            if self.census.0.len() > MAX_FIELDS {
                return Err(invalid("the state has too many fields"));
            }
        }
        buffer.drain(..buffer.len() - rest.len());
        self.rest = buffer;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
