//! The key/value store behaves like Redis, and costs no more than its limits say.

mod commands;
mod follow;
mod images;
mod limits;
mod member;
mod pipelines;
mod protocol;
mod redis;
mod scan;
mod time;
