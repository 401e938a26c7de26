//! The loop of a node on this board.

use embassy_sync::blocking_mutex::Mutex;
use embassy_sync::blocking_mutex::raw::CriticalSectionRawMutex;
use embassy_time::with_timeout;
use raft_core::message::Round;
use raft_core::{
    Action, Config, Deadlines, Event, HardState, Leadership, LogPosition, Membership, Raft, Term,
    wire,
};
use rand_core::SeedableRng;
use rand_pcg::Pcg32;

use crate::network::Network;
use crate::timer;

/// The state that survives a loss of power. A real board writes a page of flash memory and waits
/// for it.
pub(crate) type Flash = Mutex<CriticalSectionRawMutex, HardState>;

/// Runs a node. Dropping the future simulates a power failure. `confirmed` is called for each round
/// that a majority has acknowledged.
pub(crate) async fn run(
    (config, members): (Config, Membership),
    flash: &Flash,
    seed: u64,
    network: impl Network,
    confirmed: impl Fn(Term, Round),
) {
    let rng = Pcg32::seed_from_u64(seed);
    let state = flash.lock(|stored| *stored);
    let (mut raft, mut actions) =
        Raft::restore(config, members, state, LogPosition::default(), rng)
            .expect("a node wrote this state");
    let mut timers = Deadlines::new();
    loop {
        for action in &actions {
            match *action {
                Action::Persist(state) => flash.lock(|stored| *stored = state),
                Action::Send { to, message } => {
                    network.send(to, wire::encode(&message, &mut [0; wire::MAX_LEN]))
                }
                Action::Timer(action) => timers.carry_out(&action, timer::now()),
                Action::Leadership(Leadership::Confirmed { term, round }) => confirmed(term, round),
                Action::Leadership(_) | Action::Log(_) | Action::Report(_) => {}
            }
        }
        // This reuses the list, so that a heartbeat allocates nothing.
        raft.step_into(next_event(&mut timers, &network).await, &mut actions);
    }
}

/// Expired timers come first, so that a flood of messages cannot stop the heartbeats.
async fn next_event(timers: &mut Deadlines<core::time::Duration>, network: &impl Network) -> Event {
    loop {
        let now = timer::now();
        if let Some(event) = timers.expire(now) {
            return event;
        }
        let due = timers.earliest().expect("a voter always has a timer");
        // The wait is rounded up to whole milliseconds.
        let time = embassy_time::Duration::from_millis((due - now).as_millis() as u64 + 1);
        if let Ok((from, datagram)) = with_timeout(time, network.receive()).await
            && let Ok(message) = wire::decode(&datagram)
        {
            return Event::Receive { from, message };
        }
    }
}
