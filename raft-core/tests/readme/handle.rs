use boot_time::Instant; // unlike std's, it keeps counting while Linux is suspended
use raft_core::{Action, Deadlines, Event, HardState, Message, NodeId, Raft};

/// Call this for each message that arrives, and for each event from `timers.expire`.
fn handle(
    raft: &mut Raft<impl rand_core::Rng>,
    event: Event,
    timers: &mut Deadlines<Instant>,
    mut save: impl FnMut(HardState) -> std::io::Result<()>,
    mut send: impl FnMut(NodeId, Message),
) -> std::io::Result<()> {
    for action in raft.step(event) {
        match action {
            Action::Persist(state) => save(state)?, // write and sync a file
            Action::Send { to, message } => send(to, message),
            Action::Timer(timer) => timers.carry_out(&timer, Instant::now()),
            Action::Leadership(change) => println!("{change:?}"),
            Action::Log(_) => {}    // only for a node with a log
            Action::Report(_) => {} // for logs and metrics
        }
    }
    Ok(())
}
