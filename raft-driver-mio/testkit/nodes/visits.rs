//! The state machine that most tests share, because each new one compiles much of the member again.

use std::collections::BTreeMap;

use raft_driver_mio::{At, Replicated, StateMachine, replicate};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Member, when_free};

/// Counts visits of pages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Visits(pub BTreeMap<String, u64>);

impl StateMachine for Visits {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, page: String, _: &At) -> u64 {
        let visits = self.0.entry(page).or_default();
        *visits += 1;
        *visits
    }
}

pub fn start(member: &Member, first_start: bool) -> Replicated<Visits> {
    when_free(|| replicate(member.settings(first_start), Visits::default()))
}

pub fn three() -> (Cluster, Vec<Replicated<Visits>>) {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let members = cluster.members.iter().map(|member| start(member, true));
    let members = members.collect();
    (cluster, members)
}
