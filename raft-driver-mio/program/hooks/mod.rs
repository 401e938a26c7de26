//! Hooks of `raft node`: programs that run when the leadership changes.

mod programs;
mod run;
mod worker;

pub(crate) use programs::HookOptions;
pub(crate) use worker::{FAILURES, Hooks, start};
