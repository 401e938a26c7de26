//! A `Caller` keeps commands in order and enforces its limits, even if requests are lost,
//! duplicated or delayed.

use std::assert_matches;

use raft_replica::member::News;
use raft_replica::{Caller, MAX_COMMAND, Prepared};

use super::*;

pub(super) const PATIENCE: Duration = Duration::from_secs(2);
pub(super) const START: Duration = Duration::ZERO;

/// A list of numbers. The string in a command pads its size, and a command without any counts as a
/// deletion.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Notes(Vec<usize>);

impl StateMachine for Notes {
    type Command = (usize, String);
    type Answer = ();

    fn apply(&mut self, (number, _): Self::Command, _: &At) {
        self.0.push(number);
    }

    fn shrinks((_, padding): &Self::Command) -> bool {
        padding.is_empty()
    }
}

fn note(number: usize, size: usize) -> Prepared<Notes> {
    Prepared::new(&(number, "x".repeat(size))).unwrap()
}

pub(super) struct Member<S: Storage> {
    pub(super) replica: Replica<S>,
    pub(super) caller: Caller<S>,
}

impl<S: Storage> Member<S> {
    pub(super) fn bootstrap(id: u64, state: S) -> Self {
        let mut replica = Replica::open(state).unwrap();
        replica.found().unwrap();
        let caller = Caller::new(NodeId(id), &replica, id << 32, PATIENCE, START);
        Member { replica, caller }
    }

    /// Applies a request as the leader of members 1 and 2 would have proposed it.
    pub(super) fn commit(&mut self, request: &[u8]) -> Result<Vec<Outcome<S::Answer>>, ApplyError> {
        let members = [1, 2].map(NodeId);
        let stamp = Stamp {
            version: self.replica.known_to(members),
            ..at(0)
        };
        let next = position(self.replica.applied().index.0 as usize + 1);
        let outcomes = self.replica.apply(next, &stamp.entry(request))?;
        self.caller.follow(&self.replica, members);
        self.caller.receive(&outcomes);
        Ok(outcomes)
    }

    pub(super) fn requests(&mut self, now: Duration) -> Vec<Vec<u8>> {
        std::iter::from_fn(|| self.caller.request(now)).collect()
    }

    pub(super) fn settle(&mut self, now: Duration) {
        while let Some(request) = self.caller.request(now) {
            self.commit(&request).unwrap();
        }
    }
}

fn opened() -> Member<Notes> {
    let mut member = Member::bootstrap(1, Notes::default());
    member.settle(START);
    member
}

#[test]
fn a_small_command_does_not_overtake_a_large_one() {
    let mut member = opened();
    for (number, size) in [600_000, 600_000, 1].into_iter().enumerate() {
        member.caller.submit(note(number, size), START).unwrap();
    }
    member.settle(START);
    assert_eq!(member.replica.state().0, [0, 1, 2]);
}

#[test]
fn commands_keep_their_order_while_requests_are_lost_repeated_and_delayed() {
    fn holds(steps: Vec<(u8, usize)>) -> bool {
        let mut member = opened();
        let mut sent = Vec::<Vec<u8>>::new();
        let mut count = 0;
        for (step, which) in steps {
            match step % 5 {
                0 => member.caller.repeat(),
                1 | 2 if !sent.is_empty() => {
                    member.commit(&sent[which % sent.len()]).unwrap();
                }
                _ => {
                    member.caller.submit(note(count, 1), START).unwrap();
                    count += 1;
                }
            }
            sent.extend(member.requests(START));
        }
        member.settle(PATIENCE);
        member.replica.state().0.iter().copied().eq(0..count)
    }
    testkit::seeded::check(100, 100, holds as fn(_) -> bool);
}

#[test]
fn commands_in_any_order_fill_a_window_and_then_share_a_request() {
    let mut member = opened();
    let mut sent = Vec::new();
    for number in 0..7 {
        member
            .caller
            .submit(note(number, 1).in_any_order(), START)
            .unwrap();
        sent.extend(member.requests(START));
    }
    assert_eq!(sent.len(), 4);
    member.commit(&sent[2]).unwrap();
    let shared = member.caller.request(START).unwrap();
    member.commit(&shared).unwrap();
    assert_eq!(member.replica.state().0, [2, 4, 5, 6]);
}

#[test]
fn the_timeout_doubles_with_each_retry_up_to_a_limit() {
    let mut member = opened();
    assert_eq!(member.caller.deadline(), None);
    member.caller.submit(note(0, 1), START).unwrap();
    let sends = |time: &u32| !member.requests(PATIENCE * *time).is_empty();
    let times: Vec<u32> = (0..100).filter(sends).collect();
    assert_eq!(times, [0, 1, 3, 7, 15, 31, 63, 95]);
}

