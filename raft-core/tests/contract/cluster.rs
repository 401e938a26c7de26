//! Properties of a cluster. Messages arrive in any order, several times or never. Nodes crash
//! between any two actions.

use super::arbitrary::{Choice, check, options};
use crate::common::*;

/// A cluster whose clock does not advance. Its queue keeps all messages, and each may arrive at any
/// time.
fn cluster_without_time(setup: u8) -> Cluster {
    let n = u64::from(setup % 5) + 1;
    // All nodes must have the same protocol. Some clusters have a witness.
    let protocol = options(setup).protocol;
    let mut cluster = Cluster::with(n, |id| Options {
        protocol,
        witness: id == 1 && setup.is_multiple_of(3),
        ..Options::default()
    });
    cluster.checks_leases = false;
    cluster
}

/// The event for a choice, and the node that it happens to.
fn choose(cluster: &Cluster, n: u64, (kind, a, b, c): Choice) -> Option<(u64, Event)> {
    let id = u64::from(a) % n + 1;
    let event = match kind % 16 {
        0..=3 => {
            let mut timers = Timer::ALL.into_iter().cycle().skip(usize::from(b)).take(3);
            timers.find_map(|timer| {
                let number = cluster.node(id).raft.armed(timer)?;
                Some(Event::TimerFired { timer, number })
            })?
        }
        4 if b < 64 => Event::TransferLeadership {
            to: Some(NodeId(u64::from(b) % 5 + 1)),
            stopped: false,
        },
        5 if b < 32 => Event::LogTailMoved(log(1, u64::from(c % 3))),
        6 if b < 32 && c % 2 == 0 => Event::Pause,
        6 if b < 32 => Event::Resume,
        _ => {
            // Mostly a recent message, sometimes an old one.
            let age = usize::from(b);
            let age = if c < 200 { age % 8 } else { age * 7 };
            let newest = cluster.queue.len().checked_sub(1)?;
            let (from, to, message) = cluster.queue[newest - age % (newest + 1)];
            let from = NodeId(from);
            return Some((to, Event::Receive { from, message }));
        }
    };
    Some((id, event))
}

/// Steps a cluster through a run. The cluster asserts that no term has two leaders.
fn run(setup: u8, choices: impl IntoIterator<Item = (Choice, u8)>) -> Cluster {
    let mut cluster = cluster_without_time(setup);
    let n = u64::from(setup % 5) + 1;
    for (choice, crash) in choices {
        let Some((id, event)) = choose(&cluster, n, choice) else {
            continue;
        };
        let crashes = crash < 16;
        let first = if crashes {
            usize::from(crash % 8)
        } else {
            usize::MAX
        };
        let actions = cluster.step_and_crash(id, event.clone(), first);
        let impossible = dropped(&actions) == Some(DropReason::Impossible);
        assert!(!impossible || expected(&event), "{event:?}");
    }
    cluster
}

/// Whether correct nodes may send a message that its receiver drops as impossible. The vote request
/// of a transfer target may reach another leader than the one that asked the target. A refusal has
/// the term of its sender, and the receiver may have reached that term in another way.
fn expected(event: &Event) -> bool {
    match event {
        Event::Receive { message, .. } => match message {
            Message::RequestVote(m) => m.leadership_transfer,
            Message::RequestVoteResponse(m) => !m.vote_granted,
            Message::HeartbeatResponse(m) => !m.success,
            _ => false,
        },
        _ => false,
    }
}

#[test]
fn a_term_has_at_most_one_leader() {
    fn property(setup: u8, choices: Vec<(Choice, u8)>) {
        run(setup, choices);
    }
    check(600, 400, property as fn(u8, Vec<(Choice, u8)>));
}

// Without it: the property above may hold only because the runs elect no leader.
#[test]
fn the_runs_elect_many_leaders() {
    let mut rng = SplitMix64(1);
    let mut leaders = [0; 5];
    for setup in 0..100u8 {
        let choices = (0..400).map(|_| {
            let [kind, a, b, c, crash, ..] = rand_core::Rng::next_u64(&mut rng).to_le_bytes();
            ((kind, a, b, c), crash)
        });
        leaders[usize::from(setup % 5)] += run(setup, choices).leaders.len();
    }
    assert!(leaders.iter().all(|elected| *elected >= 20), "{leaders:?}");
}

// This cluster has a clock. It fails the test if a node gains leadership while another node has a
// valid lease.
#[test]
fn leases_never_overlap_and_a_healed_cluster_has_a_leader() {
    fn property(n: u8, seed: u8, choices: Vec<Choice>) {
        let n = u64::from(n % 5) + 1;
        let mut cluster = Cluster::seeded(n, u64::from(seed));
        for (kind, a, b, time) in choices {
            let a = u64::from(a) % n + 1;
            let b = u64::from(b) % n + 1;
            match kind % 8 {
                0 => cluster.cut(a, b),
                1 => cluster.cut_one_way(a, b),
                2 => cluster.restart(a),
                3 => cluster.transfer(a, b, false),
                4 => cluster.heal(),
                5 => cluster.duplicate_reversed(),
                6 => cluster.lose_all(),
                _ => {
                    let event = if b % 2 == 0 {
                        Event::Pause
                    } else {
                        Event::Resume
                    };
                    let _ = cluster.step(a, event);
                }
            }
            cluster.run(HEARTBEAT * u32::from(time) / 16);
        }
        cluster.heal();
        for id in 1..=n {
            let _ = cluster.step(id, Event::Resume);
        }
        cluster.run(20 * T);
        let leading = cluster.leading();
        assert_eq!(leading.len(), 1);
        assert_eq!(cluster.lease_holders(), leading);
        for id in 1..=n {
            assert_eq!(cluster.node(id).known_leader(), Some(leading[0]));
        }
    }
    check(150, 60, property as fn(u8, u8, Vec<Choice>));
}
