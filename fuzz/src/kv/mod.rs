//! The key/value store, as a client reaches it. Inputs are text, so that seeds can be read and
//! written.

pub mod commands;
pub mod decoders;
mod member;
pub mod protocol;
pub mod scripts;
mod wire;