#[test]
fn a_full_disk_refuses_commands_for_a_second_or_until_the_leader_changes() {
    let mut caller = opened().caller;
    let second = Duration::from_secs(1);
    caller.disk_is_full(START);
    assert_eq!(caller.submit(note(0, 1), second / 2), Err(Refusal::Full));
    caller.submit(note(0, 1), second).unwrap();
    caller.disk_is_full(second);
    caller.repeat();
    caller.submit(note(0, 1), second).unwrap();
}

#[test]
fn a_full_disk_releases_the_results_that_have_arrived() {
    let mut member = opened();
    let size = |member: &Member<Notes>| {
        let mut image = Vec::new();
        member.replica.image().unwrap()(&mut image).unwrap();
        image.len()
    };
    for number in 0..100 {
        member.caller.submit(note(number, 1), START).unwrap();
    }
    member.settle(START);
    let before = size(&member);
    member.caller.disk_is_full(START);
    member.settle(START);
    // Each cached result took one byte for its number and one for its content.
    assert!(size(&member) <= before - 200);
    member.caller.disk_is_full(START);
    assert_eq!(
        member.caller.request(START),
        None,
        "it would fill the disk further"
    );
}

#[test]
fn commands_and_their_sum_have_limits() {
    let mut caller = opened().caller;
    let refused = caller.submit(note(0, MAX_COMMAND), START);
    assert_matches!(refused, Err(Refusal::TooLarge { .. }));
    let large = note(0, 4 << 20);
    let tickets = [(); 4].map(|()| caller.submit(large.clone(), START).unwrap());
    caller.request(START).unwrap();
    assert!(!caller.withdraw(tickets[0]) && !caller.has_room());
    assert!(caller.withdraw(tickets[3]) && caller.has_room());
}

#[test]
fn a_stop_tells_whether_each_command_may_have_run() {
    let mut caller = opened().caller;
    let sent = caller.submit(note(0, 1), START).unwrap();
    caller.request(START).unwrap();
    let unsent = caller.submit(note(1, 1), START).unwrap();
    caller.stop(Refusal::Removed);
    assert_eq!(caller.give_up(sent), Err(CommandError::Unknown(Some(sent))));
    assert_eq!(
        caller.give_up(unsent),
        Err(CommandError::Refused(Refusal::Removed))
    );
    assert_eq!(caller.request(PATIENCE), None);
}

/// Whatever can end a command without its result, or make the caller forget that it was sent.
#[derive(Clone, Copy, Debug)]
enum Setback {
    Timeout,
    NewLeader,
    /// A deletion takes its place on a full disk.
    Displaced,
    TooLarge,
    SessionExpired,
    GivenUp,
    Abandoned,
    Stopped,
}

/// Whether a command is reported as refused during or after these setbacks.
fn is_refused_after(setbacks: [Setback; 3], is_sent: bool) -> bool {
    let mut member = Member::bootstrap(1, Notes::default());
    let opening = member.caller.request(START).unwrap();
    // Without a session, the caller sends no command.
    let opened = is_sent.then(|| member.commit(&opening).unwrap());
    let ticket = member.caller.submit(note(0, 1), START).unwrap();
    let bytes = member.requests(START).concat().len();
    let mut results = Vec::new();
    let mut now = START;
    for setback in setbacks {
        let caller = &mut member.caller;
        match setback {
            Setback::Timeout => {
                now += 8 * PATIENCE;
                caller.request(now);
            }
            Setback::NewLeader => caller.repeat(),
            Setback::Displaced => {
                now += 8 * PATIENCE;
                let _ = caller.submit(note(1, 0), now);
                caller.disk_is_full(now);
                caller.request(now);
            }
            Setback::TooLarge => News::TooLarge(bytes).pass_to(caller, now),
            Setback::SessionExpired => {
                if let Some(&[Outcome::Opened { session, .. }]) = opened.as_deref() {
                    caller.receive(&[Outcome::Forgotten { session }]);
                }
            }
            Setback::GivenUp => results.push(caller.give_up(ticket)),
            Setback::Abandoned => results.push(caller.abandon(ticket)),
            Setback::Stopped => caller.stop(Refusal::Stopped),
        }
    }
    results.push(member.caller.give_up(ticket));
    results
        .iter()
        .any(|result| matches!(result, Err(CommandError::Refused(_))))
}

