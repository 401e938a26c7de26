//! Hooks of `raft node`: programs that run when the leadership changes.

mod process;
mod programs;
mod run;
#[cfg(test)]
mod search;
#[cfg(target_os = "linux")]
pub(crate) mod shim;
mod worker;

pub(crate) use programs::HookOptions;
pub(crate) use worker::{FAILURES, Hooks, start};
