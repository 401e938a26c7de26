//! The loop of a node on this board.

use core::cell::Cell;

use embassy_sync::blocking_mutex::Mutex;
use embassy_sync::blocking_mutex::raw::CriticalSectionRawMutex;
use embassy_time::with_timeout;
use raft_core::engine::{Engine, Next};
use raft_core::message::Round;
use raft_core::{
    Action, Config, Event, HardState, Leadership, LogPosition, Membership, Term, wire,
};
use rand_core::SeedableRng;
use rand_pcg::Pcg32;

use crate::network::Network;
use crate::timer;

/// The state that survives a loss of power. A real board writes a page of flash memory and waits for it.
pub(crate) type Flash = Mutex<CriticalSectionRawMutex, Cell<HardState>>;

/// Runs a node. Dropping the future simulates a power failure. `confirmed` is called for each round that a majority has acknowledged.
pub(crate) async fn run(
    (config, members): (Config, Membership),
    flash: &Flash,
    seed: u64,
    network: impl Network,
    confirmed: impl Fn(Term, Round),
) {
    let rng = Pcg32::seed_from_u64(seed);
    let state = flash.lock(Cell::get);
    let mut node = Engine::restore(config, members, state, LogPosition::default(), rng)
        .expect("a node wrote this state");
    loop {
        match node.next(timer::now) {
            Next::CarryOut(action) => match action {
                Action::Persist(state) => flash.lock(|flash| flash.set(state)),
                Action::Send { to, message } => {
                    let mut buffer = [0; wire::MAX_LEN];
                    network.send(to, wire::encode(&message, &mut buffer));
                }
                Action::Leadership(Leadership::Confirmed { term, round }) => confirmed(term, round),
                Action::Leadership(_) | Action::Log(_) | Action::Report(_) | Action::Timer(_) => {}
            },
            // Only with a log.
            Next::Write(..) | Next::Sync => {}
            Next::Wait(time) => {
                let time = embassy_time::Duration::from_millis(time.as_millis() as u64);
                if let Ok((from, datagram)) = with_timeout(time, network.receive()).await
                    && let Ok(message) = wire::decode(&datagram)
                {
                    node.step(Event::Receive { from, message });
                }
            }
        }
    }
}
