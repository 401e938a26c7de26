//! Log replication, snapshots and membership changes. Each test runs the events that would cause a
//! failure without one rule, and its "Without it" comment names that failure.

mod any_event;
mod any_order;
mod append;
mod commit;
mod driver;
mod driver_order;
mod elections;
mod facts;
mod followers;
mod members;
mod merging;
mod replicas;
mod snapshots;
mod stand_in;
mod steps;
mod transfer;
