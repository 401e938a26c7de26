//! A `Node` whose state is a database on disk. One redb file holds the data, its applied index and
//! the node's records.
//!
//! A snapshot is only an index, because the database already is the state. A follower that needs
//! one gets an export of the live database.

pub mod service;
pub mod store;

/// Any error stops the node.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
