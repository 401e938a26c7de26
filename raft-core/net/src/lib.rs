//! The transport of a [`Member`](raft_replica::member::Member), without socket, clock or thread: sealed datagrams and, with
//! the feature `quic`, streams on the same UDP port. A member with a log needs that feature.
//!
//! A host makes one [`Endpoint`] for each run of its member. In each turn of its loop:
//!
//! 1. Give each datagram of the socket to [`receive`](Endpoint::receive).
//! 2. [`read`](Endpoint::read) the streams while the member [takes](raft_replica::member::Member::takes) their packets.
//! 3. Give the member's outputs to [`send`](Endpoint::send) and [`obey`](Endpoint::obey).
//! 4. [`flush`](Endpoint::flush) into the socket, and take each [`next_event`](Endpoint::next_event).
//! 5. If step 4 brought no event, wait for a datagram until the [`deadline`](Endpoint::deadline).
//!
//! Steps 1, 2 and 4 return [`Event`]s. All times count from any fixed moment, and never run backwards.

mod address;
mod calls;
#[cfg(feature = "quic")]
mod channels;
mod datagrams;
mod drops;
mod endpoint;
mod io;
mod keys;
mod peers;
mod rate;
#[doc(hidden)]
pub mod role;
mod search;
mod settings;
#[cfg(feature = "quic")]
mod streams;
mod transport;
#[cfg(feature = "quic")]
mod watch;

pub use address::{PeerAddress, PeerAddressError, reachable_as};
pub use drops::Drops;
pub use endpoint::Endpoint;
pub use io::{Event, Lookup, Sink, Transmit};
pub use keys::{KEY_LEN, Keyring};
pub use peers::Peer;
pub use settings::Settings;
pub use transport::{
    DropReason, MAX_DATAGRAM, Opened, PeerReport, Piece, Probe, TimingDigest, Transport,
};
