//! The values in which a member reports to its driver and to operators. [`status`](super::status) publishes them.
//!
//! Many components fill in a part, so these modules import none of them. The application relies on the [`view`] to decide whether it may
//! act as the leader. The [`stats`], their [`timings`] and the [`names`] in logs are for operators, and are stable.

pub(super) mod names;
pub(super) mod stats;
pub(super) mod timings;
pub(super) mod view;
