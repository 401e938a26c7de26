//! What a member reports to its driver and to operators.

pub(super) mod cause;
pub(super) mod counters;
pub(super) mod health;
pub(super) mod names;
pub(super) mod publisher;
pub(super) mod stats;
pub(super) mod timings;
pub(super) mod view;
