//! The tests of Lab 3B: log replication.

use core::time::Duration;

use raft_core::NodeId;

use super::harness::Harness;
use super::{ELECTION, LONG_COMMAND};
use crate::world::Observer;

/// How often a test that needs an undisturbed term is attempted.
const ATTEMPTS: usize = 5;

pub(super) fn basic_agree<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    for number in 1..=3 {
        if lab.committed(number).1.is_some() {
            return Err("some have committed before Start()".to_owned());
        }
        check_number(lab.one_once(number as u64 * 100, 3)?, number)?;
    }
    Ok(())
}

fn check_number(number: usize, expected: usize) -> Result<(), String> {
    if number == expected {
        Ok(())
    } else {
        Err(format!("got index {number} but expected {expected}"))
    }
}

/// Each command is sent to each peer just once.
pub(super) fn rpc_bytes<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one_once(99, 3)?;
    let before = lab.bytes();
    for number in 2..12 {
        let command = lab.draw();
        check_number(lab.one_once(command, 3)?, number)?;
    }
    let sent = lab.bytes() - before;
    let expected = 3 * 10 * LONG_COMMAND;
    if sent > expected + 50_000 {
        return Err(format!(
            "too many RPC bytes; got {sent}, expected {expected}"
        ));
    }
    Ok(())
}

pub(super) fn follower_failure<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one_once(101, 3)?;
    let leader = lab.check_one_leader()?;
    lab.disconnect(lab.next(leader, 1));
    // The leader and the remaining follower agree.
    lab.one_once(102, 2)?;
    lab.sleep(ELECTION)?;
    lab.one_once(103, 2)?;

    let leader = lab.check_one_leader()?;
    lab.disconnect(lab.next(leader, 1));
    lab.disconnect(lab.next(leader, 2));
    check_number(lab.start_at_leader(leader, 104)?, 4)?;
    lab.sleep(2 * ELECTION)?;
    lab.check_uncommitted(4)
}

pub(super) fn leader_failure<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one_once(101, 3)?;
    let first = lab.check_one_leader()?;
    lab.disconnect(first);
    // The followers elect a new leader.
    lab.one_once(102, 2)?;
    lab.sleep(ELECTION)?;
    lab.one_once(103, 2)?;

    let second = lab.check_one_leader()?;
    lab.disconnect(second);
    for server in lab.world.node_ids() {
        lab.start(server, 104);
    }
    lab.sleep(2 * ELECTION)?;
    lab.check_uncommitted(4)
}

pub(super) fn fail_agree<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one_once(101, 3)?;
    let leader = lab.check_one_leader()?;
    let follower = lab.next(leader, 1);
    lab.disconnect(follower);
    lab.one_once(102, 2)?;
    lab.one_once(103, 2)?;
    lab.sleep(ELECTION)?;
    lab.one_once(104, 2)?;
    lab.one_once(105, 2)?;
    // The follower returns, and all agree.
    lab.connect(follower);
    lab.one(106, 3)?;
    lab.sleep(ELECTION)?;
    lab.one(107, 3)?;
    Ok(())
}

pub(super) fn fail_no_agree<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one_once(10, 5)?;
    let leader = lab.check_one_leader()?;
    let followers = [1, 2, 3].map(|places| lab.next(leader, places));
    lab.each(followers, Harness::disconnect);
    check_number(lab.start_at_leader(leader, 20)?, 2)?;
    lab.sleep(2 * ELECTION)?;
    lab.check_uncommitted(2)?;
    lab.each(followers, Harness::connect);
    // The three may have chosen a leader that does not know the second command.
    let leader = lab.check_one_leader()?;
    let number = lab.start_at_leader(leader, 30)?;
    if !(2..=3).contains(&number) {
        return Err(format!("unexpected index {number}"));
    }
    lab.one(1_000, 5)?;
    Ok(())
}

/// Repeats a test until it runs without an election interfering, which the test reports by
/// returning true.
fn in_one_term<O: Observer>(
    lab: &mut Harness<O>,
    mut test: impl FnMut(&mut Harness<O>) -> Result<bool, String>,
) -> Result<(), String> {
    for attempt in 0..ATTEMPTS {
        if attempt > 0 {
            lab.sleep(Duration::from_secs(3))?;
        }
        if test(lab)? {
            return Ok(());
        }
    }
    Err("term changed too often".to_owned())
}

