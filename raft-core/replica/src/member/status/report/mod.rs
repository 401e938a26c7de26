//! The values in which a member reports to its driver and to operators. [`status`](super) publishes
//! them.
//!
//! Many components fill in a part, so these modules import none of them. The application relies on
//! the [`view`] to decide whether it may act as the leader. The [`stats`], their [`timings`] and
//! the [`names`] in logs are for operators, and are stable.

pub(in crate::member) mod names;
pub(in crate::member) mod stats;
pub(in crate::member) mod timings;
pub(in crate::member) mod view;
