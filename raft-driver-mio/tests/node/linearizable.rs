//! Linearizability on real threads. The simulator checks when a read may proceed; these tests check
//! the hand-offs between threads.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use test_nodes::linearizable::{History, Stall, check_under_faults};
use test_nodes::visits::{Visits, three};

use crate::common::wait_until;

fn count(visits: &Visits) -> u64 {
    visits.0.get("home").copied().unwrap_or(0)
}

#[test]
fn concurrent_clients_see_a_linearizable_history() {
    let (_cluster, members) = three();
    check_under_faults(&members, |writer, reader| {
        let writer = &members[writer];
        let reader = &members[reader];
        move |history: &History| {
            history.increment(|| writer.propose("home".to_owned()).ok());
            history.read(|| reader.read(count).ok());
        }
    });
}

#[test]
fn a_read_waits_for_a_state_machine_that_lags_on_the_leader_or_on_a_follower() {
    let (_cluster, members) = three();
    for (slow, other) in members.iter().zip(members.iter().cycle().skip(1)) {
        let stall = Stall::after_next_entry(slow);
        other.propose("home".to_owned()).expect("a result");
        stall.wait();
        let written = other.propose("home".to_owned()).expect("a result");
        let mut read = pin!(slow.reading(count));
        let mut poll = || read.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(poll(), Poll::Pending, "member {}", slow.id());
        drop(stall);
        let mut result = Poll::Pending;
        wait_until("the read completes", || {
            result = poll();
            result.is_ready()
        });
        assert_eq!(result, Poll::Ready(Ok(written)));
    }
}
