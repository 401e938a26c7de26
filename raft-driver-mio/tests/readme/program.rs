use raft_driver_mio::{Keyring, Settings, raft_core::NodeId, replicate};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let id: u8 = std::env::args().nth(1).ok_or("give an id: 1, 2 or 3")?.parse()?;
    let host = |id| std::net::SocketAddr::from(([10, 0, 0, id], 7400));
    let mut settings = Settings::new("visits", NodeId(id.into()), host(id), format!("visits-{id}"));
    let peers = (1..=3).filter(|peer| *peer != id);
    settings.peers = peers.map(|peer| (NodeId(peer.into()), host(peer).into())).collect();
    settings.keys = Some(Keyring::read("cluster.key".as_ref())?);
    settings.auto = true;
    let visits = replicate(settings, Visits::default())?;   // any thread may use it
    for page in std::io::stdin().lines() {
        let n = visits.propose(page?)?;                     // runs once, and is on the disks of a majority
        let pages = visits.read(|visits| visits.0.len())?;  // includes every answered command
        println!("visit {n}, {pages} pages");
    }
    Ok(())
}
