//! Changes a schema in one place, and tells from the schema and the stored values what the checks
//! must say.

use quickcheck::Gen;

use super::draw::{self, NEW_FIELD, NEW_VARIANT, below};
use super::schema::{CatchAll, Name, Type, Value, without_duplicates};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    AddField,
    ReorderFields,
    AliasField,
    AliasVariant,
    SkipDeserializing,
    MakeOptional,
    WidenFloat,
    RenameField,
    RemoveField,
    MoveField,
    RemoveVariant,
    NarrowFloat,
    ListToSet,
}

#[derive(Clone, Debug)]
pub(super) enum Expected {
    Quiet,
    /// The report must name this field.
    Reported(Name),
    MayBeMissed,
}

/// The way from a type to one of those inside it.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    Field(Name),
    Variant(Name),
    Element(usize),
    Item,
    Some,
    Key,
    Value,
}

impl Step {
    fn is_counted_apart(self) -> bool {
        matches!(self, Step::Field(_) | Step::Variant(_) | Step::Value)
    }
}

impl Type {
    fn parts(&mut self) -> Vec<(Step, &mut Type)> {
        match self {
            Type::Option(inner) => vec![(Step::Some, inner)],
            Type::List(inner) | Type::Set(inner) => vec![(Step::Item, inner)],
            Type::Tuple(all) => (0..).map(Step::Element).zip(all).collect(),
            Type::Map(both) => [Step::Key, Step::Value]
                .into_iter()
                .zip(&mut **both)
                .collect(),
            Type::Struct(all) => Vec::from_iter(
                all.iter_mut()
                    .map(|field| (Step::Field(field.name), &mut field.content)),
            ),
            Type::Enum(all, _) => Vec::from_iter(all.iter_mut().filter_map(|variant| {
                Some((Step::Variant(variant.name), variant.content.as_mut()?))
            })),
            _ => Vec::new(),
        }
    }

    /// The paths of this type and of all inside it.
    fn paths(&mut self) -> Vec<Vec<Step>> {
        let mut paths = vec![Vec::new()];
        for (step, part) in self.parts() {
            paths.extend(
                part.paths()
                    .iter()
                    .map(|rest| [&[step], &rest[..]].concat()),
            );
        }
        paths
    }

    fn at(&mut self, path: &[Step]) -> &mut Type {
        path.iter().fold(self, |ty, step| {
            ty.parts()
                .into_iter()
                .find(|part| part.0 == *step)
                .unwrap()
                .1
        })
    }

    /// How many of this type and those inside it match.
    fn count(&mut self, matches: impl Fn(&Type) -> bool) -> usize {
        self.paths()
            .iter()
            .filter(|path| matches(self.at(path)))
            .count()
    }

    fn contains(&mut self, matches: impl Fn(&Type) -> bool) -> bool {
        self.count(matches) > 0
    }

    pub(super) fn contains_cache(&mut self) -> bool {
        self.contains(|ty| ty.has_cache(None))
    }

    /// Whether the checks may count a cache together with other values, as the documentation of
    /// `DROPPED` says.
    pub(super) fn has_ambiguous_cache(&mut self, value: &Value) -> bool {
        let has_namesake = draw::FIELDS.into_iter().any(|name| {
            let has_field =
                |ty: &Type| matches!(ty, Type::Struct(all) if all.iter().any(|ty| ty.name == name));
            self.contains(|ty| ty.has_cache(Some(name)))
                && (self.count(has_field) > 1 || value.has_key(name))
        });
        has_namesake
            || self.paths().iter().any(|path| {
                let around = path
                    .iter()
                    .filter(|step| matches!(step, Step::Value | Step::Variant(_)));
                around.count() > 1 && self.at(path).has_cache(None)
            })
    }

    fn has_cache(&self, field: Option<Name>) -> bool {
        matches!(self, Type::Struct(all) if all.iter().any(|own| own.is_cache && field.is_none_or(|name| own.name == name)))
    }
}

impl Value {
    fn parts(&self) -> Vec<(Step, &Value)> {
        match self {
            Value::Option(Some(inner)) => vec![(Step::Some, inner)],
            Value::List(all) => all.iter().map(|value| (Step::Item, value)).collect(),
            Value::Tuple(all) => (0..).map(Step::Element).zip(all).collect(),
            Value::Map(all) => Vec::from_iter(
                all.iter()
                    .flat_map(|entry| [Step::Key, Step::Value].into_iter().zip(entry)),
            ),
            Value::Struct(all) => all
                .iter()
                .map(|field| (Step::Field(field.0), &field.1))
                .collect(),
            Value::Variant(name, Some(inner)) => vec![(Step::Variant(name), inner)],
            _ => Vec::new(),
        }
    }

    fn at(&self, path: &[Step]) -> Vec<&Value> {
        path.iter().fold(vec![self], |values, step| {
            let parts = values.into_iter().flat_map(Value::parts);
            parts
                .filter(|part| part.0 == *step)
                .map(|part| part.1)
                .collect()
        })
    }

