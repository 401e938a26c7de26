//! Runs the README's example test of a state machine. The tests of `raft-driver-mio` check that these files match the README.

use std::collections::BTreeMap;

use raft_replica::{At, StateMachine};

include!("../../raft-driver-mio/tests/readme/machine.rs");
include!("../../raft-driver-mio/tests/readme/check.rs");
