//! Runs the manual's HTTP services, each in three processes.

mod notes;
mod processes;
mod visits;