    fn has_key(&self, name: Name) -> bool {
        self.parts().into_iter().any(|(step, part)| match part {
            Value::Text(text) => step == Step::Key && text == name,
            _ => part.has_key(name),
        })
    }

    /// Whether it has more than zeros, empty values and the keys of maps. Letters may reappear in
    /// the name of a default variant.
    fn has_data(&self, counts_letters: bool) -> bool {
        let counts = |byte: u8| byte != 0 && (counts_letters || !byte.is_ascii_alphabetic());
        match self {
            Value::Integer(number) => number.to_le_bytes().into_iter().any(counts),
            Value::F32(number) => *number != 0.,
            Value::F64(number) => *number != 0.,
            Value::Text(text) => text.bytes().any(counts),
            Value::Address(address) => !address.is_unspecified(),
            Value::Variant(_, None) => counts_letters,
            _ => self
                .parts()
                .iter()
                .any(|part| part.0 != Step::Key && part.1.has_data(counts_letters)),
        }
    }
}

/// The stored values that a change has dropped or altered.
struct Lost<'a> {
    values: Vec<&'a Value>,
    /// The field that no longer exists.
    field: Option<Name>,
}

impl Lost<'_> {
    /// The path of the values, given that of the changed type.
    fn path_from(&self, path: &[Step]) -> Vec<Step> {
        Vec::from_iter(path.iter().copied().chain(self.field.map(Step::Field)))
    }
}

impl Change {
    pub(super) const ALL: &[Change] = {
        use Change::*;
        &[
            AddField,
            ReorderFields,
            AliasField,
            AliasVariant,
            SkipDeserializing,
            MakeOptional,
            WidenFloat,
            RenameField,
            RemoveField,
            MoveField,
            RemoveVariant,
            NarrowFloat,
            ListToSet,
        ]
    };

    pub(super) fn can_lose_data(self) -> bool {
        self >= Change::RenameField
    }

    /// The new schema, unless the change fits nowhere.
    pub(super) fn make(
        self,
        random: &mut Gen,
        old: &Type,
        value: &Value,
    ) -> Option<(Type, Expected)> {
        let mut new = old.clone();
        let mut paths = new.paths();
        let (path, lost) = std::iter::from_fn(|| {
            let path =
                (!paths.is_empty()).then(|| paths.swap_remove(below(random, paths.len())))?;
            // Keys or items that differ only in a cache would become equal.
            let merges = match self {
                Change::SkipDeserializing => path.contains(&Step::Key),
                _ => self == Change::ListToSet && new.at(&path).contains_cache(),
            };
            if merges {
                return Some(None);
            }
            let lost = self.apply(random, new.at(&path), value.at(&path));
            Some(lost.map(|lost| (path, lost)))
        })
        .flatten()
        .next()?;
        let expected = self.judge(&mut old.clone(), &path, &lost);
        Some((new, expected))
    }