/// A client repeats a refused command, which would run twice if its request is still committed.
#[test]
fn after_any_three_setbacks_a_command_is_refused_exactly_if_it_was_never_sent() {
    use Setback::*;

    let all = [
        Timeout,
        NewLeader,
        Displaced,
        TooLarge,
        SessionExpired,
        GivenUp,
        Abandoned,
        Stopped,
    ];
    for number in 0..all.len().pow(3) {
        let setbacks = [0, 1, 2].map(|place| all[number / all.len().pow(place) % all.len()]);
        for is_sent in [false, true] {
            assert_eq!(
                is_refused_after(setbacks, is_sent),
                !is_sent,
                "{setbacks:?}"
            );
        }
    }
}

#[test]
fn a_command_after_a_long_pause_gets_a_new_session() {
    let mut member = opened();
    let late = at(7_200);
    let other = Session::<Notes>::new(None, 9).request().unwrap();
    member
        .replica
        .apply(position(2), &late.entry(&other))
        .unwrap();
    let ticket = member.caller.submit(note(0, 1), late.time).unwrap();
    member.settle(late.time);
    assert_eq!(member.caller.answer(ticket), Some(Ok(())));
}

#[test]
fn an_idle_member_raises_the_version_though_its_requests_are_lost() {
    let mut member = Member::bootstrap(1, New::default());
    assert_eq!(member.requests(START).len(), 1);
    member.settle(PATIENCE);
    assert_eq!(member.replica.version(), 1, "member 2 has never started");
    assert_eq!(member.caller.deadline(), None);
    member.commit(&opening::<New>(2)).unwrap();
    assert_eq!(member.requests(PATIENCE).len(), 1);
    member.settle(2 * PATIENCE);
    assert_eq!(member.replica.version(), 2);
    assert_eq!(member.caller.deadline(), None);
}

fn opening<S: StateMachine>(id: u64) -> Vec<u8> {
    Session::<S>::new(Some(NodeId(id)), 7).request().unwrap()
}

#[test]
fn the_version_of_the_latest_binary_of_each_member_is_used() {
    let mut member = Member::bootstrap(1, New::default());
    // Member 2 is downgraded again.
    member.commit(&opening::<New>(2)).unwrap();
    member.commit(&opening::<Old>(2)).unwrap();
    member.settle(START);
    // A request from this member's previous binary arrives late.
    member.commit(&opening::<Old>(1)).unwrap();
    member.settle(START);
    assert_eq!(member.replica.version(), 1);
    member.commit(&opening::<New>(2)).unwrap();
    member.settle(START);
    assert_eq!(member.replica.version(), 2);
}

#[test]
fn an_initial_member_with_a_different_state_stops_and_both_sides_report_it() {
    let mut first = Member::bootstrap(1, List(vec![1, 2]));
    let mut second = Member::bootstrap(2, List(vec![2, 1]));
    let openings = [&mut first, &mut second].map(|member| member.caller.request(START).unwrap());
    let member = NodeId(1);
    assert_eq!(
        second.commit(&openings[0]),
        Err(ApplyError::FoundersDiffer { member })
    );
    first.commit(&openings[0]).unwrap();
    let member = NodeId(2);
    assert_eq!(
        first.commit(&openings[1]).unwrap()[0],
        Outcome::FoundersDiffer { member }
    );
    assert!(first.replica.found().is_err());
}

#[test]
fn the_leader_skips_its_check_only_for_commands_that_round_trip_exactly() {
    use raft_replica::member::Input;

    /// It deserializes in a different order, as a `HashSet` may.
    #[derive(Clone, Default, Serialize, Deserialize)]
    #[serde(from = "std::collections::BTreeSet<u16>")]
    struct Set(Vec<u16>);

    impl From<std::collections::BTreeSet<u16>> for Set {
        fn from(set: std::collections::BTreeSet<u16>) -> Set {
            Set(set.into_iter().collect())
        }
    }

    impl StateMachine for Set {
        type Command = Set;
        type Answer = ();

        fn apply(&mut self, _: Set, _: &At) {}
    }

    let mut member = Member::bootstrap(1, Set::default());
    member.settle(START);
    let mut input = |items| {
        let command = Prepared::new(&Set(items)).unwrap().in_any_order();
        member.caller.submit(command, START).unwrap();
        Input::from_caller(&mut member.caller, START).unwrap()
    };
    assert_matches!(input(vec![1, 2]), Input::Checked(_));
    assert_matches!(input(vec![2, 1]), Input::Request(_));
}

#[test]
fn a_command_that_is_abandoned_on_a_removed_member_is_not_sent_to_its_next_leader() {
    let mut member = opened();
    let [abandoned, _] = [0, 1].map(|number| member.caller.submit(note(number, 1), START).unwrap());
    let _lost = member.requests(START);
    member.caller.stop(Refusal::Removed);
    member.caller.abandon(abandoned).unwrap_err();
    News::Rejoining.pass_to(&mut member.caller, START);
    member.caller.repeat();
    member.settle(START);
    assert_eq!(member.replica.state().0, [1]);
}
