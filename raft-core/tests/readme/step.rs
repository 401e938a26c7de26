for action in raft.step(Event::Receive { from, message }) {
    match action {
        Action::Persist(state) => disk.save(state), // before any later action
        Action::Send { to, message } => network.push((to, message)),
        Action::Timer(timer) => timers.carry_out(&timer, now),
        _ => {} // log entries, leadership and reports
    }
}
