//! All tests form one binary, which saves build time. On Windows, `testbed/release/visits` runs the
//! example instead.
#![cfg(unix)]

mod analyze;
mod calls;
mod cluster;
mod counters;
mod damage;
mod dates;
mod django;
mod durability;
mod engines;
mod false_reports;
mod files;
mod foreign_keys;
mod host_errors;
mod known_faults;
mod manual;
mod member;
mod migrations;
mod modes;
mod orphans;
mod panics;
mod processes;
mod queries;
mod random_sql;
mod released;
mod replay;
mod returning;
mod rows;
mod rules;
mod schedule;
mod shortages;
mod space;
mod temporary;
