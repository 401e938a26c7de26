//! Faster encodings for a state machine that takes responsibility for its own formats. Most
//! applications need none of this.
//!
//! By default, a member verifies that each command and each snapshot reads back unchanged, and that
//! no stored data is lost in an upgrade. That protects an application from mistakes in its serde
//! types, but costs time and memory. [`StateMachine::images`] and [`StateMachine::plain_commands`]
//! turn those checks off, so test the formats with `raft_driver_sim::check`.

use std::io::{self, Read};

use crate::request::Request;
use crate::value::read_strictly;
use crate::{Fingerprinter, StateMachine, WriteImage};

pub use crate::value::Hashing;

/// Functions that write and read the snapshots of a state in memory, for example so that memory
/// never holds two copies of it.
///
/// A state that has `Clone` and serde's traits cannot implement [`Storage`](crate::Storage) itself,
/// because that happens automatically. An image must be what `rmp_serde::encode::write_named` makes
/// of the state. It gets no check for [lost data](StateMachine::DROPPED).
#[derive(Debug)]
pub struct Images<S> {
    /// Captures the state, like [`Storage::image`](crate::Storage::image).
    pub take: fn(&S) -> WriteImage,
    /// Captures the part of the state that all members have in common, and later returns its
    /// [fingerprint](Hashing::fingerprint). Comparisons use it, and so does the bootstrap.
    pub pin: fn(&S, Hashing) -> Fingerprinter,
    /// Reads an image. It may consume input beyond the end of the state.
    pub read: fn(&mut dyn Read) -> io::Result<S>,
    /// Verifies that `read` would succeed. It may consume input beyond the end of the state.
    pub check: fn(&mut dyn Read) -> io::Result<()>,
    /// Creates the state that readers see while a snapshot loads, because the previous one is freed
    /// first.
    pub empty: fn() -> S,
}

/// A promise that every command is shallow and reads back equal, that the default of each optional
/// field is empty, and that its types have no catch-all variant. Debug builds check the first two
/// for each command.
#[derive(Debug)]
pub struct PlainCommands<S: StateMachine> {
    pub(crate) size: fn(&S::Command) -> usize,
    /// Decodes a request that has no unknown part. As a pointer, it is compiled only for the state
    /// machines that use it.
    pub(crate) read: fn(&[u8]) -> Option<Request<S::Command>>,
}

impl<S: StateMachine> PlainCommands<S> {
    /// `size` estimates the encoded length of a command, so that its buffer is allocated only once.
    pub fn new(size: fn(&S::Command) -> usize) -> Self {
        let read = read_strictly;
        PlainCommands { size, read }
    }
}
