//! The process of one member of the demo.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use raft_core::NodeId;
use raft_driver_mio::{At, Settings, Start, StateMachine, enable_fast_failover, replicate};
use serde::{Deserialize, Serialize};

pub(super) type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The replicated state.
#[derive(Clone, Serialize, Deserialize)]
struct Count(u64);

impl StateMachine for Count {
    type Command = ();
    type Answer = u64;

    fn apply(&mut self, (): (), _: &At) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Increments the counter once per line on standard input, and prints the count. When the demo
/// exits, the pipe closes and this process exits too.
pub(super) fn run(dir: &Path, numbers: &[String]) -> Result<()> {
    if let Err(error) = enable_fast_failover() {
        crate::output::print_error("demo", error);
    }
    let numbers: Vec<u16> = numbers
        .iter()
        .map(|number| number.parse())
        .collect::<std::result::Result<_, _>>()?;
    let found = numbers
        .split_first()
        .filter(|(id, ports)| (1..=ports.len()).contains(&usize::from(**id)));
    let (id, ports) = found.ok_or("unexpected argument: see raft help demo")?;
    let address = |port: &u16| SocketAddr::from(([127, 0, 0, 1], *port));
    let mut members: Vec<_> = (1..).map(NodeId).zip(ports.iter().map(address)).collect();
    let (id, listen) = members.remove(usize::from(*id) - 1);
    let mut settings = Settings::new("demo", id, listen, dir);
    settings.peers = members
        .into_iter()
        .map(|(id, address)| (id, address.into()))
        .collect();
    if !dir.exists() {
        settings = settings.with_start(Start::Found);
    }
    settings.control_socket = true;
    let count = replicate(settings, Count(0))?;
    for line in io::stdin().lines() {
        line?;
        crate::output::print(format!("{}\n", count.propose(())?));
    }
    Ok(())
}
