//! Runs the manual's HTTP services as printed, each in three processes.

mod notes;
mod processes;
mod visits;

// These are never compiled as modules. Declaring them makes `cargo fmt` check the manual's code.
#[cfg(any())]
mod printed {
    mod notes;
    mod visits;
}
