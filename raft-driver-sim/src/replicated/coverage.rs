//! Counts what the commands of a check have done, because a check also passes if the state machine
//! rejects them all.

use core::fmt;
use std::collections::BTreeMap;

use raft_replica::Shape;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The only row for a command type without variants.
const ANY_COMMAND: &str = "command";

/// For each variant of the command, how often a [`Check`](crate::Check) ran it, and how often that
/// changed the state. It prints as a table.
///
/// Variants have the names that serde stores, and an `alias` appears as a variant that never ran. A
/// struct counts by its field whose enum has the most variants. Any other type has the single
/// variant `command`.
///
/// Any change of the state counts, so that number says little if every command stores the time or
/// increments a counter. In an upgrade, the migration counts for the command that runs it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Coverage {
    variants: BTreeMap<String, Counts>,
    /// The field that has the variant, unless the command itself does.
    field: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Counts {
    runs: u64,
    changes: u64,
}

/// The variants of `C`, or of one of its fields. Serde lists them when it rejects an unknown one.
fn variants_of<C: DeserializeOwned>(field: Option<&str>) -> Vec<String> {
    let unknown = match field {
        Some(field) => rmp_serde::to_vec(&BTreeMap::from([(field, "?")])),
        None => rmp_serde::to_vec("?"),
    };
    let error = rmp_serde::from_slice::<C>(&unknown.unwrap_or_default()).err();
    let error = error.map(|error| error.to_string()).unwrap_or_default();
    let names = error.strip_prefix("unknown variant `?`").unwrap_or("");
    let names = names.split('`').skip(1).step_by(2);
    names.map(str::to_owned).collect()
}

/// The fields of a command that may have its variant. `None` stands for the command itself.
fn places_of_variant<C: DeserializeOwned>(shape: &Shape) -> Vec<Option<&str>> {
    // With a flattened field, serde writes a struct or a tagged variant as a map. A real map,
    // unlike those, reads the value of any key.
    let has_fields = || variants_of::<C>(None).is_empty() && variants_of::<C>(Some("?")).is_empty();
    match shape {
        Shape::Struct(fields) => fields.keys().map(|name| Some(name.as_str())).collect(),
        Shape::Map(pairs) if has_fields() => {
            pairs.keys().map(|shape| variant_in(shape, None)).collect()
        }
        _ => vec![None],
    }
}

fn variant_in<'a>(shape: &'a Shape, field: Option<&str>) -> Option<&'a str> {
    match shape {
        Shape::Scalar(name) => Some(name.trim_matches('"')),
        Shape::Map(pairs) if field.is_some() => {
            let (_, value) = pairs
                .iter()
                .find(|pair| variant_in(pair.0, None) == field)?;
            variant_in(value, None)
        }
        Shape::Map(pairs) => match pairs.first_key_value()? {
            (name, content) if variant_in(name, None) == Some("Some") => variant_in(content, None),
            (name, _) => variant_in(name, None),
        },
        Shape::Struct(fields) => variant_in(fields.get(field?)?, None),
        Shape::List(_) => None,
    }
}

impl Coverage {
    /// How many commands of this variant were applied.
    pub fn runs(&self, variant: &str) -> u64 {
        self.variants.get(variant).map_or(0, |counts| counts.runs)
    }

    /// How many of them changed the state.
    pub fn changes(&self, variant: &str) -> u64 {
        self.variants
            .get(variant)
            .map_or(0, |counts| counts.changes)
    }

    /// The variants that never changed the state, including those that never ran, in alphabetical
    /// order.
    pub fn without_effect(&self) -> Vec<&str> {
        let idle = self
            .variants
            .iter()
            .filter(|variant| variant.1.changes == 0);
        idle.map(|variant| variant.0.as_str()).collect()
    }

    pub(super) fn count<C: Serialize + DeserializeOwned>(&mut self, command: &C, changes: bool) {
        let Ok(shape) = Shape::of(command) else {
            return;
        };
        if self.variants.is_empty() {
            let fields = places_of_variant::<C>(&shape);
            let enums = fields
                .into_iter()
                .map(|field| (field, variants_of::<C>(field)));
            let (field, names) = enums
                .max_by_key(|candidate| candidate.1.len())
                .unwrap_or_default();
            self.field = field.map(str::to_owned);
            self.variants = names
                .into_iter()
                .map(|name| (name, Counts::default()))
                .collect();
        }
        let name = variant_in(&shape, self.field.as_deref());
        let name = name.filter(|name| self.variants.contains_key(*name));
        let name = name.unwrap_or(ANY_COMMAND).to_owned();
        let counts = self.variants.entry(name).or_default();
        counts.runs += 1;
        counts.changes += u64::from(changes);
    }

    /// For the functions that cannot return it.
    pub(crate) fn print(self) {
        eprintln!("{self}");
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = "variant";
        let width = self
            .variants
            .keys()
            .map(String::len)
            .fold(title.len(), usize::max);
        write!(f, "{title:width$}      ran  changed the state")?;
        for (name, Counts { runs, changes }) in &self.variants {
            write!(f, "\n{name:width$} {runs:8} {changes:18}")?;
            match (runs, changes) {
                (0, _) => f.write_str("  not tested: generate it, or what sets its alarm")?,
                (_, 0) => f.write_str("  if it should, take its arguments from the state")?,
                _ => {}
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Clone, Copy, Serialize, Deserialize)]
    enum Color {
        Red,
        Green,
        Blue,
    }

    #[derive(Clone, Copy, Serialize, Deserialize)]
    struct Paint {
        color: Color,
    }

    #[derive(Clone, Copy, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Fill {
            #[serde(flatten)]
            paint: Paint,
        },
        Erase,
    }

    fn variants<C: Serialize + DeserializeOwned>(commands: &[C]) -> String {
        let mut coverage = Coverage::default();
        commands
            .iter()
            .for_each(|command| coverage.count(command, true));
        let rows = coverage.variants.iter();
        Vec::from_iter(rows.map(|(name, counts)| format!("{name} {}", counts.runs))).join(", ")
    }

    #[test]
    fn a_tagged_variant_with_a_flattened_field_counts_whichever_comes_first() {
        let paint = Paint { color: Color::Red };
        let fill = Tagged::Fill { paint };
        let erase = Tagged::Erase;
        assert_eq!(variants(&[fill, erase]), "Erase 1, Fill 1");
        assert_eq!(variants(&[erase, fill]), "Erase 1, Fill 1");
    }

    #[test]
    fn neither_a_key_nor_the_name_of_a_variant_is_taken_for_a_field() {
        let map = BTreeMap::from([("door".to_owned(), Color::Red)]);
        assert_eq!(variants(&[map]), "command 1");
        assert_eq!(variants(&[Ok(Color::Red), Err(())]), "Err 1, Ok 1");
    }
}
