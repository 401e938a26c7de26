use std::collections::BTreeMap;
use std::net::SocketAddr;

use raft_driver_mio::{At, NodeId, Settings, Start, StateMachine, replicate};

include!("machine.rs");

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let id: u16 = std::env::args().nth(1).ok_or("missing node id")?.parse()?;
    let address = |id: u16| SocketAddr::from(([127, 0, 0, 1], 7410 + id));
    let dir = format!("visits-{id}");
    let mut settings = Settings::new("visits", NodeId(id.into()), address(id), dir);
    settings.peers = (1..=3)
        .map(|id: u16| (NodeId(id.into()), address(id).into()))
        .collect();
    // `Auto` bootstraps, restarts or rejoins, as needed.
    let visits = replicate(settings.with_start(Start::Auto), Visits::default())?;
    let show_cause = || eprintln!("{}", visits.diagnosis());

    for page in std::io::stdin().lines() {
        let visit = Command::Visit { page: page? };
        // Applied exactly once, after a majority has it on disk.
        let count = visits.propose(visit).inspect_err(|_| show_cause())?;
        // Reads are linearizable.
        let pages = visits.read(|visits| visits.pages.len());
        let pages = pages.inspect_err(|_| show_cause())?;
        println!("visit {count}, {pages} pages");
    }
    Ok(())
}
