//! The tests that this project runs on its own code, through the `raft-sim` binary. An application
//! needs none of them, so they are compiled only with the feature `campaign`.
//!
//! | module | what it runs |
//! |---|---|
//! | [`swarm`] | bare cores under random faults |
//! | [`cluster::swarm`](crate::cluster::swarm) | whole members under random faults. It needs private parts of the cluster |
//! | [`conformance`] | bare cores under the faults that exercise every action of the proved specification |
//! | [`scenario`] | scripted faults |
//! | [`lab`] | the tests of MIT 6.5840 |
//! | [`scorecard`] | benchmarks of elections |

pub mod conformance;
pub mod lab;
pub mod scenario;
pub mod scorecard;
pub mod swarm;
