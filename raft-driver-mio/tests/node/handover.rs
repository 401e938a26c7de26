//! Hosts that must end their work before they give the leadership up.

use std::time::Duration;

use crate::common::cluster::{Cluster, leader, led, others, status};
use crate::common::{PATIENCE, wait_until};
use raft_driver_mio::raft_core::{LogIndex, LogPosition, NodeId, Term, TransferRefusal};
use raft_driver_mio::{Handle, Instant, Lost, Status, TransferError, Work, start, takeover_wait};

/// Three nodes whose hosts may take this long to end their work.
fn hosts(cluster: &Cluster, stop_timeout: Duration) -> Vec<Handle> {
    let settings = cluster.members.iter().map(|member| {
        let mut settings = member.settings(true);
        settings.stop_timeout = Some(stop_timeout);
        settings
    });
    settings
        .map(|settings| start(settings).expect("a node"))
        .collect()
}

fn three() -> Cluster {
    Cluster::bind(3, "127.0.0.1").expect("the loopback")
}

#[test]
fn a_transfer_waits_for_the_host_and_then_the_successor_starts_at_once() {
    let cluster = three();
    let nodes = hosts(&cluster, PATIENCE * 10);
    let (first, term) = leader(&nodes);
    let target = others(&nodes, &first).remove(0);
    let mut states = first.subscribe();
    wait_until("the target was heard", || {
        first.transfer(Some(target.id())) == Ok(target.id())
    });
    let asked = states.wait_for(PATIENCE, |status| status.handing_over);
    assert_eq!(asked.expect("an announcement").term, term);
    assert!(status(&first).handing_over);
    // The node leads and extends its lease for as long as its host needs.
    let lease = first.wait_lease(None, PATIENCE);
    let later = first.wait_lease(lease, PATIENCE);
    assert!(later > lease, "{later:?} is not after {lease:?}");
    assert_eq!(led(&first), Some(term));
    let again = TransferError::Refused(TransferRefusal::AlreadyStarted);
    assert_eq!(first.transfer(None), Err(again));

    assert_eq!(first.hand_over(None, Work::Ended), Ok(target.id()));
    assert_eq!(first.lease(), None);
    assert_eq!(first.wait_lease(None, Duration::ZERO), None);
    assert!(!first.latest().handing_over);
    let (second, next) = leader(&nodes);
    assert_eq!((second.id(), Some(next)), (target.id(), term.next()));
    let leadership = second.leadership().expect("a leadership");
    assert!(leadership.predecessor_stopped);
    assert!(leadership.may_start <= Instant::now());
}

#[test]
fn an_impossible_transfer_is_not_announced() {
    let cluster = three();
    let nodes = hosts(&cluster, PATIENCE * 10);
    let (first, _) = leader(&nodes);
    let refused = TransferError::Refused(TransferRefusal::UnknownTarget);
    assert_eq!(first.transfer(Some(NodeId(9))), Err(refused));
    assert!(!first.latest().handing_over);
    let follower = others(&nodes, &first).remove(0);
    let refused = TransferError::Refused(TransferRefusal::NotLeader);
    assert_eq!(follower.transfer(None), Err(refused));
    assert_eq!(follower.hand_over(None, Work::Ended), Err(refused));
}

#[test]
fn a_hand_over_without_a_successor_is_withdrawn() {
    let cluster = three();
    let nodes = hosts(&cluster, PATIENCE * 10);
    let (first, term) = leader(&nodes);
    let rest = others(&nodes, &first);
    wait_until("it is asked for", || first.transfer(None).is_ok());
    rest.iter()
        .for_each(|node| node.pause().expect("a running node"));
    let refused = Err(TransferError::Refused(TransferRefusal::NobodyAnswered));
    wait_until("both have said so", || first.transfer(None) == refused);
    assert!(first.latest().handing_over);
    assert_eq!(first.hand_over(None, Work::Ended), refused);
    assert!(!first.latest().handing_over);
    assert_eq!(led(&first), Some(term));
}

#[test]
fn the_leadership_ends_after_the_stop_timeout_of_the_host() {
    let cluster = three();
    let nodes = hosts(&cluster, Duration::from_millis(1));
    let (first, term) = leader(&nodes);
    first.transfer(None).expect("a transfer");
    // On a busy machine, the timeout of the other voter may have ended first.
    let rest = others(&nodes, &first);
    let (second, next) = leader(&rest);
    assert!(next > term);
    let leadership = second.leadership().expect("a leadership");
    assert!(!leadership.predecessor_stopped, "nobody said so");
    assert!(!first.latest().handing_over);
}

#[test]
fn an_unfit_node_is_not_elected_even_after_a_resume() {
    let cluster = three();
    let nodes = cluster.start();
    for node in &nodes[..2] {
        node.set_fit(false).expect("a running node");
        node.pause().expect("a running node");
        node.resume().expect("a running node");
    }
    let (first, _) = leader(&nodes);
    // An unfit node may have won before it knew that it is unfit. It then hands over.
    if first.id() != nodes[2].id() {
        wait_until("the fit one takes over", || {
            let _ = first.transfer(Some(nodes[2].id()));
            nodes[2].lease().is_some()
        });
    }
    assert!(!status(&nodes[0]).fit && !status(&nodes[0]).paused && status(&nodes[2]).fit);
    // The leader does not select an unfit successor.
    let nobody = TransferError::Refused(TransferRefusal::NobodyAnswered);
    wait_until("both have said so", || {
        nodes[2].hand_over(None, Work::Ended) == Err(nobody)
    });
    nodes[0].set_fit(true).expect("a running node");
    wait_until("it is asked again", || {
        nodes[2].transfer(None) == Ok(nodes[0].id())
    });
}

