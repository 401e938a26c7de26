//! A caller whose clients time out, with a leader that gets its requests in any order, twice or
//! never.

use std::collections::BTreeMap;

use raft_core::{LogIndex, LogPosition, Term};

use super::*;
use crate::sequence::Proposed;
use crate::{At, Stamp};

const ID: NodeId = NodeId(1);
const SECOND: Duration = Duration::from_secs(1);
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Notes(Vec<usize>);

impl StateMachine for Notes {
    type Command = usize;
    type Answer = ();

    fn apply(&mut self, number: usize, _: &At) {
        self.0.push(number);
    }
}

type Order = fn(Prepared<Notes>) -> Prepared<Notes>;
const KEPT: Order = |prepared| prepared;
const YIELDS: Order = Prepared::yielding;
const ANY: Order = Prepared::in_any_order;

struct Cluster {
    caller: Caller<Notes>,
    replica: Replica<Notes>,
    proposed: Proposed,
    term: Term,
    now: Duration,
    /// Each command is its index here.
    tickets: Vec<Ticket>,
    requests: Vec<Submission>,
}

impl Cluster {
    fn new() -> Cluster {
        let mut replica = Replica::open(Notes::default()).unwrap();
        let now = Duration::ZERO;
        replica.found().unwrap();
        Cluster {
            caller: Caller::new(ID, &replica, 7, RETRY_TIMEOUT, now),
            replica,
            proposed: Proposed::default(),
            term: Term(1),
            now,
            tickets: Vec::new(),
            requests: Vec::new(),
        }
    }

    fn with_session(mut self) -> Cluster {
        self.wait(Duration::ZERO);
        self.deliver(0);
        self.requests.clear();
        self
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        while let Some(request) = self.caller.next_submission(self.now, true) {
            self.requests.push(request);
        }
    }

    fn submit(&mut self, order: Order) -> usize {
        let number = self.tickets.len();
        let command = order(Prepared::new(&number).unwrap());
        self.tickets
            .push(self.caller.submit(command, self.now).unwrap());
        self.wait(Duration::ZERO);
        number
    }

    fn abandon(&mut self, command: usize) {
        let _ = self.caller.abandon(self.tickets[command]);
        self.wait(Duration::ZERO);
    }

    fn change_leader(&mut self) {
        self.term.0 += 1;
        self.caller.repeat();
        self.wait(Duration::ZERO);
    }

    fn deliver(&mut self, request: usize) {
        let request = &self.requests[request];
        let term = self.term;
        match request.sequence {
            Some(request) if !self.proposed.allows(term, ID, request) => return,
            Some(request) => self.proposed.record(term, ID, request),
            None => {}
        }
        let stamp = Stamp {
            time: self.now,
            seed: 0,
            version: 1,
        };
        let index = LogIndex(self.replica.applied().index.0 + 1);
        let outcomes = self
            .replica
            .apply(LogPosition { term, index }, &stamp.entry(&request.bytes));
        self.caller.receive(&outcomes.unwrap());
        self.wait(Duration::ZERO);
    }

    fn deliver_from(&mut self, mut request: usize) {
        while request < self.requests.len() {
            self.deliver(request);
            request += 1;
        }
    }

    /// The commands of each request.
    fn sent(&self) -> Vec<Vec<usize>> {
        let read =
            |submission: &Submission| crate::request::read_new::<Notes>(&submission.bytes).unwrap();
        let requests = self.requests.iter().map(read);
        Vec::from_iter(
            requests.map(|request| request.commands.iter().map(|command| command.1).collect()),
        )
    }
}

#[test]
fn whatever_happens_to_requests_each_command_keeps_the_order_that_it_was_guaranteed() {
    fn holds(steps: Vec<(u8, usize)>) {
        let mut cluster = Cluster::new().with_session();
        // For each abandoned command: the next command and the next request at that time.
        let mut abandoned = BTreeMap::new();
        let mut keeps_order = Vec::new();
        for (step, which) in steps {
            let recent = |count: usize| count.checked_sub(1 + which % 8);
            match (
                step % 16,
                recent(cluster.tickets.len()),
                recent(cluster.requests.len()),
            ) {
                (0, ..) => cluster.change_leader(),
                (1..3, ..) => cluster.wait(SECOND / (1 << (which % 6))),
                (3..7, Some(command), _) => {
                    abandoned
                        .entry(command)
                        .or_insert((cluster.tickets.len(), cluster.requests.len()));
                    cluster.abandon(command);
                }
                (7..10, _, Some(request)) => cluster.deliver(request),
                _ => {
                    cluster.submit([KEPT, YIELDS, ANY][which % 3]);
                    keeps_order.push(which % 3 == 0);
                }
            }
        }
        let retry = cluster.requests.len();
        cluster.wait(RETRY_TIMEOUT * (1 << MAX_DOUBLINGS));
        cluster.deliver_from(retry);
        cluster.deliver_from(0);
        let log = &cluster.replica.state().0;
        let sent = cluster.sent();
        for (command, keeps_order) in keeps_order.into_iter().enumerate() {
            let runs = log.iter().filter(|logged| **logged == command).count();
            let highest_before = log
                .iter()
                .copied()
                .take_while(|logged| *logged != command)
                .max();
            if let Some(&(next, request)) = abandoned.get(&command) {
                assert!(runs == 0 || runs == 1 && highest_before < Some(next));
                assert!(!sent[request..].concat().contains(&command));
            } else {
                assert!(runs == 1 && (highest_before < Some(command) || !keeps_order));
            }
        }
    }
    testkit::seeded::check(500, 100, holds as fn(_));
}

