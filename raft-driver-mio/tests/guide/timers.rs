use std::collections::BTreeMap;
use std::time::Duration;

use raft_driver_mio::{At, StateMachine};
use serde::{Deserialize, Serialize};

/// The jobs that a worker has taken, each with the cluster time at which it becomes free again.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Claims(BTreeMap<u64, Duration>);

#[derive(Clone, Serialize, Deserialize)]
enum ClaimCommand {
    Take { job: u64, time: Duration },
    Expire,
}

impl StateMachine for Claims {
    type Command = ClaimCommand;
    /// Whether the worker has got the job.
    type Answer = bool;

    fn apply(&mut self, command: ClaimCommand, at: &At) -> bool {
        // The alarm's command may be late or repeated, so only the time decides.
        self.0.retain(|_, end| *end > at.time);
        match command {
            ClaimCommand::Take { job, time } if !self.0.contains_key(&job) => {
                self.0.insert(job, at.time.saturating_add(time));
                true
            }
            ClaimCommand::Take { .. } | ClaimCommand::Expire => false,
        }
    }

    fn alarm(&self) -> Option<(Duration, ClaimCommand)> {
        Some((*self.0.values().min()?, ClaimCommand::Expire))
    }
}
