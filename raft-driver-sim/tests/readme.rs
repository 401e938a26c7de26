//! The README's test of a state machine. The tests of the other driver compare these files with the page.

/// The page takes the trait from the other driver, which this crate does not know.
mod raft_driver_mio {
    pub(super) use ::raft_replica;
}

include!("../../raft-driver-mio/tests/readme/machine.rs");
include!("../../raft-driver-mio/tests/readme/check.rs");
