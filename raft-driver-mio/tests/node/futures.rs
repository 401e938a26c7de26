//! The async API, driven without a runtime.

use std::assert_matches;
use std::future::poll_fn;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Wake, Waker};
use std::thread;
use std::time::Duration;

use raft_driver_mio::raft_replica::{At, CommandError, Refusal, StateMachine, Ticket};
use raft_driver_mio::status::Subscription;
use raft_driver_mio::{Handle, Proposal, Replicated, replicate};

use super::replicated::{Visits, start, three};
use crate::common::cluster::Cluster;
use crate::common::executor::block_on;
use crate::common::{PATIENCE, wait_for, wait_until};

/// Polls a future once, and drops it.
fn begin(future: impl Future) {
    let _ = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
}

#[test]
fn results_and_reads_can_be_awaited() {
    let (_cluster, members) = three();
    block_on(async {
        for (count, member) in (1..=9).zip(members.iter().cycle()) {
            assert_eq!(member.proposal("home".to_owned()).await, Ok(count));
            let next = &members[count as usize % 3];
            assert_eq!(next.reading(|visits| visits.0["home"]).await, Ok(count));
        }
    });
}

#[test]
fn a_proposed_command_runs_though_its_future_is_never_polled() {
    let (_cluster, members) = three();
    for member in &members {
        drop(member.proposal("never proposed".to_owned()));
        drop(member.try_propose("home".to_owned()));
        begin(member.catch_up());
    }
    wait_until("all have run", || {
        members[0].peek(|visits| visits.0.get("home") == Some(&3))
    });
    assert_eq!(members[1].propose("home".to_owned()), Ok(4));
    assert_eq!(members[1].read(|visits| visits.0.len()), Ok(1));
}

/// Cuts a member off, lets `call` propose there, and checks that nothing of that runs once the
/// member has returned.
fn assert_is_abandoned(was_leader: bool, call: impl FnOnce(&Replicated<Visits>)) {
    let (_cluster, mut members) = three();
    for (count, member) in (1..).zip(&members) {
        assert_eq!(block_on(member.propose_async("new".to_owned())), Ok(count));
    }
    members.sort_by_cached_key(|node| node.lease().is_some() != was_leader);
    let cut = &members[0];
    let other = &members[1];
    cut.isolate(true).expect("a running node");
    wait_until("it has no leader", || cut.latest().leader.is_none());
    call(cut);
    assert_eq!(other.propose("new".to_owned()), Ok(4));
    cut.isolate(false).expect("a running node");
    // An earlier command of this member would run before this one.
    assert_eq!(block_on(cut.propose_async("new".to_owned())), Ok(5));
    assert_eq!(block_on(other.read_async(|visits| visits.0.len())), Ok(1));
}

#[test]
fn a_dropped_async_command_does_not_run_when_its_member_returns() {
    for was_leader in [false, true] {
        assert_is_abandoned(was_leader, |cut| {
            let tasks = [(); 10].map(|()| Task::pending(cut.propose_async("old".to_owned())));
            drop(tasks);
        });
    }
}

#[test]
fn a_proposal_that_is_no_longer_awaited_does_not_run_when_its_member_returns() {
    for was_leader in [false, true] {
        assert_is_abandoned(was_leader, |cut| {
            let proposed = || cut.try_propose("old".to_owned()).expect("free space");
            let assert_no_ticket = |result: Result<u64, CommandError>| {
                let has_ticket = matches!(result, Err(CommandError::Unknown(Some(_))));
                assert!(result.is_err() && !has_ticket, "{result:?}");
            };
            begin(cut.proposal("old".to_owned()));
            begin(proposed());
            assert_no_ticket(cut.proposal("old".to_owned()).wait(Duration::ZERO));
            assert_no_ticket(proposed().wait(Duration::ZERO));
            assert_no_ticket(proposed().abandon());
        });
    }
}

/// Cuts a member off, and gives up a command that it has sent.
fn give_up_on(member: &Replicated<Visits>) -> Ticket {
    assert_eq!(member.propose("home".to_owned()), Ok(1));
    member.isolate(true).expect("a running node");
    let mut proposal = member.proposal("home".to_owned());
    begin(&mut proposal);
    match proposal.give_up() {
        Err(CommandError::Unknown(Some(ticket))) => ticket,
        result => panic!("{result:?}"),
    }
}

#[test]
fn a_command_that_was_given_up_belongs_to_its_latest_resumption() {
    let (_cluster, members) = three();
    let member = &members[0];
    let ticket = give_up_on(member);
    drop(member.resume(ticket));
    let mut earlier = member.resume(ticket);
    begin(&mut earlier);
    let latest = member.resume(ticket);
    drop(earlier);
    member.isolate(false).expect("a running node");
    assert_eq!(latest.wait(PATIENCE), Ok(2));
}

