//! Turns on the features of other crates that some package of the workspace needs. Every package
//! has this one as a dev-dependency.
//!
//! Cargo enables only the features that the selected packages ask for, and a crate with other
//! features is compiled again, together with everything that depends on it. Without this package,
//! `cargo test -p` would spend minutes on that after `cargo test --workspace`. `.ci/rebuilds` fails
//! if a feature is missing here.
