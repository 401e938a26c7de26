//! Finds the first place at which two states differ, for an error message.

use std::collections::BTreeMap;

use raft_replica::Shape;

/// The most characters of a value in a message.
const MAX_SHOWN: usize = 200;

pub(super) fn show(shape: &Shape) -> String {
    let text = shape.to_string();
    match text.char_indices().nth(MAX_SHOWN) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

pub(super) struct Difference {
    /// As in `jobs[3].priority`. It is empty for the whole state.
    path: String,
    pub(super) values: [String; 2],
    /// Whether the path leads through a field that the old version's state does not have.
    pub(super) is_new_field: bool,
}

/// The parts of a value, each with its piece of a path.
fn parts(shape: &Shape) -> Vec<(String, &Shape)> {
    match shape {
        Shape::Scalar(_) => Vec::new(),
        Shape::List(items) => (0..).map(|at| format!("[{at}]")).zip(items).collect(),
        Shape::Map(pairs) => pairs
            .iter()
            .map(|(key, shape)| (format!("[{}]", show(key)), shape))
            .collect(),
        Shape::Struct(fields) => fields
            .iter()
            .map(|(name, shape)| (format!(".{name}"), shape))
            .collect(),
    }
}

fn part<'a>(shape: &'a Shape, name: &str) -> Option<&'a Shape> {
    parts(shape)
        .into_iter()
        .find_map(|(other, shape)| (other == name).then_some(shape))
}

impl Difference {
    /// The differences in all fields that `old` does not have.
    pub(super) fn in_new_fields(pair: [&Shape; 2], old: &Shape) -> Vec<Difference> {
        let [others, olds] = [pair[1], old].map(|shape| BTreeMap::from_iter(parts(shape)));
        let mut found = Vec::new();
        for (name, a) in parts(pair[0]) {
            let b = others.get(&name).copied().filter(|b| *b != a);
            let inner = match (b, olds.get(&name)) {
                (Some(b), Some(old)) => Difference::in_new_fields([a, b], old),
                _ => continue,
            };
            found.extend(inner.into_iter().map(|difference| Difference {
                path: format!("{name}{}", difference.path),
                ..difference
            }));
        }
        if matches!(old, Shape::Struct(_)) {
            let names = pair.into_iter().flat_map(parts).map(|part| part.0);
            for path in names.filter(|path| !olds.contains_key(path)) {
                let values = pair.map(|shape| part(shape, &path));
                found.extend((values[0] != values[1]).then(|| Difference {
                    values: values.map(|shape| shape.map_or("omitted".to_owned(), show)),
                    path,
                    is_new_field: true,
                }));
            }
        }
        found
    }

    /// `old` is the old version's state after the same entry.
    pub(super) fn between(mut pair: [&Shape; 2], mut old: Option<&Shape>) -> Difference {
        let mut path = String::new();
        let mut is_new_field = false;
        loop {
            let names = pair.into_iter().flat_map(parts).map(|(name, _)| name);
            let mut both = names.map(|name| (pair.map(|shape| part(shape, &name)), name));
            let Some((inner, name)) = both.find(|([a, b], _)| a != b) else {
                return Difference {
                    path,
                    values: pair.map(show),
                    is_new_field,
                };
            };
            is_new_field |= old.is_some_and(|shape| {
                matches!(shape, Shape::Struct(_)) && part(shape, &name).is_none()
            });
            old = old.and_then(|shape| part(shape, &name));
            let [Some(a), Some(b)] = inner else {
                return match pair {
                    // For a variant, or an option, the whole value says more than the key that is
                    // missing.
                    [Shape::Scalar(_), _] | [_, Shape::Scalar(_)] => Difference {
                        path,
                        values: pair.map(show),
                        is_new_field,
                    },
                    _ => Difference {
                        path: path + &name,
                        values: inner.map(|shape| shape.map_or("missing".to_owned(), show)),
                        is_new_field,
                    },
                };
            };
            path += &name;
            pair = [a, b];
        }
    }

    pub(super) fn place(&self) -> String {
        match self.path.trim_start_matches('.') {
            "" => "the state".to_owned(),
            path => format!("`{path}`"),
        }
    }
}
