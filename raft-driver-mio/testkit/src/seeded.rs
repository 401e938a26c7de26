//! Runs the quickcheck properties of all crates with a fixed seed, so that a failure can be
//! repeated. `QUICKCHECK_SEED` sets another one.

use quickcheck::{Gen, QuickCheck, Testable};

/// Checks a property for so many inputs, whose collections have up to `size` items.
pub fn check(tests: u64, size: usize, property: impl Testable) {
    let seed = std::env::var("QUICKCHECK_SEED")
        .map_or(1, |seed| seed.parse().expect("QUICKCHECK_SEED is a number"));
    println!("QUICKCHECK_SEED={seed}");
    QuickCheck::new()
        .rng(Gen::from_size_and_seed(size, seed))
        .tests(tests)
        .quickcheck(property);
}

/// Makes a test of each function, with quickcheck's usual number and size of inputs.
#[macro_export]
macro_rules! properties {
    ($($(#[$meta:meta])* fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $body:block)*) => {$(
        $(#[$meta])*
        #[test]
        fn $name() {
            fn property($($argument: $type),*) -> $result $body
            $crate::seeded::check(100, 100, property as fn($($type),*) -> $result);
        }
    )*};
}
pub use crate::properties;

/// The seeds in the variable `SEEDS`, such as `17..18`, or else these.
pub fn seeds_or(usual: std::ops::Range<u64>) -> std::ops::Range<u64> {
    let Ok(text) = std::env::var("SEEDS") else {
        return usual;
    };
    let parse = |(first, end): (&str, &str)| Some(first.parse().ok()?..end.parse().ok()?);
    let seeds = text.split_once("..").and_then(parse);
    seeds.expect("SEEDS is a range, such as 0..2000")
}