#[test]
fn every_new_leader_waits_for_a_long_kill_delay() {
    let cluster = three();
    let kill_delay = PATIENCE;
    let nodes: Vec<Handle> = cluster
        .members
        .iter()
        .map(|member| {
            let mut settings = member.settings(true);
            settings.kill_delay = kill_delay;
            start(settings).expect("a node")
        })
        .collect();
    let (first, _) = leader(&nodes);
    let wait = takeover_wait(first.config(), kill_delay);
    assert!(wait > Duration::ZERO);
    let may_start = |node: &Handle| node.leadership().expect("a leadership").may_start;
    assert!(may_start(&first) > Instant::now());
    assert_eq!(first.active(), None, "it leads, and must not start");
    assert!(!status(&first).active);
    // The leader has no work, but that of an earlier leader may still run.
    first.hand_over(None, Work::Ended).expect("a hand-over");
    let (second, _) = leader(&others(&nodes, &first));
    assert!(may_start(&second) > Instant::now());
    assert_eq!(second.active(), None);
}

#[test]
fn nodes_with_different_kill_delays_do_not_hear_each_other() {
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    let nodes: Vec<Handle> = [Duration::ZERO, PATIENCE]
        .into_iter()
        .zip(&cluster.members)
        .map(|(kill_delay, member)| {
            let mut settings = member.settings(true);
            settings.kill_delay = kill_delay;
            start(settings).expect("a node")
        })
        .collect();
    wait_until("both have said so", || {
        let dropped = |node| status(node).dropped.contains_key("other_timing");
        nodes.iter().all(dropped)
    });
    let mut settings = cluster.members[0].settings(true);
    settings.kill_delay = Duration::MAX;
    let error = start(settings).expect_err("too long");
    assert!(error.to_string().contains("--kill-delay"), "{error}");
}

/// Three nodes that prefer node 3, then node 2.
fn preferring(take_back: bool) -> (Cluster, Vec<Handle>) {
    let cluster = three();
    let start = |member: &crate::common::cluster::Member| {
        let mut settings = member.settings(true);
        settings.prefer = [3, 2].map(NodeId).into();
        settings.take_back = take_back;
        start(settings).expect("a node")
    };
    let nodes = cluster.members.iter().map(start).collect();
    (cluster, nodes)
}

/// The node that is preferred least leads. Returns its term.
fn misplaced(nodes: &[Handle]) -> Term {
    let (first, _) = leader(nodes);
    let other = nodes[0].id();
    if first.id() != other {
        wait_until("the least preferred leads", || {
            let leading = nodes.iter().find(|node| node.lease().is_some());
            leading.is_some_and(|node| node.hand_over(Some(other), Work::Ended) == Ok(other))
        });
    }
    leader(&nodes[..1]).1
}

#[test]
fn the_option_take_back_returns_the_leadership() {
    let (_cluster, nodes) = preferring(true);
    let term = misplaced(&nodes);
    wait_until("the most preferred leads again", || {
        led(&nodes[2]) > Some(term)
    });
    // No other node led in between.
    assert_eq!(led(&nodes[2]), term.next());
}

#[test]
fn without_the_option_take_back_a_leader_stays() {
    let (_cluster, nodes) = preferring(false);
    misplaced(&nodes);
    // Wait longer than the take-back would need.
    let lasts = nodes[0].config().election_timeout() * 12;
    let mut states = nodes[0].subscribe();
    let lost = states.wait_for(lasts, |status| status.leadership.is_none());
    assert!(lost.is_none(), "{lost:?}");
}

#[test]
fn a_preferred_node_that_cannot_win_is_asked_again_later() {
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    let start = |member: &crate::common::cluster::Member| {
        let mut settings = member.settings(true);
        settings.prefer = vec![NodeId(2)];
        // This test waits for 25 election timeouts, and no further election disturbs it.
        settings.options.election_timeout /= 2;
        settings.take_back = true;
        start(settings).expect("a node")
    };
    let one = start(&cluster.members[0]);
    // The node refuses its vote to a shorter log, so the preferred node cannot win.
    let last_log = LogPosition {
        term: Term(1),
        index: LogIndex(1),
    };
    one.log_tail_moved(last_log).expect("a running node");
    let _preferred = start(&cluster.members[1]);
    let mut states = one.subscribe();
    let gave_way = |term: Term| {
        move |status: &Status| {
            let given = |lost: &Lost| lost.term >= term && lost.reason == "transfer";
            status.lost.as_ref().is_some_and(given)
        }
    };
    let lost = states.wait_for(PATIENCE, gave_way(Term(0)));
    let lost = lost.and_then(|status| status.lost).expect("a try").term;
    let (_, term) = leader(std::slice::from_ref(&one));
    assert!(term > lost);
    // The first attempt took less time than this.
    let lasts = one.config().election_timeout() * 13;
    let again = states.wait_for(lasts, gave_way(term));
    assert!(again.is_none(), "{again:?}");
}

#[test]
fn a_preferred_node_must_be_a_voter() {
    let cluster = three();
    for prefer in [vec![NodeId(9)], vec![NodeId(1), NodeId(1)]] {
        let mut settings = cluster.members[0].settings(true);
        settings.prefer = prefer;
        let error = start(settings).expect_err("nobody");
        assert!(error.to_string().contains("--prefer"), "{error}");
    }
    let mut settings = cluster.members[0].settings(true);
    settings.take_back = true;
    let error = start(settings).expect_err("nobody is preferred");
    assert!(error.to_string().contains("--prefer"), "{error}");
}
