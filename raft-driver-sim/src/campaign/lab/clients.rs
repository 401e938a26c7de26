//! Clients that run concurrently with a test of Lab 3.

use core::time::Duration;

use super::commands::{Next, One};
use super::harness::{ConcurrentClient, Harness};
use crate::world::Observer;

/// The intervals at which a churn client polls for its command, in milliseconds.
const POLL_INTERVALS_MS: [u64; 5] = [10, 20, 50, 100, 200];

/// A client that runs concurrently with the test.
pub(super) enum Client {
    /// Submits one command.
    One(One),
    /// Submits commands until the test stops it.
    Churn {
        number: u64,
        /// The latest command, its number, and how often the client has polled for it.
        started: Option<(u64, usize, usize)>,
    },
}

impl<O: Observer> ConcurrentClient<O> for Client {
    fn step(&mut self, lab: &mut Harness<O>) -> Result<Option<Duration>, String> {
        match self {
            Client::One(one) => Ok(match one.step(lab)? {
                Next::Wait(duration) => Some(duration),
                Next::Done(_) => None,
            }),
            Client::Churn { number, started } => Ok(churn(*number, started, lab)),
        }
    }
}

fn churn<O: Observer>(
    client: u64,
    started: &mut Option<(u64, usize, usize)>,
    lab: &mut Harness<O>,
) -> Option<Duration> {
    if let Some((command, number, polls)) = started {
        match lab.committed(*number).1 {
            Some(committed) if committed == *command => lab.acknowledged.push(committed),
            Some(_) => {}
            None => {
                if let Some(delay) = POLL_INTERVALS_MS.get(*polls) {
                    *polls += 1;
                    return Some(Duration::from_millis(*delay));
                }
            }
        }
    }
    if lab.stops_clients {
        return None;
    }
    // Several servers may believe that they are the leader. The client uses the last one that
    // accepts the command.
    let command = lab.draw();
    let servers = lab.world.node_ids();
    let taken = servers.filter_map(|server| lab.start(server, command));
    *started = taken.last().map(|(number, _)| (command, number, 1));
    let delay = started.map_or(79 + client * 17, |_| POLL_INTERVALS_MS[0]);
    Some(Duration::from_millis(delay))
}
