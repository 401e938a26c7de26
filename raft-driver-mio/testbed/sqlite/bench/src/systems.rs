//! The compared systems. A replicated one has three nodes in this process, and is called on its
//! leader without HTTP.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::mpsc;

use raft_rusqlite::{Db, NodeId, Settings, Start, Statement, rusqlite};
use tokio::sync::oneshot;

use crate::load::Insert;
pub use crate::load::{CREATE, INSERT};

pub const NAMES: [&str; 4] = [
    "raft-rusqlite",
    "hiqlite-immediate",
    "hiqlite-default",
    "unreplicated",
];

#[derive(Clone)]
pub enum System {
    Ours(Db),
    Unreplicated(mpsc::Sender<(i64, String, oneshot::Sender<usize>)>),
}

impl System {
    /// The nodes run until the process exits.
    pub async fn start(name: &str, dir: &Path) -> System {
        match name {
            "raft-rusqlite" => System::Ours(leader(dir)),
            "unreplicated" => unreplicated(dir),
            _ => panic!("there is no system {name}"),
        }
    }
}

impl Insert for System {
    async fn insert(&self, id: i64, body: String) {
        let changes = match self {
            System::Ours(db) => db
                .execute_async(INSERT, (id, body))
                .await
                .unwrap()
                .changes(),
            System::Unreplicated(writer) => {
                let (reply, changes) = oneshot::channel();
                writer.send((id, body, reply)).unwrap();
                changes.await.unwrap()
            }
        };
        assert_eq!(changes, 1);
    }
}

/// The inserts for the megabyte of the table that has this number.
pub fn megabyte(number: usize) -> impl Iterator<Item = Statement> {
    const ROW: usize = 20_000;
    const ROWS: usize = 1_000_000 / ROW;
    let row = |id: usize| Statement::new(INSERT, (id as i64, "x".repeat(ROW))).unwrap();
    (number * ROWS..(number + 1) * ROWS).map(row)
}

pub fn settings(dir: &Path) -> impl Fn(usize) -> Settings {
    let sockets = [1, 2, 3].map(|id| (NodeId(id), UdpSocket::bind("127.0.0.1:0").unwrap()));
    let nodes: [(_, SocketAddr); 3] = sockets
        .each_ref()
        .map(|(id, socket)| (*id, socket.local_addr().unwrap()));
    drop(sockets);
    move |number| {
        let (id, address) = nodes[number - 1];
        let mut settings = Settings::new("sqlite", id, address, dir.join(id.0.to_string()));
        settings.peers = nodes.map(|(id, address)| (id, address.into())).into();
        settings.with_start(Start::Auto)
    }
}

pub fn leader(dir: &Path) -> Db {
    let all = Vec::leak(Vec::from(
        [1, 2, 3]
            .map(settings(dir))
            .map(|settings| Db::open(settings).unwrap()),
    ));
    all[0].migrate(&[CREATE]).unwrap();
    all[all[0].member().status().unwrap().leader.unwrap().0 as usize - 1].clone()
}

/// One thread inserts all waiting rows in one transaction, and syncs its commit.
fn unreplicated(dir: &Path) -> System {
    let mut db = rusqlite::Connection::open(dir.join("db")).unwrap();
    let setup = format!("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {CREATE}");
    db.execute_batch(&setup).unwrap();
    let (sender, rows) = mpsc::channel::<(i64, String, oneshot::Sender<usize>)>();
    std::thread::spawn(move || {
        while let Ok(first) = rows.recv() {
            let batch = db.transaction().unwrap();
            let mut replies = Vec::new();
            for (id, body, reply) in [first].into_iter().chain(rows.try_iter()) {
                let changes = batch.prepare_cached(INSERT).unwrap().execute((id, body));
                replies.push((reply, changes.unwrap()));
            }
            batch.commit().unwrap();
            replies
                .into_iter()
                .for_each(|(reply, changes)| _ = reply.send(changes));
        }
    });
    System::Unreplicated(sender)
}
