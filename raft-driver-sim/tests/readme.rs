//! Runs the test of the manual's first program. The tests of `raft-driver-mio` check that these
//! files match the manual.

use std::collections::BTreeMap;

use raft_replica::{At, StateMachine};

include!("../../raft-driver-mio/tests/readme/machine.rs");
include!("../../raft-driver-mio/tests/readme/check.rs");
