//! All tests form one binary, which saves build time. On Windows, `.ci/visits` runs the example instead.
#![cfg(unix)]

mod analyze;
mod calls;
mod cluster;
mod damage;
mod durability;
mod engines;
mod files;
mod host_errors;
mod manual;
mod member;
mod processes;
mod queries;
mod random_sql;
mod released;
mod rules;
mod schedule;
mod space;
mod temporary;