#[test]
fn a_proposal_has_no_ticket_after_a_stop_and_is_never_refused_after_its_result() {
    let (_cluster, members) = three();
    let member = &members[0];
    let mut finished = member.proposal("other".to_owned());
    assert_eq!(block_on(&mut finished), Ok(1));
    assert_eq!(finished.give_up(), Err(CommandError::Unknown(None)));

    let resumed = Task::pending(member.resume(give_up_on(member)));
    member.abort();
    assert_eq!(resumed.result(), Err(CommandError::Unknown(None)));
}

#[test]
fn a_pipeline_that_awaits_only_its_last_command_survives_a_leader_crash() {
    let (_cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let leader = wait_for("a leader", || {
        members.iter().position(|member| member.lease().is_some())
    });
    members[leader].abort();
    let alive = &members[(leader + 1) % 3];
    let propose = || alive.try_propose("home".to_owned()).expect("free space");
    for _ in 0..8 {
        drop(propose());
    }
    assert_eq!(block_on(propose()), Ok(10));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn async_calls_time_out_and_the_command_does_not_run_later_in_ci() {
    assert_is_abandoned(true, |cut| {
        let write = Task::pending(cut.propose_async("old".to_owned()));
        let read = Task::pending(cut.read_async(|_| ()));
        assert_eq!(write.result(), Err(CommandError::Unknown(None)));
        assert_eq!(read.result(), Err(Refusal::NoLeader));
    });
}

#[test]
fn async_commands_keep_their_order_and_a_stop_leaves_no_ticket() {
    let (_cluster, members) = three();
    let member = &members[0];
    let propose = || Task::pending(member.propose_async("home".to_owned()));
    assert_eq!(member.propose("home".to_owned()), Ok(1));
    member.isolate(true).expect("a running node");
    let [first, dropped, last] = [(); 3].map(|()| propose());
    drop(dropped);
    member.isolate(false).expect("a running node");
    assert_eq!(first.result(), Ok(2));
    assert_matches!(last.result(), Ok(3 | 4));

    member.isolate(true).expect("a running node");
    let sent = propose();
    member.abort();
    assert_eq!(sent.result(), Err(CommandError::Unknown(None)));
}

/// Whether more calls than fit into the window run in order, right after one that has waited for
/// this long was dropped.
fn run_in_order<F>(member: &Replicated<Visits>, wait: Duration, call: impl Fn(String) -> F) -> bool
where
    F: Future<Output = Result<u64, CommandError>> + Send,
{
    // The closure blocks the state machine.
    let tasks = member.peek(|_| {
        let impatient = Task::pending(member.propose_async("other".to_owned()));
        thread::sleep(wait);
        drop(impatient);
        Vec::from_iter((0..100).map(|_| Task::pending(call("home".to_owned()))))
    });
    let counts = Vec::from_iter(
        tasks
            .into_iter()
            .map(|task| task.result().expect("a result")),
    );
    counts.is_sorted()
}

#[test]
fn only_async_commands_lose_their_order_in_an_overload() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let settings = cluster.members[0].settings(true);
    let member = replicate(settings, Visits::default()).expect("a member");
    member.propose("home".to_owned()).expect("a result");
    let mut wait = Duration::from_millis(50);
    assert!(run_in_order(&member, wait, |command| member.proposal(command)));
    // On a slow machine, the calls outlast a short timeout, and then count as patient.
    while run_in_order(&member, wait, |command| member.propose_async(command)) {
        assert!(wait < PATIENCE);
        wait *= 2;
    }
}

#[test]
fn a_leader_crash_only_delays_pending_futures() {
    let (_cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let leader = wait_for("a leader", || {
        members.iter().position(|member| member.lease().is_some())
    });
    let dead = &members[leader];
    let alive = &members[(leader + 1) % 3];
    let in_flight = alive.try_propose("home".to_owned()).expect("free space");
    dead.abort();
    assert_eq!(block_on(in_flight), Ok(2));
    dead.join().expect("an orderly end");
    assert_eq!(block_on(alive.proposal("home".to_owned())), Ok(3));
    block_on(alive.catch_up()).expect("a new leader");
    // Calls fail only if the caller's own member has stopped.
    let refused = Err(CommandError::Refused(Refusal::Stopped));
    assert_eq!(block_on(dead.proposal("home".to_owned())), refused);
    assert_eq!(block_on(dead.catch_up()), Err(Refusal::Stopped));
}

#[test]
fn a_full_queue_blocks_proposal_and_fails_try_propose() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let start = |index: usize| start(&cluster.members[index], true);
    let first = start(0);
    // There is no leader yet, so 16 MiB of commands accumulate.
    let large = || first.try_propose("x".repeat(4 << 20)).ok();
    let waiting: Vec<_> = std::iter::from_fn(large).collect();
    assert_eq!(waiting.len(), 4);
    let (sender, polled) = channel();
    let mut late = first.proposal("home".to_owned());
    let late = poll_fn(move |context| {
        let response = Pin::new(&mut late).poll(context);
        let _ = sender.send(());
        response
    });
    let late = thread::spawn(|| block_on(late));
    polled.recv().expect("it waits");
    for proposal in waiting {
        proposal.abandon().expect_err("nobody leads");
    }
    let _others = [1, 2].map(start);
    assert_eq!(late.join().expect("a response"), Ok(1));
}

struct Tell(Sender<()>);

impl Wake for Tell {
    fn wake(self: Arc<Self>) {
        let _ = self.0.send(());
    }
}

/// A future that was polled once and waits.
pub(super) struct Task<'a, T>(Pin<Box<dyn Future<Output = T> + Send + 'a>>, Receiver<()>);

