//! Proposals a second, and how long one takes: three members on this machine, and 1, 50 and 1,000 callers.
//!
//! ```sh
//! cargo bench --profile dist -p raft-driver-mio --bench replicate
//! ```
//!
//! Beside it stands the disk's sync alone: a file that grows by 4 KiB at a time. At the end a member comes back that lacks 1 GB.

use std::fs::File;
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::raft_replica::{At, StateMachine};
use raft_driver_mio::{Replicated, Settings, replicate};
use serde::{Deserialize, Serialize};

/// How long each row is measured.
const TIME: Duration = Duration::from_secs(3);

/// Keeps the latest value.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Register(String);

impl StateMachine for Register {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, value: String, _: &At) {
        self.0 = value;
    }
}

fn main() {
    let directory = tempfile::tempdir_in(".").expect("a directory");
    sync_alone(&directory.path().join("file"));
    let sockets = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").expect("a port"));
    let addresses = sockets
        .each_ref()
        .map(|socket| socket.local_addr().expect("an address"));
    let members: Vec<_> = sockets
        .into_iter()
        .enumerate()
        .map(|(index, socket)| member(directory.path(), index, socket, &addresses, true))
        .collect();
    members[0].propose(String::new()).expect("a leader");
    let leader = members[0].latest().leader;
    let leader = members
        .iter()
        .find(|member| Some(member.id()) == leader)
        .expect("a leader");
    println!(
        "{:>8} {:>8} {:>12} {:>10} {:>10}",
        "callers", "bytes", "proposals/s", "median", "p99"
    );
    for callers in [1, 50, 1000] {
        for bytes in [16, 256, 4096] {
            measure(leader, callers, bytes);
        }
    }
    let began = Instant::now();
    let mut reads = 0_u64;
    while began.elapsed() < TIME {
        leader.read(|register| register.0.len()).expect("a leader");
        reads += 1;
    }
    println!(
        "{:>8} linearizable reads/s, one caller",
        reads / TIME.as_secs()
    );
    let is_follower = |member: &&Replicated<Register>| member.id() != leader.id();
    let follower = members.iter().find(is_follower).expect("a follower");
    catch_up(directory.path(), leader, follower, &addresses);
}

/// Stops a follower, writes 1 GB, and starts the follower again.
fn catch_up(
    directory: &Path,
    leader: &Replicated<Register>,
    follower: &Replicated<Register>,
    addresses: &[SocketAddr],
) {
    follower.abort();
    follower.join().expect("it stops");
    for _ in 0..1000 {
        leader.propose("x".repeat(1_000_000)).expect("an answer");
    }
    let term = leader.latest().term;
    let index = usize::try_from(follower.id().0 - 1).expect("small");
    let socket = UdpSocket::bind(addresses[index]).expect("its port");
    let began = Instant::now();
    let follower = member(directory, index, socket, addresses, false);
    while follower.read(|_| ()).is_err() {}
    let seconds = began.elapsed().as_secs_f64();
    let kept = leader.latest().term == term;
    println!("1 GB for a member that lacks it: {seconds:.1} s; the leader stays: {kept}");
}

/// The cost of a sync without Raft.
fn sync_alone(path: &Path) {
    let mut file = File::create(path).expect("a file");
    let mut times: Vec<Duration> = (0..1000)
        .map(|_| {
            let began = Instant::now();
            file.write_all(&[7; 4096]).expect("written");
            file.sync_data().expect("synced");
            began.elapsed()
        })
        .collect();
    times.sort_unstable();
    println!("sync alone: median {:?}, p99 {:?}", times[500], times[990]);
}

fn member(
    directory: &Path,
    index: usize,
    socket: UdpSocket,
    addresses: &[SocketAddr],
    first_start: bool,
) -> Replicated<Register> {
    let id = |index| NodeId(index as u64 + 1);
    let state = directory.join(index.to_string());
    let mut settings = Settings::new("bench", id(index), socket, state);
    let peers = addresses.iter().enumerate();
    settings.peers = peers
        .filter(|(peer, _)| *peer != index)
        .map(|(peer, address)| (id(peer), (*address).into()))
        .collect();
    settings.first_start = first_start;
    // No snapshot shortens the log.
    settings.max_log = 4 << 30;
    replicate(settings, Register::default()).expect("a member")
}

fn measure(member: &Replicated<Register>, callers: usize, bytes: usize) {
    let ends = AtomicBool::new(false);
    let mut times: Vec<Duration> = std::thread::scope(|scope| {
        let call = || {
            let mut times = Vec::new();
            while !ends.load(Ordering::Relaxed) {
                let began = Instant::now();
                member.propose("x".repeat(bytes)).expect("an answer");
                times.push(began.elapsed());
            }
            times
        };
        let callers: Vec<_> = (0..callers).map(|_| scope.spawn(call)).collect();
        std::thread::sleep(TIME);
        ends.store(true, Ordering::Relaxed);
        callers
            .into_iter()
            .flat_map(|caller| caller.join().expect("a caller"))
            .collect()
    });
    times.sort_unstable();
    let rate = times.len() as f64 / TIME.as_secs_f64();
    let [median, p99] = [50, 99].map(|percent| times[times.len() * percent / 100]);
    println!("{callers:>8} {bytes:>8} {rate:>12.0} {median:>10.0?} {p99:>10.0?}");
}
