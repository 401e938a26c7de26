//! Tells lists from sets. Serde serializes a `Vec` and a `HashSet` alike, so only the name of the
//! type can show whether its order counts.
//!
//! An unknown type is treated as a set, because equal states must never differ. So is a list of
//! references, which may have been collected from a `HashMap`. The names are part of a
//! [`Hashing`](super::Hashing), so another one needs a new protocol level.

/// Each crate with a type of it. The modules in between are private, and may change.
const LISTS: [(&str, &str); 9] = [
    ("arrayvec", "ArrayVec"),
    ("im", "Vector"),
    ("imbl", "GenericVector"),
    ("imbl", "Vector"),
    ("rpds", "Vector"),
    ("smallvec", "SmallVec"),
    ("thin_vec", "ThinVec"),
    ("tinyvec", "ArrayVec"),
    ("tinyvec", "TinyVec"),
];

/// The types of the standard library that pass the serializer on to their content.
const WRAPPERS: [&str; 7] = ["Arc", "Box", "Cow", "Mutex", "Rc", "RefCell", "RwLock"];

/// Whether this is a slice, or a list of the standard library.
pub(super) fn is_standard(collection: &str) -> bool {
    let name = collection.trim_start_matches('&');
    let (outer, items) = name.split_once(['<', '[']).unwrap_or((name, ""));
    let outer = outer.rsplit(':').next();
    matches!(outer, Some("" | "Vec" | "VecDeque" | "LinkedList")) && !items.contains('&')
}

/// Whether this is one of [`LISTS`], possibly behind pointers.
pub(super) fn is_of_other_crate(name: &str) -> bool {
    // Only some compilers print the lifetime of a `Cow`.
    let name = name.trim_start_matches("'_, ").trim_start_matches('&');
    let Some((path, parameters)) = name.split_once('<') else {
        return false;
    };
    match path.split(':').next().zip(path.rsplit(':').next()) {
        Some(("alloc" | "core" | "std", outer)) => {
            WRAPPERS.contains(&outer) && is_of_other_crate(parameters)
        }
        found => found.is_some_and(|found| LISTS.contains(&found)) && !parameters.contains('&'),
    }
}

/// Whether this is a `serde_json::Value`, possibly behind pointers.
pub(super) fn is_json(name: &str) -> bool {
    let is_wrapper = |path: &str| {
        path.rsplit(':')
            .next()
            .is_some_and(|name| WRAPPERS.contains(&name))
    };
    let outer = name
        .trim_end_matches('>')
        .strip_suffix("serde_json::value::Value");
    outer.is_some_and(|outer| outer.rsplit('<').skip(1).all(is_wrapper))
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_known_list_of_values_keeps_its_order() {
        for (name, is_list) in [
            ("smallvec::SmallVec<[u8; 4]>", true),
            ("smallvec::SmallVec<u8, 4>", true),
            ("&&alloc::sync::Arc<im::vector::Vector<u8>>", true),
            ("alloc::borrow::Cow<'_, im::vector::Vector<u8>>", true),
            ("smallvec::SmallVec<[&u8; 4]>", false),
            ("std::collections::HashSet<im::vector::Vector<u8>>", false),
            ("app::Vector<u8>", false),
            ("app::Box<im::vector::Vector<u8>>", false),
        ] {
            assert_eq!(super::is_of_other_crate(name), is_list, "{name}");
        }
    }
}
