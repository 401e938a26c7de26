//! Counts page visits on three members. Start them in three terminals:
//!
//! ```sh
//! cargo run -p raft-driver-mio --example visits -- 1
//! cargo run -p raft-driver-mio --example visits -- 2
//! cargo run -p raft-driver-mio --example visits -- 3
//! ```
//!
//! Then type page names in any terminal. Kill one member, continue with the others, and restart it.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;

use raft_driver_mio::raft_core::Options;
use raft_driver_mio::{At, NodeId, Settings, Start, StateMachine, replicate};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Visits {
    pages: BTreeMap<String, u64>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Visit { page: String },
}

impl StateMachine for Visits {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, Command::Visit { page }: Command, _: &At) -> u64 {
        let visits = self.pages.entry(page).or_default();
        *visits += 1;
        *visits
    }
}

#[allow(dead_code, reason = "the test starts members by itself")]
fn main() -> Result<(), Box<dyn Error>> {
    let id = std::env::args()
        .nth(1)
        .ok_or("usage: visits ID, where ID is 1, 2 or 3")?;
    run(id.parse()?, 7400, Options::default())
}

/// Runs member `id` on the port `base_port + id`. Its files are in the directory `visits-ID`.
pub(crate) fn run(id: u64, base_port: u16, options: Options) -> Result<(), Box<dyn Error>> {
    let address = |id: u64| SocketAddr::from(([127, 0, 0, 1], base_port + id as u16));
    let dir = PathBuf::from(format!("visits-{id}"));
    let mut settings =
        Settings::new("visits", NodeId(id), address(id), &dir).with_start(Start::Auto);
    settings.options = options;
    let peers = (1..=3).filter(|peer| *peer != id);
    settings.peers = peers.map(|id| (NodeId(id), address(id).into())).collect();
    let visits = replicate(settings, Visits::default())?;
    println!("type the name of a page");
    for page in std::io::stdin().lines() {
        let page = page?;
        let count = visits.propose(Command::Visit { page: page.clone() })?;
        let pages = visits.read(|visits| visits.pages.len())?;
        println!("{page} has {count} visits. There are {pages} pages");
    }
    Ok(())
}
