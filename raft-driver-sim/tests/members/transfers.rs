//! Leadership transfers, when the application must stop its work before another node may start.

use std::time::Duration;

use raft_core::config::Turn;
use raft_core::report::TransferRefusal;
use raft_core::{Config, NodeId, Options, Term};
use raft_driver_sim::cluster::Setup;
use raft_replica::member::{
    Admin, DriverHealth, Lane, ProgramState, Reply, TransferError, Work, takeover_wait,
};

use super::helpers::{
    Nodes, T, TIMEOUT, VOTERS, bootstrap, bootstrap_with, leader, lease_term, others, run_until,
    stats, view, write,
};

type Successor = Result<NodeId, TransferError>;

fn refused(reason: TransferRefusal) -> Successor {
    Err(TransferError::Refused(reason))
}

/// Sends a transfer request to a node, and waits for the final reply.
#[track_caller]
fn request(cluster: &mut Nodes, node: NodeId, request: Admin) -> Successor {
    let token = cluster.admin(node, request);
    let mut result = None;
    run_until(cluster, |cluster| {
        if let Some(Reply::Transfer(successor)) = cluster.reply(token) {
            result = Some(successor);
        }
        result.is_some()
    });
    result.unwrap()
}

#[track_caller]
fn transfer(cluster: &mut Nodes, node: NodeId, to: Option<NodeId>) -> Successor {
    request(cluster, node, Admin::Transfer(to))
}

/// Completes a transfer, as the application does once its work has stopped.
#[track_caller]
fn hand_over(cluster: &mut Nodes, node: NodeId, to: Option<NodeId>) -> Successor {
    request(cluster, node, Admin::HandOver(to, Work::Ended))
}

/// Waits for a leader that has had responses from both followers.
fn settled_leader(cluster: &mut Nodes) -> (NodeId, Term) {
    leader(cluster);
    cluster.run_for(T).unwrap();
    leader(cluster)
}

/// Moves the leadership to `node`, and returns its term.
fn make_leader(cluster: &mut Nodes, node: NodeId) -> Term {
    let (current, _) = settled_leader(cluster);
    if current != node {
        assert_eq!(hand_over(cluster, current, Some(node)), Ok(node));
    }
    let (current, term) = settled_leader(cluster);
    assert_eq!(current, node);
    term
}

fn with_stop_timeout(stop_timeout: Duration) -> Nodes {
    bootstrap_with(|settings| settings.stop_timeout = Some(stop_timeout))
}

#[test]
fn an_impossible_transfer_is_not_announced() {
    let mut cluster = with_stop_timeout(TIMEOUT);
    let (first, _) = settled_leader(&mut cluster);
    let unknown = refused(TransferRefusal::UnknownTarget);
    assert_eq!(transfer(&mut cluster, first, Some(NodeId(9))), unknown);
    assert!(!view(&cluster, first).handing_over);

    let [follower, _] = others(first);
    let not_leader = refused(TransferRefusal::NotLeader);
    assert_eq!(transfer(&mut cluster, follower, None), not_leader);
    assert_eq!(hand_over(&mut cluster, follower, None), not_leader);
}

#[test]
fn a_transfer_without_a_successor_is_cancelled() {
    let mut cluster = with_stop_timeout(TIMEOUT);
    let (first, term) = settled_leader(&mut cluster);
    transfer(&mut cluster, first, None).unwrap();
    for node in others(first) {
        cluster.admin(node, Admin::SetPaused(true));
    }
    cluster.run_for(2 * T).unwrap();
    let nobody = refused(TransferRefusal::NobodyAnswered);
    assert_eq!(transfer(&mut cluster, first, None), nobody);
    assert!(view(&cluster, first).handing_over);

    assert_eq!(hand_over(&mut cluster, first, None), nobody);
    assert!(!view(&cluster, first).handing_over);
    assert_eq!(lease_term(&cluster, first), Some(term));
}

#[test]
fn a_transfer_proceeds_without_the_application_after_the_stop_timeout() {
    let mut cluster = with_stop_timeout(4 * T);
    let (first, term) = settled_leader(&mut cluster);
    transfer(&mut cluster, first, None).unwrap();
    cluster.run_for(3 * T).unwrap();
    assert_eq!(lease_term(&cluster, first), Some(term));

    cluster.run_for(2 * T).unwrap();
    let (second, next) = leader(&mut cluster);
    assert!(second != first && next > term);
    assert!(!view(&cluster, second).tenure.unwrap().predecessor_stopped);
    assert!(!view(&cluster, first).handing_over);
}

