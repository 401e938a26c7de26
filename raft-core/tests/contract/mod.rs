//! The contract of a node: properties that hold for arbitrary sequences of events, with any senders
//! and numbers.

#[macro_use]
mod arbitrary;
mod cluster;
mod driver_loop;
mod invariants;
mod node;
mod roles;
mod serde;
mod timers_and_lease;
mod wire;
