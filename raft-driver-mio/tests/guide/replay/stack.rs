fn with_stack_of_a_member<T: Send>(replay: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().stack_size(64 << 20);
        let thread = builder.spawn_scoped(scope, replay).expect("a thread");
        thread.join().expect("no panic")
    })
}
