//! [`enable_fast_failover`] in real processes.
//!
//! Its sender runs `main` again, so this binary has no test harness. It is both the tests and the
//! program that they start. It takes the harness's arguments only as far as they select tests.

#[cfg(not(target_os = "linux"))]
fn main() {}

#[cfg(target_os = "linux")]
fn main() {
    if std::env::var_os(linux::PARSES_FIRST).is_some() && std::env::args().len() > 1 {
        return eprintln!("unknown option");
    }
    let enabled = raft_driver_mio::enable_fast_failover();
    match std::env::var(linux::NODES) {
        Ok(nodes) => linux::run_program(&nodes),
        Err(_) if enabled.is_ok() => linux::run_tests(),
        Err(_) => println!("{enabled:?}"),
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::net::SocketAddr;
    use std::path::Path;
    use std::process::Command;
    use std::time::Duration;
    use std::{env, io, thread};

    use raft_driver_mio::raft_core::Term;
    use raft_driver_mio::{Handle, NodeId, Settings, Start, start};
    use tempfile::TempDir;
    use testkit::{Lines, Ports, Process, wait_for, wait_until};

    /// Makes this binary run node 1 of two clusters. It has their directory and their addresses.
    pub(crate) const NODES: &str = "TEST_NODES";
    /// Makes this binary reject all arguments before it enables fast failover.
    pub(crate) const PARSES_FIRST: &str = "TEST_PARSES_FIRST";

    const TESTS: [(&str, fn()); 3] = [
        ("a_killed_process_transfers_each_leadership", killed),
        (
            "a_panic_sends_the_transfer_only_when_the_process_exits",
            panics,
        ),
        ("a_call_that_is_not_first_in_main_is_an_error", misplaced),
    ];

    pub(crate) fn run_tests() {
        let (options, filters): (Vec<_>, Vec<_>) =
            env::args().skip(1).partition(|word| word.starts_with('-'));
        if options
            .iter()
            .any(|option| ["--ignored", "--list"].contains(&option.as_str()))
        {
            return;
        }
        thread::scope(|scope| {
            for (name, test) in TESTS {
                let name = format!("failover::{name}");
                if filters.is_empty() || filters.iter().any(|filter| name.contains(filter)) {
                    scope.spawn(move || {
                        test();
                        println!("test {name} ... ok");
                    });
                }
            }
        });
    }

    /// Starts node `id` of the cluster with these three addresses.
    fn node(directory: &Path, addresses: &[SocketAddr], id: u64) -> Handle {
        let listen = addresses[id as usize - 1];
        let directory = directory.join(listen.port().to_string());
        let mut settings = Settings::new("test", NodeId(id), listen, directory);
        let peers = addresses.iter().map(|address| (*address).into());
        settings.peers = (1..).map(NodeId).zip(peers).collect();
        settings.options.election_timeout = Duration::from_secs(3);
        start(settings.with_start(Start::Found)).expect("a node")
    }

    /// For each line of its input, one thread panics. At the end of its input, `main` does.
    pub(crate) fn run_program(nodes: &str) {
        let (directory, addresses): (String, Vec<SocketAddr>) =
            serde_json::from_str(nodes).expect("JSON");
        let start = |cluster| node(directory.as_ref(), cluster, 1);
        let nodes: Vec<Handle> = addresses.chunks(3).map(start).collect();
        for _ in io::stdin().lines() {
            thread::spawn(|| panic!("in a thread"))
                .join()
                .expect_err("a panic");
            nodes.iter().for_each(wait_for_heartbeats);
            println!("still leading");
        }
        panic!("in main");
    }

    fn wait_for_heartbeats(leader: &Handle) {
        let first = leader.latest().round.0;
        wait_until("more heartbeats", || {
            assert!(leader.leadership().is_some(), "it was replaced");
            leader.latest().round.0 > first + 4
        });
    }

    /// Two clusters that one child process leads. The followers run in this process.
    struct Clusters {
        program: Process,
        output: Lines,
        followers: Vec<([Handle; 2], Term)>,
        _places: (TempDir, Ports),
    }

    impl Clusters {
        fn start() -> Clusters {
            let directory = testkit::directory();
            let ports = Ports::claim();
            let address = |index| ports.address(index).parse().expect("an address");
            let addresses: Vec<SocketAddr> = (1..=6).map(address).collect();
            let start = |cluster| [2, 3].map(|id| node(directory.path(), cluster, id));
            let followers: Vec<[Handle; 2]> = addresses.chunks(3).map(start).collect();
            let mut command = Command::new(env::current_exe().expect("a path"));
            let nodes = serde_json::to_string(&(directory.path(), &addresses));
            command.env(NODES, nodes.expect("JSON"));
            command.stderr(std::process::Stdio::null());
            let (program, output) = Process::interactive(&mut command);
            let followers = followers.into_iter().map(follow_node_1).collect();
            Clusters {
                program,
                output,
                followers,
                _places: (directory, ports),
            }
        }

        fn assert_transfers(&self) {
            for (followers, _) in &self.followers {
                let find = || followers.iter().find_map(Handle::leadership);
                assert!(wait_for("a successor", find).predecessor_stopped);
            }
        }
    }

    /// Returns once node 1 leads and has prepared its transfer.
    fn follow_node_1(followers: [Handle; 2]) -> ([Handle; 2], Term) {
        wait_until("node 1 leads", || {
            for follower in &followers {
                // This fails unless it leads, and node 1 responds.
                let _ = follower.transfer(Some(NodeId(1)));
            }
            let follows = |node: &Handle| node.latest().leader == Some(NodeId(1));
            followers.iter().all(follows)
        });
        let received = || followers[0].latest().datagrams_received;
        let first = received();
        wait_until("more heartbeats", || received() > first + 4);
        let term = followers[0].latest().term;
        (followers, term)
    }

    fn killed() {
        let mut clusters = Clusters::start();
        clusters.program.kill();
        clusters.assert_transfers();
    }

    fn panics() {
        let mut clusters = Clusters::start();
        clusters.program.tell("panic");
        clusters.output.find(&["still leading"]);
        for (followers, term) in &clusters.followers {
            assert!(followers.iter().all(|node| node.latest().term == *term));
        }
        // That panic drops the handles, so the nodes stop before the process exits.
        drop(clusters.program.0.stdin.take());
        clusters.assert_transfers();
    }

    fn misplaced() {
        let mut command = Command::new(env::current_exe().expect("a path"));
        let output = command.env(PARSES_FIRST, "1").output().expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            text.contains("(unknown option): call enable_fast_failover first"),
            "{text}"
        );
    }
}