#[test]
fn an_abandoned_request_keeps_its_place_until_it_is_applied_or_its_retry_is_due() {
    let mut cluster = Cluster::new().with_session();
    for _ in 0..10 {
        let command = cluster.submit(KEPT);
        cluster.abandon(command);
    }
    cluster.submit(KEPT);
    assert_eq!(cluster.sent(), [[0], [1], [2], [3]]);
    cluster.deliver(0);
    cluster.submit(KEPT);
    assert_eq!(cluster.sent()[4..], [[10]]);
    cluster.wait(RETRY_TIMEOUT);
    assert_eq!(cluster.sent()[5..], [[10, 11]]);
}

#[test]
fn abandoning_neither_resends_a_command_nor_interrupts_the_pipeline() {
    let mut cluster = Cluster::new().with_session();
    let [_, second] = [KEPT; 2].map(|order| cluster.submit(order));
    cluster.abandon(second);
    cluster.submit(KEPT);
    assert_eq!(cluster.sent(), [[0], [1], [2]]);
}

#[test]
fn clients_that_keep_leaving_do_not_postpone_the_retry_of_a_lost_session() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        let command = cluster.submit(KEPT);
        cluster.wait(RETRY_TIMEOUT / 2);
        cluster.abandon(command);
    }
    assert_eq!(cluster.requests.len(), 2);
}

#[test]
fn a_request_is_not_retried_while_the_members_work_off_those_before_it() {
    let mut cluster = Cluster::new().with_session();
    for command in [ANY; 4].map(|order| cluster.submit(order)) {
        cluster.abandon(command);
    }
    cluster.submit(KEPT);
    for request in 0..4 {
        cluster.wait(RETRY_TIMEOUT * 3 / 2);
        cluster.deliver(request);
    }
    assert_eq!(cluster.sent()[4..], [[4]]);
}

#[test]
fn a_request_that_fits_nowhere_does_not_fail_the_last_command_that_still_waits_in_it() {
    let mut cluster = Cluster::new();
    let [kept, abandoned] = [KEPT; 2].map(|order| cluster.submit(order));
    cluster.deliver(0);
    cluster.abandon(abandoned);
    let bytes = cluster.requests[1].bytes.len();
    cluster.caller.request_is_too_large(bytes, cluster.now);
    cluster.wait(Duration::ZERO);
    assert_eq!(cluster.sent()[2..], [[kept]]);
}

/// The order in which the commands 4 to 20 run. The first is patient, and the four before it have
/// filled the window and timed out.
fn order_after_timeouts(pause: Duration) -> Vec<usize> {
    let mut cluster = Cluster::new().with_session();
    let impatient = [ANY; 4].map(|order| cluster.submit(order));
    cluster.submit(YIELDS);
    cluster.wait(SECOND / 2);
    impatient
        .into_iter()
        .for_each(|number| cluster.abandon(number));
    cluster.wait(pause);
    for order in [YIELDS, KEPT].into_iter().chain([YIELDS; 14]) {
        cluster.submit(order);
    }
    cluster.deliver_from(0);
    cluster.replica.state().0[4..].to_vec()
}

#[test]
fn while_calls_time_out_the_newest_commands_follow_the_patient_and_the_ordered_ones() {
    let order = order_after_timeouts(SECOND / 4);
    let place = |command| order.iter().position(|logged| *logged == command).unwrap();
    assert!(
        order.starts_with(&[4, 6]) && place(20) < place(5),
        "{order:?}"
    );
    assert!(order_after_timeouts(SECOND).is_sorted());
}

#[test]
fn the_timeouts_of_other_clients_do_not_limit_patient_commands() {
    let mut cluster = Cluster::new().with_session();
    let impatient = [ANY; 4].map(|order| cluster.submit(order));
    let patient = [ANY; 8].map(|order| cluster.submit(order));
    cluster.wait(SECOND / 2);
    impatient
        .into_iter()
        .for_each(|number| cluster.abandon(number));
    cluster.wait(SECOND / 4);
    // These requests were so slow that only one command of a new client may be in flight.
    (0..impatient.len()).for_each(|request| cluster.deliver(request));
    cluster.submit(ANY);
    let mut in_flight = cluster.sent()[impatient.len()..].concat();
    in_flight.sort_unstable();
    assert_eq!(in_flight, patient);
}
