//! Runs the README's example test of a state machine. The tests of `raft-driver-mio` check that these files match the README.

/// The README imports the trait through `raft-driver-mio`, which is not a dependency of this crate.
mod raft_driver_mio {
    pub(super) use ::raft_replica;
}

include!("../../raft-driver-mio/tests/readme/machine.rs");
include!("../../raft-driver-mio/tests/readme/check.rs");
