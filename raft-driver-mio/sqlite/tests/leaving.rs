//! The README's way from the example to the crate.

use std::{fs, net::SocketAddr};

use raft_rusqlite::{Db, Error, NodeId, Settings, Start};

use crate::cluster::{Cluster, NODES};

#[test]
fn the_database_of_a_node_starts_a_cluster_of_the_crate() -> Result<(), Error> {
    let mut old = Cluster::new(env!("CARGO_BIN_EXE_raft-sqlite"));
    NODES.into_iter().for_each(|id| old.start(id));
    let create = "CREATE TABLE IF NOT EXISTS notes(id INTEGER PRIMARY KEY, body)";
    old.client.sql(2, "/execute", create);
    old.client
        .sql(3, "/execute", "REPLACE INTO notes VALUES(7, 'old')");
    old.client.sql(1, "/query", "SELECT 1");
    NODES.into_iter().for_each(|id| old.kill(id));

    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name);
    fs::copy(old.path(1, "db/0.sqlite"), path("app.db"))?;
    fs::copy(old.path(1, "db/0.sqlite-wal"), path("app.db-wal"))?;
    let address = |id: u16| SocketAddr::from((old.client.0, 7500 + id));
    let new = NODES.map(|id| {
        let mut settings = Settings::new(
            "notes",
            NodeId(id.into()),
            address(id),
            path(&id.to_string()),
        );
        settings.peers = NODES
            .map(|id| (NodeId(id.into()), address(id).into()))
            .into();
        Db::open_from(settings.with_start(Start::Auto), path("app.db")).unwrap()
    });
    new[0].migrate(&[create])?;
    new[1].execute("INSERT INTO notes(body) VALUES('new')", ())?;
    for db in &new {
        let notes: Vec<(i64, String)> = db.query("SELECT * FROM notes", (), |it| it.try_into())?;
        assert_eq!(notes, [(7, "old".into()), (8, "new".into())]);
    }
    Ok(())
}
