//! Directed schedules for `Node`. Random ones are in `raft-driver-sim`, whose checker runs a whole driver.

mod cluster;
mod encoding;
mod hints;
mod packets;
mod reads;
mod records;
mod requests;
mod snapshots;
mod upgrade;
