//! What a member reports to its driver and to operators.
//!
//! There are two kinds of report. The [`View`](super::View) holds the role and the lease, and the
//! application relies on it to decide whether it may act as the leader. So the [`publisher`] shows
//! a term or a vote only when it is durable, and shows the end of a lease before any peer can learn
//! of it.
//!
//! Everything else is for operators: the [`Stats`](super::Stats), the log events in [`counters`],
//! the diagnosis in [`health`], each member's [`lag`], and the voters on which the [`assessor`]
//! counts. Safety depends on none of these. Their names appear in logs, metrics and JSON, and are
//! stable.
//!
//! [`report`] defines the values, and [`verdict`] sums them up in one line. Both are below the
//! components in the order of imports, while the other modules here observe the components.
//!
//! **Four types describe problems**, because each answers a different question:
//!
//! | type | question | who decides | in the status |
//! |---|---|---|---|
//! | `Condition` | What must an operator fix? | each node, from what it observes | `conditions` |
//! | `Cause` | Why are entries not committed, or not accepted by one member? | a member that waits for a commit, or the leader | `log.cannot_commit`, `log.members[].trouble` |
//! | `Impairment` | Why does the leader not count on this voter? | the leader, which tells its followers | `log.members[].doubt` |
//! | `HealthProblem` | Which single problem does the verdict name for this member? | whoever computes the verdict, from a status and the peers' reports | the verdict |
//!
//! One fault, such as a follower's full disk, can appear in all four. Some conditions, such as
//! `cannot_commit` and `member_impaired`, only sum up the other types, so that one alert covers
//! everything. The previous release and users' scripts read these values, so the types cannot be
//! merged. A new kind of lasting problem needs only a row in `wire/condition.rs`.

pub(super) mod assessor;
pub(super) mod counters;
pub(super) mod health;
pub(super) mod lag;
pub(super) mod publisher;
mod reach;
pub(super) mod report;
pub mod verdict;
