//! The key/value store behaves like Redis, and costs no more than its limits say.

mod commands;
mod fairness;
mod follow;
mod images;
mod limits;
mod member;
mod pipelines;
mod protocol;
mod redis;
mod replay;
mod scan;
mod scripts;
mod service;
mod time;
mod transactions;
mod versions;
