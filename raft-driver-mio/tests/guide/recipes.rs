//! Runs the code of the recipes.

use std::assert_matches;

use raft_driver_mio::{Start, Work, replicate};

use crate::common::cluster::Cluster;
use crate::common::executor::block_on;
use crate::common::wait_until;

include!("timers.rs");
include!("feed.rs");
include!("own_write.rs");
include!("idempotency.rs");

#[test]
fn the_document_shows_the_tested_code() {
    let code = [
        include_str!("timers.rs"),
        include_str!("feed.rs"),
        include_str!("own_write.rs"),
        include_str!("idempotency.rs"),
    ];
    super::assert_shows(include_str!("../../docs/reference/recipes.md"), &code);
}

fn stop(node: &raft_driver_mio::Handle) {
    node.shutdown(Work::Ended);
    node.join().expect("an orderly stop");
}

/// Runs a test on three nodes, which grow from one.
fn on_three_nodes<S>(test: impl FnOnce(&[Replicated<S>; 3]))
where
    S: raft_driver_mio::Storage + Default + Send + Sync + 'static,
    S::Command: Send,
    S::Answer: Send + Sync,
{
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let start = |index: usize, alone| {
        let mut settings = cluster.members[index].settings(false);
        settings.alone = alone;
        settings.peers.retain(|_| !alone);
        replicate(settings.with_start(Start::Auto), S::default()).expect("a node")
    };
    let only = start(0, true);
    only.read(|_| ()).expect("a cluster of one");
    stop(&only);
    let nodes = [0, 1, 2].map(|index| start(index, false));
    for member in &cluster.members[1..] {
        let change = nodes[0].add_voter(member.id, member.address().into());
        change.wait(Duration::from_secs(600)).expect("it votes");
    }
    test(&nodes);
    nodes.iter().for_each(|node| stop(node));
}

#[test]
fn a_claim_ends_by_itself() {
    on_three_nodes::<Claims>(|[first, second, _]| {
        let take = |job, time| ClaimCommand::Take { job, time };
        assert_eq!(first.propose(take(1, Duration::MAX)), Ok(true));
        assert_eq!(second.propose(take(1, Duration::ZERO)), Ok(false));
        assert_eq!(
            second.propose(take(2, Duration::from_millis(300))),
            Ok(true)
        );
        wait_until("the claim has ended", || {
            second.peek(|state| state.0.len() == 1)
        });
    });
}

#[test]
fn a_client_resumes_the_feed_and_reads_its_own_write_on_other_nodes() {
    on_three_nodes::<Feed>(|[first, second, third]| {
        let event = |number, text: &str| (number, text.to_owned());
        first.propose("a".to_owned()).expect("a result");
        assert_eq!(
            block_on(events_after(first, 0)).ok(),
            Some(vec![event(1, "a")])
        );
        stop(first);
        let written = second.propose("b".to_owned()).expect("a result");
        assert_eq!(
            block_on(newest_since(third, written)).ok(),
            Some(Some(event(2, "b")))
        );
        assert_eq!(
            block_on(events_after(third, 1)).ok(),
            Some(vec![event(2, "b")])
        );
        (0..1_000).for_each(|_| _ = third.try_propose(String::new()));
        third.propose(String::new()).expect("a result");
        assert!(block_on(events_after(third, 2)).is_err());
    });
}

#[test]
fn a_request_that_is_repeated_on_another_node_creates_one_job() {
    on_three_nodes::<Jobs>(|[first, second, third]| {
        let submit = |key: &str, job: &str| Submit {
            key: key.to_owned(),
            job: job.to_owned(),
        };
        assert_eq!(first.propose(submit("k", "print")), Ok(Ok(0)));
        assert_eq!(second.propose(submit("k", "print")), Ok(Ok(0)));
        assert_matches!(second.propose(submit("k", "scan")), Ok(Err(_)));
        assert_eq!(third.propose(submit("l", "print")), Ok(Ok(1)));
    });
}
