//! Directed schedules for `Node`. Random ones are in `raft-driver-sim`, whose checker runs a whole
//! driver.

mod changes;
mod clones;
mod cluster;
mod encoding;
mod hints;
mod identity;
mod in_place;
mod limits;
mod link;
mod packets;
mod reads;
mod records;
mod repairs;
mod requests;
mod slow_syncs;
mod snapshots;
mod upgrade;
