//! `hiqlite-bench system NAME DIR` prints the rates of hiqlite for `raft-sqlite-bench inserts`.

#[path = "../src/load.rs"]
mod load;

use std::{net::TcpListener, path::Path, time::Duration};

use hiqlite::{Client, LogSync, NodeConfig};

use load::{CREATE, INSERT, Insert};

impl Insert for Client {
    async fn insert(&self, id: i64, body: String) {
        let changes = self.execute(INSERT, vec![id.into(), body.into()]).await;
        assert_eq!(changes.unwrap(), 1);
    }
}

async fn leader(dir: &Path, sync: fn() -> LogSync) -> Client {
    const SECRET: &str = "a secret for this benchmark";
    let sockets = [(); 6].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = sockets
        .each_ref()
        .map(|socket| socket.local_addr().unwrap().to_string());
    drop(sockets);
    let node = |id: u64| hiqlite::Node {
        id,
        addr_raft: addresses[id as usize - 1].clone(),
        addr_api: addresses[id as usize + 2].clone(),
    };
    let starts = [1, 2, 3].map(|id| {
        tokio::spawn(hiqlite::start_node(NodeConfig {
            node_id: id,
            nodes: (1..=3).map(node).collect(),
            listen_addr_api: "127.0.0.1".into(),
            listen_addr_raft: "127.0.0.1".into(),
            data_dir: dir.join(id.to_string()).display().to_string().into(),
            wal_sync: sync(),
            secret_raft: SECRET.into(),
            secret_api: SECRET.into(),
            health_check_delay: Duration::ZERO,
            ..Default::default()
        }))
    });
    let mut all = Vec::new();
    for start in starts {
        all.push(start.await.unwrap().unwrap());
    }
    let all = Vec::leak(all);
    for node in &*all {
        node.wait_until_healthy_db().await;
    }
    let metrics = async || all[0].metrics_db().await.unwrap();
    while metrics().await.membership_config.voter_ids().count() < 3 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    all[0].execute(CREATE, vec![]).await.unwrap();
    all[metrics().await.current_leader.unwrap() as usize - 1].clone()
}

fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(2));
    let sync: fn() -> LogSync = match &*arguments[0] {
        "hiqlite-immediate" => || LogSync::Immediate,
        _ => || NodeConfig::default().wal_sync,
    };
    load::measure(leader(arguments[1].as_ref(), sync))
}
