//! The rules of a restore that the store's swarm does not reach, because all its members respond
//! promptly and know the mark.

use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_kv::Command;
use raft_kv::restore::{MARK, Outcome, ProgramGate, Request};

use super::member::Member;

fn run(member: &mut Member<'_>, line: &str) -> String {
    let mut client = member.connect();
    member.run(&mut client, line)
}

/// Sends at most `count` commands.
fn advance(member: &mut Member<'_>, request: &mut Request, count: usize) -> Option<Outcome> {
    (0..count).find_map(|_| {
        let reply = run(member, &format!("'{}'", request.command().1.join("' '")));
        request.replied(reply.lines().last().filter(|line| *line != "$-1"))
    })
}

fn response(member: &Member<'_>, took_over: bool, doubtful: &[NodeId]) -> Command {
    let mut gate = ProgramGate::default();
    gate.observe(member.replica.state(), None);
    gate.response(took_over.then_some(Term(1)))
        .unwrap()
        .command(|| doubtful.to_vec())
}

#[test]
fn only_a_leader_that_has_taken_over_confirms_and_only_the_request_that_it_has_seen() {
    let mut member = Member::new();
    let mut request = Request::permanent(1);
    assert_eq!(advance(&mut member, &mut request, 10), None);
    let late = response(&member, true, &[]);
    // The program may start in this gap.
    run(&mut member, &format!("DEL {MARK}"));
    assert_eq!(advance(&mut member, &mut request, 10), None);
    member.propose(late);
    member.propose(response(&member, false, &[]));
    assert_eq!(advance(&mut member, &mut request, 10), None);
    member.propose(response(&member, true, &[NodeId(2), NodeId(3)]));
    assert_eq!(
        advance(&mut member, &mut request, 10),
        Some(Outcome::StoppedExcept("2, 3".to_owned()))
    );
}

#[test]
fn a_leader_waits_for_the_conditions_of_each_unfit_node_and_again_after_its_absence() {
    let mut gate = ProgramGate::default();
    let mut waits = |unfit: &[u64], seconds| {
        let now = Duration::from_secs(seconds);
        let timeout = Duration::from_secs(1);
        gate.awaits_conditions(unfit.iter().copied().map(NodeId), now, timeout)
    };
    assert!(!waits(&[], 0));
    assert!(waits(&[2], 1) && waits(&[2], 11) && !waits(&[2], 12));
    assert!(waits(&[2, 3], 13) && waits(&[2, 3], 23) && !waits(&[2, 3], 24));
    assert!(!waits(&[], 30) && waits(&[2], 35));
}

#[test]
fn a_restore_outlasts_the_wait_for_conditions() {
    let mut member = Member::new();
    let mut request = Request::temporary(1);
    let mut gate = ProgramGate::default();
    let timeout = Duration::from_secs(10);
    let mut now = Duration::ZERO;
    let outcome = loop {
        now += request.command().0;
        if let Some(outcome) = advance(&mut member, &mut request, 1) {
            break outcome;
        }
        gate.observe(member.replica.state(), None);
        let waits = gate.awaits_conditions([NodeId(2)], now, timeout);
        let is_polling = !request.command().0.is_zero();
        if let Some(response) = gate
            .response((!waits).then_some(Term(1)))
            .filter(|_| is_polling)
        {
            member.propose(response.command(Vec::new));
        }
    };
    assert_eq!((outcome, now.as_secs()), (Outcome::Stopped, 83));
}

#[test]
fn the_mark_expires_until_keys_may_have_been_written_and_never_afterwards() {
    let mut member = Member::new();
    let mut first = Request::permanent(1);
    let is_permanent = |member: &mut Member<'_>| run(member, &format!("TTL {MARK}")) == ":-1\r\n";
    assert_eq!(advance(&mut member, &mut first, 10), None);
    assert!(!is_permanent(&mut member));
    assert_eq!(
        advance(&mut member, &mut first, 1000),
        Some(Outcome::Ignored)
    );
    let [mut second, mut third] = [2, 3].map(Request::temporary);
    assert_eq!(advance(&mut member, &mut second, 10), None);
    assert_eq!(advance(&mut member, &mut third, 10), None);
    assert_eq!(
        advance(&mut member, &mut second, 10),
        Some(Outcome::Displaced)
    );
    member.propose(response(&member, true, &[]));
    assert!(is_permanent(&mut member));
}

#[test]
fn a_leader_that_cannot_commit_starts_its_program_only_if_there_was_never_a_restore() {
    let mut gate = ProgramGate::default();
    let raised = Term(1_700_000_000_000);
    gate.observe(Member::new().replica.state(), Some(Term(1)));
    assert!(!gate.start(Term(2), false) && !gate.start(raised, true));
    assert!(gate.start(Term(2), true));
}

#[test]
fn a_deposed_leader_does_not_confirm_a_request_of_a_later_term() {
    let mut member = Member::new();
    let mut request = Request::permanent(1);
    member.term = Term(2);
    assert_eq!(advance(&mut member, &mut request, 10), None);
    member.propose(response(&member, true, &[]));
    assert_eq!(advance(&mut member, &mut request, 10), None);
}

#[test]
fn a_request_times_out_after_the_stop_time_and_leaves_only_the_mark_of_an_unfinished_restore() {
    for (stop_time, is_unfinished) in [(0, false), (5, true)] {
        let mut member = Member::new();
        let mut request = Request::permanent(1);
        let mut gate = ProgramGate::default();
        if is_unfinished {
            run(&mut member, &format!("SET {MARK} 'restoring 2-0'"));
        }
        gate.allow_for(Duration::from_secs(stop_time));
        let mut waited = Duration::ZERO;
        let outcome = (0..10_000).find_map(|_| {
            gate.observe(member.replica.state(), None);
            if let Some(response) = gate.response(None) {
                member.propose(response.command(Vec::new));
            }
            waited += request.command().0;
            advance(&mut member, &mut request, 1)
        });
        assert_eq!(
            (outcome, waited.as_secs()),
            (Some(Outcome::TimedOut), stop_time + 30)
        );
        let lifetime = if is_unfinished { ":-1\r\n" } else { ":-2\r\n" };
        assert_eq!(run(&mut member, &format!("TTL {MARK}")), lifetime);
    }
}

#[test]
fn a_restore_of_0_1_6_gets_the_response_that_it_knows() {
    let mut member = Member::new();
    run(&mut member, &format!("SET {MARK} 'requested 2-0'"));
    member.propose(response(&member, false, &[]));
    assert_eq!(
        run(&mut member, &format!("GET {MARK}")),
        "$12\r\nstopping 2-0\r\n"
    );
}
