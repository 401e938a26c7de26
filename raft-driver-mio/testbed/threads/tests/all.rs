//! Runs whole nodes and their clients under many schedules of their threads, and checks what the
//! clients see.

mod clients;
mod cluster;

use std::thread;
use std::time::Duration;

use raft_driver_mio::Work;
use scheduler::{check, idle_time};

use clients::{History, Operation};
use cluster::{Cluster, Node};

/// Runs clients on `nodes`, and `meanwhile` on this thread.
fn run(nodes: &[Node], operations: &[&[Operation]], meanwhile: impl FnOnce()) -> History {
    let history = History::default();
    thread::scope(|scope| {
        for (node, operations) in nodes.iter().cycle().zip(operations) {
            scope.spawn(|| history.run_client(node, operations));
        }
        meanwhile();
    });
    history
}

const MIXED: &[&[Operation]] = &[Operation::ALL; 4];

#[test]
fn no_request_waits_for_a_timer() {
    // Far less than a heartbeat interval, after which a node would make up for a lost wakeup.
    const BATCH_DELAYS: Duration = Duration::from_millis(20);
    check(100, || {
        let cluster = Cluster::new(1);
        let nodes = cluster.start(true);
        let before = idle_time();
        let history = run(&nodes, MIXED, || ());
        assert!(idle_time() - before < BATCH_DELAYS, "a wakeup was lost");
        history.check_complete(&nodes[0]);
    });
}

#[test]
fn a_leader_reads_all_that_it_has_committed() {
    check(1_000, || {
        let cluster = Cluster::new(1);
        let nodes = cluster.start(true);
        let writes = Operation::WRITES;
        let reads = Operation::READS;
        let clients = [writes, writes, reads, reads, reads, reads];
        run(&nodes, &clients, || ()).check_complete(&nodes[0]);
    });
}

#[test]
fn clients_of_two_nodes_agree_during_a_snapshot_and_a_leadership_transfer() {
    check(30, || {
        let cluster = Cluster::new(2);
        let nodes = cluster.start(true);
        let history = run(&nodes, MIXED, || {
            for node in &nodes {
                // Only the leader can transfer leadership.
                let _ = (node.compact(), node.step_down());
            }
        });
        history.check_complete(&nodes[0]);
    });
}

#[test]
fn a_stop_releases_every_waiter_and_loses_no_acknowledged_command() {
    check(1_000, || {
        let cluster = Cluster::new(1);
        let nodes = cluster.start(true);
        let node = &nodes[0];
        let stopped = node.stopped();
        let mut changes = node.subscribe();
        let waiters = [
            thread::spawn(|| shuttle::future::block_on(stopped).expect("an orderly end")),
            thread::spawn(move || while changes.wait_changed(Duration::MAX).is_some() {}),
        ];
        // No client asks for the status. Unlike a real channel, shuttle's keeps its messages after
        // the receiver has gone, so that client would wait forever.
        let clients = [Operation::WRITES, Operation::READS].repeat(2);
        let history = run(&nodes, &clients, || {
            (0..scheduler::random() % 8).for_each(|_| _ = node.status());
            match scheduler::random() % 2 {
                0 => node.abort(),
                _ => node.shutdown(Work::Ended),
            }
            while node.try_wait(node.applied(), Duration::MAX).is_ok() {}
        });
        node.join().expect("an orderly end");
        for waiter in waiters {
            waiter.join().expect("no panic");
        }
        history.check(&cluster.start(false)[0]);
    });
}

/// A client that runs the node's turn may find any request in the queue, so it must hold no lock
/// that the request needs.
#[test]
fn a_stop_succeeds_on_the_thread_of_a_client() {
    check(300, || {
        let cluster = Cluster::new(1);
        let nodes = cluster.start(true);
        let clients = [&[Operation::SentByFirstPoll][..]; 4];
        run(&nodes, &clients, || {
            (0..scheduler::random() % 16).for_each(|_| thread::yield_now());
            nodes[0].shutdown(Work::Ended);
        });
        nodes[0].join().expect("an orderly end");
    });
}
