//! The tests of Lab 3C: persistence.

use core::time::Duration;

use super::clients::Client;
use super::commands::One;
use super::harness::{Change, Harness};
use super::{ELECTION, Network};
use crate::random::Chance;
use crate::world::Observer;

/// All servers restart, then the leader, then a follower.
pub(super) fn persist1<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one(11, 3)?;
    lab.each(lab.world.node_ids(), Harness::restart);
    lab.each(lab.world.node_ids(), Harness::connect);
    lab.one(12, 3)?;

    let leader = lab.check_one_leader()?;
    lab.revive(leader);
    lab.one(13, 3)?;

    let leader = lab.check_one_leader()?;
    lab.disconnect(leader);
    lab.one(14, 2)?;
    lab.revive(leader);
    lab.wait(4, 3, None)?;

    let leader = lab.check_one_leader()?;
    let follower = lab.next(leader, 1);
    lab.disconnect(follower);
    lab.one(15, 2)?;
    lab.revive(follower);
    lab.one(16, 3)?;
    Ok(())
}

/// The cluster makes progress with two servers that were disconnected and one that restarts.
pub(super) fn persist2<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    let mut commands = 11..;
    let mut next = || commands.next().unwrap_or_default();
    for _ in 0..5 {
        lab.one(next(), 5)?;
        let leader = lab.check_one_leader()?;
        let [a, b, c, d] = [1, 2, 3, 4].map(|places| lab.next(leader, places));
        lab.each([a, b], Harness::disconnect);
        lab.one(next(), 3)?;

        lab.each([leader, c, d], Harness::disconnect);
        lab.each([a, b], Harness::restart);
        lab.each([a, b], Harness::connect);
        lab.sleep(ELECTION)?;
        lab.revive(c);
        lab.one(next(), 3)?;

        lab.each([d, leader], Harness::connect);
    }
    lab.one(1_000, 5)?;
    Ok(())
}

/// The leader and a follower crash, and the leader restarts together with a server that was
/// disconnected.
pub(super) fn persist3<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one(101, 3)?;
    let leader = lab.check_one_leader()?;
    let [follower, away] = [1, 2].map(|places| lab.next(leader, places));
    lab.disconnect(away);
    lab.one(102, 2)?;

    lab.crash(leader);
    lab.crash(follower);
    lab.connect(away);
    lab.revive(leader);
    lab.one(103, 2)?;

    lab.revive(follower);
    lab.one(104, 3)?;
    Ok(())
}

/// Figure 8 of the paper: leaders crash soon after accepting a command, so their successors find
/// uncommitted entries from old terms. On the unreliable network they are disconnected instead, and
/// most responses are delayed from round 200 on.
pub(super) fn figure8<O: Observer>(lab: &mut Harness<O>, network: Network) -> Result<(), String> {
    lab.one_random(1)?;
    for round in 0..1_000 {
        if network == Network::Unreliable && round == 200 {
            lab.reorder_responses();
        }
        let mut leader = None;
        for server in lab.world.node_ids() {
            let command = lab.draw();
            if lab.start(server, command).is_some() && lab.is_connected(server) {
                leader = Some(server);
            }
        }
        // Mostly too short for a command to commit.
        let is_long = lab.random.chance(Chance::percent(10));
        let wait = lab.random.below(if is_long { 500 } else { 13 });
        lab.sleep(Duration::from_millis(wait))?;
        match (leader, network) {
            (Some(leader), Network::Reliable) => lab.crash(leader),
            (Some(leader), Network::Unreliable) if lab.random.chance(Chance::percent(50)) => {
                lab.disconnect(leader);
            }
            _ => {}
        }
        if lab.connected().count() < 3 {
            let server = lab.draw_server();
            lab.bring_back(server);
        }
    }
    lab.each(lab.world.node_ids(), Harness::bring_back);
    lab.one_random(5)?;
    Ok(())
}

/// Five clients at a time on the unreliable network.
pub(super) fn unreliable_agree<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    for round in 1..50 {
        for client in 0..4 {
            let one = One::new(lab.world.now(), 100 * round + client, 1);
            lab.spawn_client(Client::One(one));
        }
        lab.one(round, 1)?;
    }
    lab.set_network(Network::Reliable);
    lab.wait_for_clients()?;
    lab.one(100, 5)?;
    Ok(())
}

/// Servers come and go while three clients work. Every command that a client saw committed is in
/// the log at the end.
pub(super) fn churn<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    for number in 0..3 {
        let started = None;
        lab.spawn_client(Client::Churn { number, started });
    }
    let changes: [(u32, Change<O>); 3] = [
        (20, Harness::disconnect),
        (50, Harness::bring_back),
        (20, Harness::crash),
    ];
    for _ in 0..20 {
        for (percent, change) in changes {
            if lab.random.chance(Chance::percent(percent)) {
                let server = lab.draw_server();
                change(lab, server);
            }
        }
        lab.sleep(ELECTION * 7 / 10)?;
    }
    lab.sleep(ELECTION)?;
    lab.set_network(Network::Reliable);
    lab.each(lab.world.node_ids(), Harness::bring_back);
    lab.stops_clients = true;
    lab.wait_for_clients()?;
    lab.sleep(ELECTION)?;

    let last = lab.one_random(5)?;
    let mut log = Vec::new();
    for number in 1..=last {
        log.extend(lab.wait(number, 5, None)?);
    }
    let lost = lab
        .acknowledged
        .iter()
        .find(|command| !log.contains(command));
    lost.map_or(Ok(()), |command| {
        Err(format!("didn't find command {command}"))
    })
}
