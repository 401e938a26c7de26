use std::collections::BTreeMap;
use std::time::Duration;

use raft_driver_mio::{At, StateMachine};
use serde::{Deserialize, Serialize};

const HOLD_TIME: Duration = Duration::from_secs(600);

#[derive(Clone, Default, Serialize, Deserialize)]
struct Hall {
    /// The seat and the deadline of each hold, by its token.
    holds: BTreeMap<u64, (u64, Duration)>,
    booked: Vec<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Hold { seat: u64, token: u64 },
    Confirm { token: u64 },
    Expire,
}

/// The proposer calls this, outside of `apply`.
fn hold(seat: u64) -> Command {
    let token = getrandom::u64().expect("the system has a random generator");
    Command::Hold { seat, token }
}

impl StateMachine for Hall {
    type Command = Command;
    /// The token, if the command has succeeded.
    type Answer = Option<u64>;

    fn apply(&mut self, command: Command, at: &At) -> Option<u64> {
        self.holds.retain(|_, (_, end)| *end > at.time);
        let is_held = |seat| self.holds.values().any(|hold| hold.0 == seat);
        let is_free = |seat| !is_held(seat) && !self.booked.contains(&seat);
        match command {
            Command::Hold { seat, token } if is_free(seat) && !self.holds.contains_key(&token) => {
                self.holds.insert(token, (seat, at.time + HOLD_TIME));
                Some(token)
            }
            Command::Confirm { token } => {
                self.booked.push(self.holds.remove(&token)?.0);
                Some(token)
            }
            Command::Hold { .. } | Command::Expire => None,
        }
    }

    fn alarm(&self) -> Option<(Duration, Command)> {
        Some((
            self.holds.values().map(|hold| hold.1).min()?,
            Command::Expire,
        ))
    }
}
