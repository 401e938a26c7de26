//! The membership changes that the caller had to repeat before 0.1.3.
#![expect(deprecated, reason = "these methods are under test")]

use raft_driver_mio::{MemberChange, NodeId, Step};

use crate::common::wait_until;
use crate::node::members::join;
use crate::node::replicated::three;

#[test]
fn a_change_that_is_repeated_reaches_its_goal() {
    let (cluster, members) = three();
    let (member, id) = (&members[0], NodeId(4));
    let (_fourth, address) = join(&cluster, id.0);
    wait_until("it is added", || {
        member.add_learner(id, address.to_string()) == Ok(Step::Done)
    });
    wait_until("it is promoted", || member.promote(id) == Ok(Step::Done));
    assert_eq!(member.status().expect("it runs").voters, 4);
    wait_until("it is removed", || {
        member.change_members(MemberChange::Remove(id)) == Ok(Step::Done)
    });
    assert_eq!(member.status().expect("it runs").voters, 3);
}