#[test]
fn an_unfit_node_gets_no_lease_even_after_a_resume() {
    let mut cluster = bootstrap(&Setup::default());
    let (first, _) = settled_leader(&mut cluster);
    let [fit, unfit] = others(first);
    for node in [first, unfit] {
        cluster.admin(node, Admin::SetFit(false));
        cluster.admin(node, Admin::SetPaused(true));
        cluster.admin(node, Admin::SetPaused(false));
    }
    // The leader loses its quorum and steps down. The two unfit nodes are then a majority. One of
    // them may stand in as the leader to keep the log available, but it must not take a lease.
    cluster.set_paused(fit, true);
    cluster.partition(&[first]);
    cluster.run_for(4 * T).unwrap();
    cluster.heal(first);
    let has_lease = |cluster: &mut Nodes| {
        VOTERS
            .iter()
            .any(|node| lease_term(cluster, *node).is_some())
    };
    assert!(!cluster.run_until(8 * T, has_lease).unwrap());
    cluster.set_paused(fit, false);
    assert_eq!(settled_leader(&mut cluster).0, fit);
    assert!(!stats(&cluster, unfit).fit && !stats(&cluster, unfit).paused);
    assert!(stats(&cluster, fit).fit);

    // A transfer does not choose an unfit node either.
    let nobody = refused(TransferRefusal::NobodyAnswered);
    assert_eq!(hand_over(&mut cluster, fit, None), nobody);
    cluster.admin(unfit, Admin::SetFit(true));
    cluster.run_for(T).unwrap();
    assert_eq!(transfer(&mut cluster, fit, None), Ok(unfit));
}

#[test]
fn every_new_leader_waits_for_a_long_kill_delay() {
    let kill_delay = 10 * TIMEOUT;
    let mut cluster = bootstrap_with(|settings| settings.kill_delay = kill_delay);
    let is_waiting = |cluster: &Nodes, node| {
        let view = view(cluster, node);
        let now = cluster.local_time(node);
        view.tenure.unwrap().may_start > now && view.active_at(now).is_none()
    };
    let (first, _) = settled_leader(&mut cluster);
    assert!(takeover_wait(&cluster.settings_mut(first).config, kill_delay) > Duration::ZERO);
    assert!(is_waiting(&cluster, first));

    // This leader never started its work, but the work of an earlier leader may still be running.
    let second = hand_over(&mut cluster, first, None).unwrap();
    assert_eq!(leader(&mut cluster).0, second);
    assert!(is_waiting(&cluster, second));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn take_back_returns_the_leadership_to_the_most_preferred_node_in_ci() {
    let [last, second, preferred] = VOTERS;
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred, second]);
    // After a brief leadership, the preferred node would have to wait.
    cluster.run_for(Duration::from_secs(320)).unwrap();
    let term = make_leader(&mut cluster, last);
    run_until(&mut cluster, |cluster| {
        lease_term(cluster, preferred).is_some()
    });
    // No other node led in between.
    assert_eq!(lease_term(&cluster, preferred), term.next());
}

#[test]
fn without_take_back_a_leader_stays_although_another_node_has_priority() {
    let mut cluster = bootstrap_with(|settings| {
        let id = settings.config.id();
        let turn = Turn {
            index: 2 - id.0 as u8,
            of: 3,
        };
        let options = Options {
            turn,
            ..Options::default()
        };
        settings.config = Config::new(id, options).unwrap();
    });
    let term = make_leader(&mut cluster, VOTERS[0]);
    // Take-back would need ten election timeouts.
    cluster.run_for(12 * T).unwrap();
    assert_eq!(lease_term(&cluster, VOTERS[0]), Some(term));
}

/// The preferred node is cut off whenever a transfer to it begins.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_transfer_that_keeps_failing_is_tried_ever_more_rarely_in_ci() {
    let [first, other, preferred] = VOTERS;
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred]);
    make_leader(&mut cluster, first);
    cluster.admin(other, Admin::SetPaused(true));
    let mut attempts = Vec::new();
    while attempts.len() < 4 {
        let term = view(&cluster, first).term;
        for _ in 0..1_000_000 {
            cluster.step(cluster.now() + T).unwrap();
            if view(&cluster, first).tenure.is_none() {
                break;
            }
        }
        attempts.push(cluster.now());
        cluster.partition(&[preferred]);
        run_until(&mut cluster, |cluster| {
            lease_term(cluster, first) > Some(term)
        });
        cluster.partition(&[]);
    }
    for (pair, least) in attempts.windows(2).zip([20, 40, 80]) {
        let pause = pair[1].since(pair[0]);
        assert!((least * T..(least + 8) * T).contains(&pause), "{pause:?}");
    }
}

#[test]
fn a_preferred_node_must_respond_steadily_again_after_a_gap() {
    let [first, _, preferred] = VOTERS;
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred]);
    let term = make_leader(&mut cluster, first);
    for _ in 0..3 {
        cluster.run_for(7 * T).unwrap();
        cluster.set_cut(preferred, first, true);
        cluster.run_for(2 * T).unwrap();
        cluster.set_cut(preferred, first, false);
    }
    assert_eq!(lease_term(&cluster, first), Some(term));
    run_until(&mut cluster, |cluster| {
        lease_term(cluster, preferred).is_some()
    });
}

