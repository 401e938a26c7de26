//! The exit statuses of `raft exec`.

/// Exit status for a failure of `raft` itself, as in timeout(1) and env(1).
pub(super) const FAILED: u8 = 125;
/// Exit status of `--once` if the child was unhealthy, but exited with 0 when it was stopped.
pub(super) const UNHEALTHY: u8 = 1;
/// Exit status of `--once` after the leadership was lost, EX_TEMPFAIL of sysexits.h.
pub(super) const LEADERSHIP_LOST: u8 = 75;
