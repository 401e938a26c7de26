//! The median time of each call for which an application waits, with a small and a large value.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use raft_driver_mio::Replicated;

use super::{Register, Unpark};

const SAMPLES: usize = 101;
const SIZES: [usize; 2] = [10_000, 100_000];

type Member = Replicated<Register>;

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Arc::new(Unpark(std::thread::current())).into();
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => std::thread::park(),
        }
    }
}

fn row(name: &str, call: impl Fn(String)) {
    let [small, large] = SIZES.map(|bytes| {
        let mut times = [(); SAMPLES].map(|()| {
            let value = "x".repeat(bytes);
            let began = Instant::now();
            call(value);
            began.elapsed()
        });
        times.sort_unstable();
        times[SAMPLES / 2].as_secs_f64() * 1e3
    });
    println!("| {name} | {small:.3} | {large:.3} |");
}

pub(super) fn measure(leader: &Member, follower: &Member) {
    println!("| library, ms | 10 kB | 100 kB |\n|---|--:|--:|");
    // Returns the entry before one that contains the value.
    let write = |value| {
        leader.propose(value).expect("a result");
        raft_driver_mio::raft_core::LogIndex(leader.applied().0 - 1)
    };
    for (role, member) in [("the leader", leader), ("a follower", follower)] {
        row(&format!("`propose` on {role}"), |value| {
            member.propose(value).expect("a result");
        });
        row(&format!("a write, and `read` on {role}"), |value| {
            write(value);
            member.read(|register| register.0.len()).expect("a read");
        });
        row(&format!("a write, and `wait` on {role}"), |value| {
            member.wait(write(value), Duration::MAX).expect("an entry");
        });
        row(&format!("a write, and `changed` on {role}"), |value| {
            block_on(member.changed(write(value))).expect("an entry");
        });
    }
}
