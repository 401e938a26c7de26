//! Programs, scripts and scenarios that were written for an earlier release keep working.

mod names;
