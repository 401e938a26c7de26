//! Measures proposal throughput and latency for three members on this machine, with 1, 50 and 1,000
//! calling threads, and with 1, 64 and 4,096 futures on one thread.
//!
//! ```sh
//! cargo bench --profile dist -p raft-driver-mio --bench replicate
//! ```
//!
//! For comparison, it first measures a bare 4 KiB append and sync. Finally, it restarts a member
//! that lags by 1 GB. `ROW_MS` sets the duration of each row, and `PARTS` selects from
//! `callers,futures,waits,catch-up,types,overload`.

#[path = "replicate/overload.rs"]
mod overload;
#[cfg(target_os = "linux")]
#[path = "replicate/types.rs"]
mod types;
#[path = "replicate/waits.rs"]
mod waits;

use std::collections::VecDeque;
use std::fs::File;
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake};
use std::time::{Duration, Instant};

use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::raft_replica::{At, StateMachine, Storage};
use raft_driver_mio::{Replicated, Settings, Start, replicate};
use serde::{Deserialize, Serialize};

/// How long each row is measured.
fn row_time() -> Duration {
    Duration::from_millis(
        std::env::var("ROW_MS").map_or(3_000, |text| text.parse().expect("ROW_MS is a number")),
    )
}

fn is_chosen(part: &str) -> bool {
    std::env::var("PARTS").map_or(true, |parts| parts.contains(part))
}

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
    #[cfg(target_os = "linux")]
    if is_chosen("types") {
        types::measure(&directory.path().join("types"));
    }
    if is_chosen("overload") {
        overload::measure(&directory.path().join("overload"));
    }
    let sockets = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").expect("a port"));
    let addresses = sockets
        .each_ref()
        .map(|socket| socket.local_addr().expect("an address"));
    let members: Vec<Replicated<Register>> = sockets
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
    if is_chosen("callers") {
        print_head("callers");
        for callers in [1, 50, 1000] {
            for bytes in [16, 256, 4096] {
                measure(leader, callers, bytes);
            }
        }
    }
    if is_chosen("futures") {
        print_head("futures");
        for futures in [1, 64, 4096] {
            measure_futures(leader, futures);
        }
    }
    let is_follower = |member: &&Replicated<Register>| member.id() != leader.id();
    let follower = members.iter().find(is_follower).expect("a follower");
    if is_chosen("waits") {
        waits::measure(leader, follower);
    }
    if is_chosen("catch-up") {
        catch_up(directory.path(), leader, follower, &addresses);
    }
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
        leader.propose("x".repeat(1_000_000)).expect("a result");
    }
    let term = leader.latest().term;
    let index = usize::try_from(follower.id().0 - 1).expect("small");
    let socket = UdpSocket::bind(addresses[index]).expect("its port");
    let began = Instant::now();
    let follower = member::<Register>(directory, index, socket, addresses, false);
    while follower.read(|_| ()).is_err() {}
    let seconds = began.elapsed().as_secs_f64();
    let kept = leader.latest().term == term;
    println!("1 GB for a lagging member: {seconds:.1} s; same leader: {kept}");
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

fn member<S>(
    directory: &Path,
    index: usize,
    socket: UdpSocket,
    addresses: &[SocketAddr],
    first_start: bool,
) -> Replicated<S>
where
    S: Storage<Command: Send, Answer: Send + Sync> + Default + Send + Sync + 'static,
{
    let id = |index| NodeId(index as u64 + 1);
    let state = directory.join(index.to_string());
    let mut settings = Settings::new("bench", id(index), socket, state);
    let peers = addresses.iter().enumerate();
    settings.peers = peers
        .filter(|(peer, _)| *peer != index)
        .map(|(peer, address)| (id(peer), (*address).into()))
        .collect();
    if first_start {
        settings = settings.with_start(Start::Found);
    }
    // Large enough that no snapshot truncates the log.
    settings.max_log = 4 << 30;
    replicate(settings, S::default()).expect("a member")
}

fn measure(member: &Replicated<Register>, callers: usize, bytes: usize) {
    let ends = AtomicBool::new(false);
    let began = Instant::now();
    let times = std::thread::scope(|scope| {
        let call = || {
            let mut times = Vec::new();
            while !ends.load(Ordering::Relaxed) {
                let began = Instant::now();
                member.propose("x".repeat(bytes)).expect("a result");
                times.push(began.elapsed());
            }
            times
        };
        let callers: Vec<_> = (0..callers).map(|_| scope.spawn(call)).collect();
        std::thread::sleep(row_time());
        ends.store(true, Ordering::Relaxed);
        callers
            .into_iter()
            .flat_map(|caller| caller.join().expect("a caller"))
            .collect()
    });
    print_row(callers, bytes, times, began.elapsed());
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Keeps `futures` ordered 16-byte proposals in flight from one thread.
fn measure_futures(member: &Replicated<Register>, futures: usize) {
    let waker = Arc::new(Unpark(std::thread::current())).into();
    let mut context = Context::from_waker(&waker);
    let mut in_flight = VecDeque::new();
    let mut times = Vec::new();
    let began = Instant::now();
    let time = row_time();
    let mut now = began;
    loop {
        while in_flight.len() < futures && now < began + time {
            let mut proposal = member.proposal("x".repeat(16));
            match Pin::new(&mut proposal).poll(&mut context) {
                Poll::Pending => in_flight.push_back((now, proposal)),
                Poll::Ready(result) => {
                    result.expect("a result");
                    times.push(now.elapsed());
                    now = Instant::now();
                }
            }
        }
        let Some((since, mut oldest)) = in_flight.pop_front() else {
            return print_row(futures, 16, times, began.elapsed());
        };
        while Pin::new(&mut oldest)
            .poll(&mut context)
            .map(|outcome| outcome.expect("a result"))
            .is_pending()
        {
            std::thread::park();
        }
        now = Instant::now();
        times.push(now - since);
    }
}

fn print_head(kind: &str) {
    println!("{kind:>8}    bytes  proposals/s     median        p99");
}

fn print_row(callers: usize, bytes: usize, mut times: Vec<Duration>, time: Duration) {
    times.sort_unstable();
    let rate = times.len() as f64 / time.as_secs_f64();
    let [median, p99] = [50, 99].map(|percent| times[times.len() * percent / 100]);
    println!("{callers:>8} {bytes:>8} {rate:>12.0} {median:>10.0?} {p99:>10.0?}");
}
