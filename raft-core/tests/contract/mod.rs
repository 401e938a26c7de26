//! The contract of a node: properties that hold for arbitrary sequences of events, with any senders and numbers.

#[macro_use]
mod arbitrary;
mod cluster;
mod driver_loop;
#[cfg(feature = "serde")]
mod invariants;
mod node;
mod roles;
#[cfg(feature = "serde")]
mod serde;
mod timers_and_lease;
#[cfg(feature = "wire")]
mod wire;