/// Lets `node` lead for `time`, and then transfer to `to`, as after an exit of its program. Returns
/// the seconds until it leads again.
fn absence_after(cluster: &mut Nodes, node: NodeId, time: Duration, to: NodeId) -> u64 {
    cluster.run_for(time).unwrap();
    assert_eq!(hand_over(cluster, node, Some(to)), Ok(to));
    let has_returned = |_: &u64| {
        cluster.run_for(Duration::from_secs(1)).unwrap();
        lease_term(cluster, node).is_some()
    };
    (0..1_000).find(has_returned).unwrap()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_preferred_node_that_leads_only_briefly_waits_ever_longer_under_any_leader_in_ci() {
    let [first, second, preferred] = VOTERS;
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred]);
    make_leader(&mut cluster, preferred);
    for (leads, successor, wait) in [
        (0, first, 10),
        (1, second, 20),
        (200, first, 40),
        (1, first, 80),
        // A long leadership resets the wait.
        (300, second, (10 * T).as_secs()),
        (1, first, 10),
    ] {
        let absence = absence_after(
            &mut cluster,
            preferred,
            T + Duration::from_secs(leads),
            successor,
        );
        assert!((wait..wait + 2).contains(&absence), "{absence} for {wait}");
    }
}

#[test]
fn a_node_that_yields_to_a_more_preferred_one_has_not_failed() {
    let [last, second, preferred] = VOTERS;
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred, second]);
    for _ in 0..4 {
        make_leader(&mut cluster, second);
        make_leader(&mut cluster, preferred);
    }
    make_leader(&mut cluster, last);
    cluster.run_for(13 * T).unwrap();
    assert!(lease_term(&cluster, second).is_some());
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_impaired_voter_succeeds_only_if_no_other_one_can_in_ci() {
    let faults: [fn(&mut Nodes, NodeId); 2] = [
        |cluster, node| cluster.disk(node).fill(64 << 10),
        |cluster, node| cluster.set_stalled(node, Lane::Apply, true),
    ];
    for (fault, impaired) in faults
        .into_iter()
        .flat_map(|fault| VOTERS.map(|id| (fault, id)))
    {
        let mut cluster = bootstrap(&Setup::default());
        let [first, second] = others(impaired);
        make_leader(&mut cluster, first);
        fault(&mut cluster, impaired);
        write(&mut cluster, first);
        for (from, to) in [(first, second), (second, first)] {
            cluster.run_for(8 * T).unwrap();
            assert_eq!(transfer(&mut cluster, from, None), Ok(to));
        }
        cluster.admin(second, Admin::SetPaused(true));
        cluster.run_for(4 * T).unwrap();
        let token = cluster.admin(first, Admin::Transfer(None));
        let mut reply = None;
        run_until(&mut cluster, |cluster| {
            reply = cluster.reply(token);
            reply.is_some()
        });
        let chosen = [
            Reply::TransferPending(impaired),
            Reply::Transfer(Ok(impaired)),
        ];
        assert!(chosen.contains(&reply.unwrap()));
    }
}

#[test]
fn work_that_fails_is_tried_on_every_host_before_any_gets_a_second_try() {
    let mut setup = Setup::default();
    setup.founders = 5;
    let mut cluster = bootstrap(&setup);
    let mut tried = Vec::new();
    for _ in 0..setup.founders {
        let (node, _) = settled_leader(&mut cluster);
        assert!(!tried.contains(&node), "{node} after {tried:?}");
        tried.push(node);
        cluster.admin(node, Admin::SetFit(false));
        hand_over(&mut cluster, node, None).unwrap();
        cluster.run_for(T).unwrap();
        cluster.admin(node, Admin::SetFit(true));
    }
}

#[test]
fn a_preferred_host_whose_program_has_failed_lets_the_next_one_finish_its_start() {
    let preferred = VOTERS[2];
    let report = |cluster: &mut Nodes, node, state| {
        let health = DriverHealth {
            program: Some(state),
            ..DriverHealth::default()
        };
        cluster.admin(node, Admin::SetHealth(health));
    };
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred]);
    make_leader(&mut cluster, preferred);
    for node in VOTERS {
        report(&mut cluster, node, ProgramState::Idle);
    }
    cluster.admin(preferred, Admin::SetFit(false));
    let next = hand_over(&mut cluster, preferred, None).unwrap();
    report(&mut cluster, next, ProgramState::Starting);
    cluster.run_for(2 * T).unwrap();
    cluster.admin(preferred, Admin::SetFit(true));
    cluster.run_for(60 * T).unwrap();
    assert_eq!(cluster.leader(), Some(next));
    report(&mut cluster, next, ProgramState::Working);
    run_until(&mut cluster, |cluster| {
        lease_term(cluster, preferred).is_some()
    });
}
