//! Commits a fixed number of proposals, so that `run.sh` can count the instructions of one.

use std::cell::Cell;
use std::time::Duration;

use proposals::{Cluster, Result};

/// The time is simulated, because valgrind's slowness would otherwise add heartbeats and retries. A full round takes about this long.
const ROUND_TIME: Duration = Duration::from_millis(1);

fn main() -> Result<()> {
    let arguments = std::env::args().skip(1).map(|it| it.parse::<u64>());
    let [Ok(in_flight @ 1..), Ok(count)] = arguments.collect::<Vec<_>>()[..] else {
        return Err("usage: proposals IN_FLIGHT COUNT".into());
    };
    let now = Cell::new(Duration::ZERO);
    let mut cluster = Cluster::start(|| now.get())?;
    while cluster.completed() < count {
        let wanted = in_flight.min(count - cluster.completed());
        cluster.round(wanted - cluster.in_flight())?;
        now.set(now.get() + ROUND_TIME);
    }
    cluster.verify()
}
