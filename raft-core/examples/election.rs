//! Elections with nothing but `step`: `cargo run -p raft-core --example election`.
//!
//! Three nodes share one queue of actions, and the clock jumps to the next timer. Each leader
//! crashes as soon as it is elected.

use std::collections::{BTreeMap, VecDeque};
use std::{error::Error, time::Duration};

use raft_core::{Action, Config, Deadlines, Event, HardState, Leadership, LogPosition};
use raft_core::{Membership, NodeId, Options, Raft};

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let ids = [1, 2, 3].map(NodeId);
    let mut nodes = BTreeMap::new();
    // The actions that have yet to be executed, each with its node.
    let mut pending = VecDeque::new();
    for id in ids {
        let (raft, actions) = Raft::restore(
            Config::new(id, Options::default())?,
            Membership::new(&ids)?,
            HardState::first_boot(), // After a restart, the state of the last `Persist`.
            LogPosition::default(),
            rand_core::UnwrapErr(getrandom::SysRng),
        )?;
        nodes.insert(id, (raft, Deadlines::new()));
        pending.extend(actions.into_iter().map(|action| (id, action)));
    }

    let mut now = Duration::ZERO;
    while nodes.len() > 1 {
        let (id, event) = match pending.pop_front() {
            Some((from, Action::Send { to, message })) => (to, Event::Receive { from, message }),
            Some((id, Action::Timer(action))) => {
                let (_, timers) = nodes.get_mut(&id).ok_or("no such node")?;
                timers.carry_out(&action, now);
                continue;
            }
            Some((id, Action::Leadership(Leadership::Gained { term, .. }))) => {
                println!("{now:.1?}: node {id} leads term {term}, and crashes");
                nodes.remove(&id);
                pending.retain(|(node, _)| *node != id);
                continue;
            }
            // A real driver writes and syncs each `Action::Persist` before it continues.
            Some(_) => continue,
            None => {
                let all = nodes.iter_mut();
                let set =
                    all.filter_map(|(id, (_, timers))| Some((timers.earliest()?, id, timers)));
                let (due, &id, timers) = set.min_by_key(|(due, ..)| *due).ok_or("no timer")?;
                now = due;
                (id, timers.expire(now).ok_or("no timer")?)
            }
        };
        if let Some((raft, _)) = nodes.get_mut(&id) {
            pending.extend(raft.step(event).into_iter().map(|action| (id, action)));
        }
    }
    Ok(())
}
