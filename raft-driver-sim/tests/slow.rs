//! Each mistake that the checks of an application find. These tests have many types of state
//! machines, and take long to compile. So `cargo test` builds them only with `--test slow`, as in
//! `.ci/run`.

mod check_builder;
mod check_database;
mod check_upgrade;
mod check_upgrade_types;
mod inert;
