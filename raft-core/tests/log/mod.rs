//! The log: replication, snapshots and members, each rule with the run of events that breaks without it.

mod any_event;
mod any_order;
mod append;
mod commit;
mod driver;
mod driver_order;
mod elections;
mod followers;
mod members;
mod merging;
mod replicas;
mod snapshots;
mod stand_in;
mod steps;
mod transfer;