pub(super) fn concurrent_starts<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    in_one_term(lab, |lab| {
        let leader = lab.check_one_leader()?;
        let Some((_, term)) = lab.start(leader, 1) else {
            return Ok(false);
        };
        let started: Vec<_> = (100..105)
            .filter_map(|command| lab.start(leader, command))
            .collect();
        if lab.highest_term() != term {
            return Ok(false);
        }
        let mut commands = Vec::new();
        for (number, _) in started {
            match lab.wait(number, 3, Some(term))? {
                Some(command) => commands.push(command),
                None => return Ok(false),
            }
        }
        match (100..105).find(|command| !commands.contains(command)) {
            Some(missing) => Err(format!("command {missing} missing in {commands:?}")),
            None => Ok(true),
        }
    })
}

/// An old leader with three uncommitted commands rejoins.
pub(super) fn rejoin<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one(101, 3)?;
    let first = lab.check_one_leader()?;
    lab.disconnect(first);
    for command in 102..105 {
        lab.start(first, command);
    }
    lab.one(103, 2)?;

    let second = lab.check_one_leader()?;
    lab.disconnect(second);
    lab.connect(first);
    lab.one(104, 2)?;

    lab.connect(second);
    lab.one(105, 3)?;
    Ok(())
}

/// Followers with many wrong entries get the right ones quickly.
pub(super) fn backup<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one(0, 5)?;
    let first = lab.check_one_leader()?;
    let [alone, a, b, c] = [1, 2, 3, 4].map(|places| lab.next(first, places));
    // 50 commands on the leader and one follower do not commit.
    lab.each([a, b, c], Harness::disconnect);
    start_many(lab, first, 1..51);
    lab.sleep(ELECTION / 2)?;
    lab.each([first, alone], Harness::disconnect);
    lab.each([a, b, c], Harness::connect);
    for command in 51..101 {
        lab.one(command, 3)?;
    }
    // Neither do 50 commands on the next leader and one follower.
    let second = lab.check_one_leader()?;
    let other = if second == a { lab.next(second, 1) } else { a };
    lab.disconnect(other);
    start_many(lab, second, 101..151);
    lab.sleep(ELECTION / 2)?;
    // The first leader returns with its follower and the other one.
    lab.each(lab.world.node_ids(), Harness::disconnect);
    lab.each([first, alone, other], Harness::connect);
    for command in 151..201 {
        lab.one(command, 3)?;
    }
    lab.each(lab.world.node_ids(), Harness::connect);
    lab.one(201, 5)?;
    Ok(())
}

fn start_many<O: Observer>(lab: &mut Harness<O>, leader: NodeId, commands: core::ops::Range<u64>) {
    for command in commands {
        lab.start(leader, command);
    }
}

pub(super) fn count<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.check_one_leader()?;
    let elected = lab.rpcs();
    if !(1..=30).contains(&elected) {
        return Err(format!(
            "too many or few RPCs ({elected}) to elect initial leader"
        ));
    }
    // With ordered delivery, each response commits one entry. With reordering, most entries are
    // rejected and then resent together.
    if lab.world.seed() % 2 == 1 {
        lab.deliver_in_order();
    }
    let entries = 10;
    in_one_term(lab, |lab| {
        let leader = lab.check_one_leader()?;
        let before = lab.rpcs();
        let Some((first, term)) = lab.start(leader, 1) else {
            return Ok(false);
        };
        let mut commands = Vec::new();
        for place in 1..entries + 2 {
            let command = lab.draw();
            commands.push(command);
            match lab.start(leader, command) {
                Some((number, now)) if now == term => check_number(number, first + place)?,
                _ => return Ok(false),
            }
        }
        for (place, expected) in commands.into_iter().enumerate().take(entries) {
            let number = first + 1 + place;
            match lab.wait(number, 3, Some(term))? {
                None => return Ok(false),
                Some(command) if command == expected => {}
                Some(command) => {
                    return Err(format!(
                        "wrong value {command} committed for index {number}; expected {expected}"
                    ));
                }
            }
        }
        let sent = lab.rpcs() - before;
        if lab.highest_term() != term {
            return Ok(false);
        }
        if sent > (entries as u64 + 1 + 3) * 3 {
            return Err(format!("too many RPCs ({sent}) for {entries} entries"));
        }
        Ok(true)
    })?;
    let before = lab.rpcs();
    lab.sleep(ELECTION)?;
    let idle = lab.rpcs() - before;
    if idle > 3 * 20 {
        return Err(format!("too many RPCs ({idle}) for 1 second of idleness"));
    }
    Ok(())
}
