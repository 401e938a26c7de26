//! All integration tests of this crate are one program: it is linked once, and its tests wait side by side.

mod cli;
mod election_times;
mod explore;
mod explore_cli;
mod kv;
mod lab;
mod log;
mod pictures;
mod readme;
mod replicated;
mod scenarios;
mod swarm;
mod walk;
mod world;