impl<'a, T> Task<'a, T> {
    pub(super) fn pending(future: impl Future<Output = T> + Send + 'a) -> Self {
        let (sender, woken) = channel();
        let mut future = Box::pin(future);
        let waker = Waker::from(Arc::new(Tell(sender)));
        assert!(
            future
                .as_mut()
                .poll(&mut Context::from_waker(&waker))
                .is_pending()
        );
        Task(future, woken)
    }

    pub(super) fn result(self) -> T {
        self.1.recv_timeout(PATIENCE).expect("a wake-up");
        block_on(self.0)
    }

    fn cancel(self) {
        drop(self.0);
        let gone = Err(std::sync::mpsc::TryRecvError::Disconnected);
        wait_until("the waker is dropped", || self.1.try_recv() == gone);
    }
}

#[test]
fn tasks_are_woken_for_leadership_a_read_and_a_change() {
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    let first = start(&cluster.members[0], true);
    let leading = Task::pending(first.leading());
    let read = Task::pending(first.reading(|visits| visits.0.len()));
    let changed = Task::pending(first.changed(first.applied()));
    let mut witness = cluster.members[1].settings(true);
    witness.options.witness = true;
    let second = raft_driver_mio::replicate(witness, Visits::default()).expect("a member");
    let leadership = leading.result().expect("it leads");
    assert!(leadership.confirmed);
    assert_eq!(read.result(), Ok(0));
    let mut seen = changed.result().expect("an entry");
    let _news = second.try_propose("news".to_owned()).expect("free space");
    while first.peek(|visits| visits.0.is_empty()) {
        let next = block_on(first.changed(seen)).expect("an entry");
        assert!(next > seen);
        seen = next;
    }
    second.abort();
    block_on(first.leadership_ended(leadership.term));
    assert_ne!(
        first.leadership().map(|leadership| leadership.term),
        Some(leadership.term)
    );
}

#[test]
fn the_end_of_a_member_can_be_awaited_with_its_reason() {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    struct Broken;

    impl StateMachine for Broken {
        type Command = ();
        type Answer = ();

        fn apply(&mut self, (): (), _: &At) {
            panic!("a bug in apply");
        }
    }

    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = start(&cluster.members[0], true);
    let stopped = Task::pending(member.stopped());
    drop(member);
    stopped.result().expect("an orderly end");

    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let settings = cluster.members[0].settings(true);
    let member = raft_driver_mio::replicate(settings, Broken).expect("a member");
    let stopped = Task::pending(member.stopped());
    member.propose(()).expect_err("no result");
    let error = stopped.result().expect_err("a failure").to_string();
    assert!(error.contains("a bug in apply"), "{error}");
    block_on(member.stopped()).expect_err("the same failure");
}

#[test]
fn a_dropped_future_leaves_no_waker_and_a_stop_ends_the_others() {
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    // A lone witness never changes its status.
    let mut settings = cluster.members[0].settings(true);
    settings.options.witness = true;
    let member = raft_driver_mio::replicate(settings, Visits::default()).expect("a member");
    let mut states = member.subscribe();
    assert!(block_on(states.changed()).is_some());
    Task::pending(member.leading()).cancel();
    Task::pending(member.reading(|_| ())).cancel();
    Task::pending(member.changed(member.applied())).cancel();
    Task::pending(member.read_async(|_| ())).cancel();
    Task::pending(states.changed()).cancel();

    let leading = Task::pending(member.leading());
    let read = Task::pending(member.reading(|_| ()));
    let changed = Task::pending(member.changed(member.applied()));
    let last = Task::pending(states.changed());
    member.abort();
    leading.result().expect_err("it has stopped");
    assert_eq!(read.result(), Err(Refusal::Stopped));
    assert_eq!(changed.result(), Err(Refusal::Stopped));
    assert!(last.result().expect("a status").stopped);
    assert!(block_on(states.changed()).is_none());
}

/// Applications rely on these auto traits of the released types.
const _: () = {
    const fn is_shareable<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}
    is_shareable::<(Handle, Subscription, Replicated<Visits>, Proposal<Visits>)>();
};
