//! Reports the tests that are compiled only on Linux as ignored, so that they are not left out
//! silently.
#![cfg(not(target_os = "linux"))]

macro_rules! skip {
    ($($name:ident: $reason:literal,)*) => {$(
        #[test]
        #[ignore = $reason]
        fn $name() {
            panic!($reason);
        }
    )*};
}

skip! {
    exec_and_the_readme: "raft exec needs Linux",
    containers_and_memory_limits: "these need Linux's namespaces and cgroups",
    node_processes_and_the_tutorial: "these start and inspect processes in ways that need Linux",
    system_calls: "these need strace, /dev/full, abstract sockets or Linux's limits on resources",
}
