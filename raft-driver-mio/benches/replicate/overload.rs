//! Clients that arrive at a fixed rate, time out and retry. Clients that wait for each result can
//! never cause an overload.

use std::iter::Cycle;
use std::net::UdpSocket;
use std::ops::Range;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::thread::sleep;
use std::time::{Duration, Instant};

use raft_driver_mio::{At, CommandError, Replicated, StateMachine};
use serde::{Deserialize, Serialize};

/// The time that a command takes to apply, and the number of commands per second that this allows.
const COST: Duration = Duration::from_millis(10);
const CAPACITY: u32 = 100;
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long a run waits for the service to return, in seconds.
const PATIENCE: u32 = 30;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Sleeper;

impl StateMachine for Sleeper {
    type Command = Duration;
    type Answer = ();

    fn apply(&mut self, cost: Duration, _: &At) {
        sleep(cost);
    }
}

struct Call {
    began: Instant,
    attempt: u32,
    result: Pin<Box<dyn Future<Output = Result<(), CommandError>>>>,
}

struct Service {
    /// The last one leads.
    members: Vec<Replicated<Sleeper>>,
    /// The members that the clients take turns to call, by their indexes.
    called: Cycle<Range<usize>>,
    attempts: u32,
    calls: Vec<Call>,
    last_timeout: Instant,
}

impl Service {
    fn start(directory: &Path, attempts: u32) -> Service {
        let sockets = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").expect("a port"));
        let addresses = sockets
            .each_ref()
            .map(|socket| socket.local_addr().expect("an address"));
        let start =
            |(index, socket)| super::member::<Sleeper>(directory, index, socket, &addresses, true);
        let mut members = Vec::from_iter(sockets.into_iter().enumerate().map(start));
        for member in &members {
            member.propose(COST).expect("a leader");
        }
        members.sort_by_cached_key(|node| node.latest().leader == Some(node.id()));
        Service {
            members,
            called: (0..1).cycle(),
            attempts,
            calls: Vec::new(),
            last_timeout: Instant::now(),
        }
    }

    /// Offers this many new calls per second. Returns how many per second were served in time.
    fn offer(&mut self, rate: u32, seconds: u32) -> u32 {
        let began = Instant::now();
        let mut offered = 0;
        let mut served = 0;
        let mut context = Context::from_waker(Waker::noop());
        while offered < rate * seconds {
            let mut attempts = Vec::new();
            self.calls.retain_mut(|call| {
                if call.began.elapsed() > TIMEOUT {
                    self.last_timeout = Instant::now();
                    attempts.extend((call.attempt < self.attempts).then_some(call.attempt + 1));
                    return false;
                }
                let result = call.result.as_mut().poll(&mut context);
                served += u32::from(result == Poll::Ready(Ok(())));
                result.is_pending()
            });
            let due = (began.elapsed() * rate).as_secs() as u32;
            attempts.extend((std::mem::replace(&mut offered, due)..due).map(|_| 1));
            self.calls.extend(attempts.into_iter().map(|attempt| Call {
                began: Instant::now(),
                attempt,
                result: Box::pin(self.members[self.called.next().unwrap_or(0)].propose_async(COST)),
            }));
            sleep(COST);
        }
        served / seconds
    }

    /// Offers half the capacity, and prints from when on every new attempt has succeeded.
    fn recover(&mut self, trigger: &str) {
        let began = Instant::now();
        let has_recovered = (0..PATIENCE).any(|_| {
            self.offer(CAPACITY / 2, 1);
            self.last_timeout.max(began).elapsed() > 3 * TIMEOUT
        });
        let time = self.last_timeout.saturating_duration_since(began + TIMEOUT);
        if has_recovered {
            println!("recovery after {trigger}: {:.1} s", time.as_secs_f64())
        } else {
            println!("recovery after {trigger}: none")
        }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.members.iter().for_each(|node| node.abort());
    }
}

pub(super) fn measure(directory: &Path) {
    for (load, attempts, members) in [(2, 3, 1), (10, 1, 1), (5, 3, 3)] {
        let mut service = Service::start(&directory.join(load.to_string()), attempts);
        service.called = (0..members).cycle();
        service.offer(load * CAPACITY, 10);
        let percent = service.offer(load * CAPACITY, 10) * 100 / CAPACITY;
        println!(
            "results in time at {load} times the capacity on {members} of the members: {percent} % of it"
        );
        service.recover("that burst");
    }

    let mut service = Service::start(&directory.join("slow"), 3);
    let _slow = service.members[0]
        .try_propose(3 * TIMEOUT)
        .expect("an empty queue");
    service.offer(CAPACITY / 2, 3);
    service.recover("a command of 3 s");

    // With the default timing, an election can end before any client has timed out. So it must wait
    // for the second voter.
    service = Service::start(&directory.join("failover"), 3);
    service.members[1].isolate(true).expect("a running member");
    service.members[2].abort();
    service.offer(CAPACITY / 2, 3);
    service.members[1].isolate(false).expect("a running member");
    service.recover("3 s without a majority, including the election");
}
