//! Finds an integer that the new binary has narrowed.
//!
//! Generators use small numbers so that commands conflict, and MessagePack stores a number without
//! its type. So this replaces each integer in an encoded value by the extremes that the old binary
//! can decode, and asks the new one. Such values are never applied.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};

use raft_replica::Shape;
use serde::de::{DeserializeOwned, IgnoredAny};

/// How many items of a list, tuple or map are tried.
const ITEMS: usize = 8;
const BITS: [u32; 4] = [64, 32, 16, 8];

/// Whether one binary decodes these bytes.
type Decodes<'a> = &'a mut dyn FnMut(&[u8]) -> bool;

/// An integer that the old binary decodes, and the new one does not.
pub(super) struct Narrowed {
    pub(super) path: String,
    pub(super) value: i128,
}

/// For each path, such as `.holds[].seat`, the positions in its collections that have been tried.
#[derive(Default)]
pub(super) struct Widths(BTreeMap<String, BTreeSet<Vec<usize>>>);

impl Widths {
    /// `bytes` encodes `shape`.
    pub(super) fn compare(
        &mut self,
        bytes: &[u8],
        shape: &Shape,
        [old, new]: [Decodes<'_>; 2],
    ) -> Result<(), Narrowed> {
        let mut scan = Scan {
            bytes,
            offset: 0,
            fields: BTreeSet::new(),
            positions: Vec::new(),
            tried: self,
            integers: Vec::new(),
        };
        scan.note_fields(shape);
        scan.value("");
        let highest = BITS.map(|bits| [(1 << bits) - 1, (1 << (bits - 1)) - 1]);
        let lowest: [i128; 4] = BITS.map(|bits| -(1 << (bits - 1)));
        for (path, range) in scan.integers {
            let with = |value: i128| {
                let marker = if value < 0 { [0xd3] } else { [0xcf] };
                let value = (value as u64).to_be_bytes();
                [&bytes[..range.start], &marker, &value, &bytes[range.end..]].concat()
            };
            for extremes in [highest.as_flattened(), &lowest] {
                if let Some(&value) = extremes.iter().find(|extreme| old(&with(**extreme)))
                    && !new(&with(value))
                {
                    return Err(Narrowed { path, value });
                }
            }
        }
        Ok(())
    }
}

/// Locates the integers in a value that this process has encoded.
struct Scan<'a> {
    bytes: &'a [u8],
    offset: usize,
    /// Tells the fields of structs from the keys of maps.
    fields: BTreeSet<&'a str>,
    positions: Vec<usize>,
    tried: &'a mut Widths,
    integers: Vec<(String, Range<usize>)>,
}

impl<'a> Scan<'a> {
    fn note_fields(&mut self, shape: &'a Shape) {
        match shape {
            Shape::Scalar(_) => {}
            Shape::List(items) => items.iter().for_each(|shape| self.note_fields(shape)),
            Shape::Map(pairs) => pairs
                .keys()
                .chain(pairs.values())
                .for_each(|shape| self.note_fields(shape)),
            Shape::Struct(fields) => {
                self.fields.extend(fields.keys().map(String::as_str));
                fields.values().for_each(|shape| self.note_fields(shape));
            }
        }
    }

    /// Consumes the next value if it is a `T`.
    fn read<T: DeserializeOwned>(&mut self) -> Option<T> {
        let mut rest = self.bytes.get(self.offset..)?;
        let value = rmp_serde::from_read(&mut rest).ok()?;
        self.offset = self.bytes.len() - rest.len();
        Some(value)
    }

    fn value(&mut self, path: &str) -> Option<()> {
        let start = self.offset;
        let (header, length) = match *self.bytes.get(start..)? {
            [marker @ 0x80..=0x9f, ..] => (1, u32::from(marker & 0x0f)),
            [0xdc | 0xde, a, b, ..] => (3, u32::from_be_bytes([0, 0, a, b])),
            [0xdd | 0xdf, a, b, c, d, ..] => (5, u32::from_be_bytes([a, b, c, d])),
            [..=0x7f | 0xcc..=0xd3 | 0xe0..=0xff, ..] => {
                self.read::<IgnoredAny>()?;
                let tried = self.tried.0.entry(path.to_owned()).or_default();
                if tried.len() < ITEMS && tried.insert(self.positions.clone()) {
                    self.integers.push((path.to_owned(), start..self.offset));
                }
                return Some(());
            }
            _ => return self.read::<IgnoredAny>().map(drop),
        };
        let is_map = matches!(self.bytes[start], 0x80..=0x8f | 0xde | 0xdf);
        self.offset += header;
        for position in 0..length as usize {
            self.positions.push(position);
            let mut inner = format!("{path}[]");
            match is_map.then(|| self.read::<String>()) {
                // A variant is a map with one key.
                Some(Some(name)) if length == 1 || self.fields.contains(&*name) => {
                    inner = format!("{path}.{name}");
                }
                Some(None) => self.value(&format!("{path}[key]"))?,
                _ => {}
            }
            self.value(&inner)?;
            self.positions.pop();
        }
        Some(())
    }
}
