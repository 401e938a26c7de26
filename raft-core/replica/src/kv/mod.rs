//! A key/value store that speaks the Redis protocol.

mod budget;
mod bytes;
mod call;
mod command;
mod connection;
mod contact;
mod limits;
mod map;
mod parse;
mod reply;
mod request;
mod scripts;
mod shared;
mod store;
mod table;

pub use bytes::Bytes;
pub use command::Command;
pub use connection::{Connection, Members, Next, Now, Settings, Stall};
pub use contact::Contact;
pub use limits::Limits;
pub use reply::Reply;
pub use scripts::RefusedScript;
pub use shared::{Load, Shared};
pub use store::Store;
