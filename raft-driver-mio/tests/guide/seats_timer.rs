use raft_driver_sim::cluster::{Cluster, Setup};

#[test]
fn a_hold_expires_after_ten_minutes() -> Result<(), Box<dyn std::error::Error>> {
    let seed = 1;
    let margin = Duration::from_secs(5);
    let mut cluster = Cluster::new(&Setup::default(), seed, |_| Hall::default(), None)?;
    let node = cluster.elect(margin)?;
    cluster.call(node, &Command::Hold { seat: 7, token: 1 }, margin)??;

    cluster.run_for(HOLD_TIME - margin)?;
    assert_eq!(cluster.read(node, margin)?.holds.len(), 1);
    cluster.run_for(2 * margin)?;
    assert_eq!(cluster.read(node, margin)?.holds.len(), 0);
    Ok(())
}
