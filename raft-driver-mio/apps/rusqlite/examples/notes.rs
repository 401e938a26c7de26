//! A list of notes on three nodes. Start it with the ids 1, 2 and 3, and type a line.

use std::net::SocketAddr;

use raft_rusqlite::{Db, NodeId, Settings, Start};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let id: u16 = std::env::args().nth(1).ok_or("missing node id")?.parse()?;
    let address = |id: u16| SocketAddr::from(([127, 0, 0, 1], 7420 + id));
    let dir = format!("notes-{id}");
    let mut settings = Settings::new("notes", NodeId(id.into()), address(id), dir);
    settings.peers = (1..=3)
        .map(|id: u16| (NodeId(id.into()), address(id).into()))
        .collect();

    let db = Db::open(settings.with_start(Start::Auto))?;
    db.migrate(&["CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT)"])?;
    for line in std::io::stdin().lines() {
        db.execute("INSERT INTO notes(body) VALUES(?)", [line?])?;
        let notes: Vec<(i64, String)> =
            db.query("SELECT * FROM notes", (), |row| row.try_into())?;
        println!("{notes:?}");
    }
    Ok(())
}
