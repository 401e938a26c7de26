use std::collections::BTreeSet;

use raft_driver_sim::{Check, Random};

fn command(random: &mut Random, hall: &Hall) -> Command {
    let seat = random.below(50);
    let token = random.below(1_000);
    match random.pick(hall.holds.keys()) {
        Some(&token) if random.below(3) == 0 => Command::Confirm { token },
        _ => Command::Hold { seat, token },
    }
}

#[test]
fn no_seat_is_booked_twice() {
    let coverage = Check::new(Hall::default(), command)
        .invariant("no seat is booked twice", |hall| {
            BTreeSet::from_iter(&hall.booked).len() == hall.booked.len()
        })
        .seeds(0..3)
        .run()
        .unwrap();
    println!("{coverage}");
    assert!(coverage.without_effect().is_empty());
}