    /// Changes a type with these stored values, if the change fits it.
    fn apply<'a>(
        self,
        random: &mut Gen,
        of: &mut Type,
        mut stored: Vec<&'a Value>,
    ) -> Option<Lost<'a>> {
        let mut field = None;
        match (self, &mut *of) {
            (Change::AddField, Type::Struct(all)) => {
                all.push(draw::field(NEW_FIELD, draw::schema(random, 2)))
            }
            (Change::ReorderFields, Type::Struct(all)) => all.reverse(),
            (Change::AliasField, Type::Struct(all)) => {
                let field = Some(pick(random, all)).filter(|field| !field.is_cache)?;
                field.alias = Some(std::mem::replace(&mut field.name, NEW_FIELD));
            }
            (Change::AliasVariant, Type::Enum(all, _)) => {
                let variant = pick(random, all);
                variant.alias = Some(std::mem::replace(&mut variant.name, NEW_VARIANT));
            }
            (Change::SkipDeserializing, Type::Struct(all)) => pick(random, all).is_cache = true,
            (Change::MakeOptional, Type::Option(_) | Type::Json) => return None,
            (Change::MakeOptional, _) => *of = Type::Option(of.clone().into()),
            (Change::WidenFloat, Type::F32) => *of = Type::F64,
            (Change::RenameField | Change::RemoveField | Change::MoveField, Type::Struct(all)) => {
                let at = below(random, all.len());
                let old = all.remove(at);
                field = Some(old.name);
                stored = stored
                    .iter()
                    .flat_map(|value| value.at(&[Step::Field(old.name)]))
                    .collect();
                let content = match self {
                    Change::RenameField => Some(old.content),
                    Change::MoveField => Some(Type::Struct(vec![old])),
                    _ => None,
                };
                if let Some(content) = content {
                    all.insert(at, draw::field(NEW_FIELD, content));
                }
            }
            (Change::RemoveVariant, Type::Enum(all, CatchAll::Other | CatchAll::Text)) => {
                let at = (1..all.len()).find(|index| all[*index].content.is_none())?;
                let removed = Value::Variant(all.remove(at).name, None);
                // An untagged text keeps the name.
                stored.retain(|value| {
                    **value == removed && matches!(of, Type::Enum(_, CatchAll::Other))
                });
            }
            (Change::NarrowFloat, Type::F64) => {
                *of = Type::F32;
                stored.retain(|value| matches!(value, Value::F64(value) if f64::from(*value as f32) != *value));
            }
            (Change::ListToSet, Type::List(item)) => {
                *of = Type::Set(item.clone());
                stored = stored.into_iter().flat_map(duplicates).collect();
            }
            _ => return None,
        }
        stored.retain(|_| self.can_lose_data());
        Some(Lost {
            values: stored,
            field,
        })
    }

    fn judge(self, old: &mut Type, path: &[Step], lost: &Lost<'_>) -> Expected {
        let whole = lost.path_from(path);
        let mut fields = whole
            .iter()
            .enumerate()
            .filter_map(|(at, step)| match step {
                Step::Field(name) => Some((at, *name)),
                _ => None,
            });
        let cache = fields
            .clone()
            .find(|(at, name)| old.at(&whole[..*at]).has_cache(Some(name)));
        match cache {
            // The stored values of a cache that is removed cannot be told from data.
            Some((at, _)) if at == path.len() => Expected::MayBeMissed,
            Some(_) => Expected::Quiet,
            None if lost.values.is_empty() => Expected::Quiet,
            None if self.may_be_missed(old, path, lost) => Expected::MayBeMissed,
            None => Expected::Reported(fields.next_back().unwrap().1),
        }
    }

    /// Each condition is an item in the list of misses at `StateMachine::DROPPED`.
    fn may_be_missed(self, old: &mut Type, path: &[Step], lost: &Lost<'_>) -> bool {
        // A new field or a cache may have a variant as its default.
        let has_defaults =
            matches!(self, Change::RenameField | Change::MoveField) || old.contains_cache();
        let is_empty = !lost
            .values
            .iter()
            .any(|value| value.has_data(!has_defaults));
        let fields = match old.at(path) {
            Type::Struct(all) => &all[..],
            _ => &[],
        };
        let is_only_field = self == Change::RemoveField && fields.len() == 1;
        let is_beside_cache = fields.iter().any(|field| {
            field.is_cache
                && field
                    .content
                    .clone()
                    .contains(|ty| matches!(ty, Type::Enum(..)))
        });
        let has_variant = |ty: &Type| matches!(ty, Type::Enum(all, _) if all.iter().any(|ty| *lost.values[0] == Value::Variant(ty.name, None)));
        let is_shared_variant = self == Change::RemoveVariant && old.count(has_variant) > 1;
        let around = path.iter().rfind(|step| **step != Step::Some);
        let is_inner_list =
            self == Change::ListToSet && matches!(around, Some(Step::Item | Step::Element(_)));
        let whole = lost.path_from(path);
        is_empty
            || is_only_field
            || is_beside_cache
            || is_shared_variant
            || is_inner_list
            || path.contains(&Step::Key)
            || (0..whole.len())
                .any(|at| is_in_mixed_tuple(old, &whole, at) || looks_recursive(old, &whole, at))
    }
}

/// Whether this step of the path enters a tuple whose other element is counted together with the
/// end of the path.
fn is_in_mixed_tuple(old: &mut Type, path: &[Step], at: usize) -> bool {
    let Step::Element(own) = path[at] else {
        return false;
    };
    let other = old.at(&path[..at]).at(&[Step::Element(1 - own)]);
    let next = path[at..].iter().find(|step| step.is_counted_apart());
    next.is_none_or(|next| other.paths().iter().any(|steps| steps.contains(next)))
        || other.contains(|ty| matches!(ty, Type::Map(_) | Type::Json))
}

/// Whether this step of the path repeats an earlier one, and occurs a third time inside its type.
fn looks_recursive(old: &mut Type, path: &[Step], at: usize) -> bool {
    let step = path[at];
    let inside = old.at(&path[..=at]);
    step.is_counted_apart()
        && path[..at].contains(&step)
        && (inside.paths().iter().any(|steps| steps.contains(&step))
            || inside.contains(|ty| matches!(ty, Type::Json)))
}

fn pick<'a, T>(random: &mut Gen, all: &'a mut [T]) -> &'a mut T {
    &mut all[below(random, all.len())]
}

/// The items that a set would drop.
fn duplicates(list: &Value) -> Vec<&Value> {
    let items = list.at(&[Step::Item]);
    let unique = without_duplicates(items.clone(), |value| value);
    Vec::from_iter(
        items
            .into_iter()
            .filter(|item| !unique.iter().any(|value| std::ptr::eq(*value, *item))),
    )
}
