//! The key/value store behaves like Redis, and stays within its limits.

mod abandoned;
mod capacity;
mod commands;
mod dismissal;
mod fairness;
mod follow;
mod images;
mod limits;
mod member;
mod memory;
mod pipelines;
mod protocol;
mod redis;
mod replay;
mod restore;
mod scan;
mod scripts;
mod sentinel;
mod service;
mod shortage;
mod time;
mod tokens;
mod transactions;
mod versions;
mod watchers;
