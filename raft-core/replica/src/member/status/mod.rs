//! What a member reports to its driver and to operators.
//!
//! There are two kinds of report. The [`View`](super::View) holds the role and the lease, and the application relies on it to decide
//! whether it may act as the leader. So the [`publisher`] shows a term or a vote only when it is durable, and shows the end of a lease
//! before any peer can learn of it.
//!
//! Everything else is for operators: the [`Stats`](super::Stats), the log events in [`counters`], the diagnosis in [`health`], each
//! member's [`lag`], and the voters on which the [`assessor`] counts. Safety depends on none of these. Their names
//! appear in logs, metrics and JSON, and are stable.
//!
//! [`report`] defines the values, and [`verdict`] sums them up in one line. Both are below the components in the order of imports, while
//! the other modules here observe the components.

pub(super) mod assessor;
pub(super) mod counters;
pub(super) mod health;
pub(super) mod lag;
pub(super) mod publisher;
mod reach;
pub(super) mod report;
pub mod verdict;
