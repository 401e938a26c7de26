//! Replays, restarts and clones.

use std::assert_matches;

use quickcheck::{Arbitrary, Gen, TestResult};
use raft_core::message::TimeoutNow;
use raft_core::{Message, Term};
use raft_net::{DropReason, Opened, Transport};

use super::nodes::{A, B, encrypted, exchange_challenges, pair, plaintext, send_challenge};

const MESSAGE: Message = Message::TimeoutNow(TimeoutNow {
    term: Term(3),
    stopped: true,
});

fn is_message(opened: Opened<'_>) -> bool {
    matches!(opened, Opened::Message { .. })
}

#[test]
fn a_message_is_accepted_once_its_sender_has_learned_the_challenge() {
    let mut a = encrypted(A, 1);
    let mut b = encrypted(B, 2);
    let first = a.seal(B, Some(&MESSAGE)).to_vec();
    let Opened::Stale {
        from: A,
        answer: response,
    } = b.open(&first)
    else {
        panic!()
    };
    let response = response.to_vec();
    assert!(response.len() <= first.len());
    assert_eq!(a.open(&response), Opened::Empty { from: B });
    let second = a.seal(B, Some(&MESSAGE)).to_vec();
    assert!(is_message(b.open(&second)));
    // The response is accepted, and so is all later traffic.
    for _ in 0..3 {
        let response = b.seal(A, Some(&MESSAGE)).to_vec();
        assert!(is_message(a.open(&response)));
        let next = a.seal(B, Some(&MESSAGE)).to_vec();
        assert!(is_message(b.open(&next)));
    }
}

/// The sender encrypts all of these before it can learn the new challenge that its first frame
/// triggers.
#[test]
fn the_whole_first_burst_after_a_start_is_accepted() {
    let mut a = encrypted(A, 1);
    let mut b = encrypted(B, 2);
    send_challenge(&mut a, &mut b, B);
    let burst: Vec<_> = (0..3).map(|_| a.seal(B, Some(&MESSAGE)).to_vec()).collect();
    for datagram in &burst {
        assert!(is_message(b.open(datagram)));
    }
}

/// A leader and a follower that exchange one datagram each way between two renewals never lose one.
#[test]
fn renewals_lose_no_datagram_while_both_nodes_send() {
    let (mut a, mut b) = pair(encrypted);
    for turn in 0..20 {
        let request = a.seal(B, Some(&MESSAGE)).to_vec();
        assert!(is_message(b.open(&request)));
        let response = b.seal(A, Some(&MESSAGE)).to_vec();
        assert!(is_message(a.open(&response)));
        if turn % 2 == 0 {
            a.renew_challenge();
        }
        b.renew_challenge();
    }
}

/// A node that installs a snapshot forgets the members that were added after it, until it receives
/// those entries.
#[test]
fn a_peer_that_was_removed_and_added_again_is_accepted() {
    for seed in 0..100 {
        let mut a = encrypted(A, 1);
        let mut b = encrypted(B, seed);
        exchange_challenges(&mut a, &mut b);
        b.set_peers(&[]);
        b.set_peers(&[A]);
        send_challenge(&mut a, &mut b, B);
        let message = a.seal(B, Some(&MESSAGE)).to_vec();
        assert!(is_message(b.open(&message)), "seed {seed}");
    }
}

#[test]
fn two_renewals_make_recordings_stale() {
    for make in [encrypted, plaintext] {
        let (mut a, mut b) = pair(make);
        let recording = a.seal(B, Some(&MESSAGE)).to_vec();
        assert!(is_message(b.open(&recording)));
        b.renew_challenge();
        assert!(is_message(b.open(&recording)));
        b.renew_challenge();
        assert_matches!(b.open(&recording), Opened::Stale { from: A, .. });
    }
}

#[test]
fn a_restart_of_the_receiver_makes_recordings_stale() {
    let (mut a, _) = pair(encrypted);
    let recording = a.seal(B, Some(&MESSAGE)).to_vec();
    let mut restarted = encrypted(B, 3);
    assert_matches!(restarted.open(&recording), Opened::Stale { from: A, .. });
    exchange_challenges(&mut a, &mut restarted);
    assert_matches!(restarted.open(&recording), Opened::Stale { from: A, .. });
}

#[test]
fn a_restart_of_the_sender_makes_recordings_stale() {
    let (mut a, mut b) = pair(encrypted);
    let recording = a.seal(B, Some(&MESSAGE)).to_vec();
    let mut restarted = encrypted(A, 3);
    exchange_challenges(&mut restarted, &mut b);
    assert_matches!(b.open(&recording), Opened::Stale { from: A, .. });
    // The replay does not harm the restarted sender either.
    let next = restarted.seal(B, Some(&MESSAGE)).to_vec();
    assert!(is_message(b.open(&next)));
}

/// The receiver never got this datagram, or any other from the same process.
#[test]
fn undelivered_recordings_are_stale_after_a_restart_of_the_sender() {
    let mut a = encrypted(A, 1);
    let mut b = encrypted(B, 2);
    send_challenge(&mut a, &mut b, B);
    let recording = a.seal(B, Some(&MESSAGE)).to_vec();
    let mut restarted = encrypted(A, 3);
    exchange_challenges(&mut restarted, &mut b);
    assert_matches!(b.open(&recording), Opened::Stale { from: A, .. });
    let next = restarted.seal(B, Some(&MESSAGE)).to_vec();
    assert!(is_message(b.open(&next)));
}

/// Both processes of A get the datagrams of B, as behind one address.
#[test]
fn a_clone_is_reported_and_the_later_process_is_accepted() {
    let (mut a, mut b) = pair(encrypted);
    let mut clone = encrypted(A, 3);
    exchange_challenges(&mut clone, &mut b);
    send_challenge(&mut a, &mut b, B);
    let old = a.seal(B, Some(&MESSAGE)).to_vec();
    let new = clone.seal(B, Some(&MESSAGE)).to_vec();
    for _ in 0..3 {
        assert_eq!(b.open(&old), Opened::Dropped(DropReason::ClonedId));
        assert!(is_message(b.open(&new)));
    }
    // After the clone stops, the original is accepted again without a restart.
    for _ in 0..3 {
        b.renew_challenge();
    }
    send_challenge(&mut a, &mut b, B);
    let old = a.seal(B, Some(&MESSAGE)).to_vec();
    assert!(is_message(b.open(&old)));
}

/// Events between two nodes, 0 and 1, and an attacker who records all datagrams.
#[derive(Clone, Debug)]
enum Step {
    /// The node sends a message to the other one. The attacker records it.
    Seal(bool),
    /// The attacker delivers a recording, for the first time or again.
    Deliver(usize),
    Renew(bool),
    Restart(bool),
}

impl Arbitrary for Step {
    fn arbitrary(g: &mut Gen) -> Self {
        let node = bool::arbitrary(g);
        match u8::arbitrary(g) % 16 {
            0..6 => Step::Seal(node),
            6..13 => Step::Deliver(usize::arbitrary(g)),
            13..15 => Step::Renew(node),
            _ => Step::Restart(node),
        }
    }
}

struct Recording {
    to: usize,
    bytes: Vec<u8>,
    /// The state of the receiver when the frame was sent.
    run: u64,
    renewals: u64,
}

/// Two nodes without a key, which is faster and does not change the freshness.
struct World {
    nodes: [Transport; 2],
    runs: [u64; 2],
    renewals: [u64; 2],
    recordings: Vec<Recording>,
}

impl World {
    fn new() -> World {
        World {
            nodes: [plaintext(A, 0), plaintext(B, 1)],
            runs: [0, 0],
            renewals: [0, 0],
            recordings: Vec::new(),
        }
    }

    fn record(&mut self, to: usize, bytes: Vec<u8>) {
        self.recordings.push(Recording {
            to,
            bytes,
            run: self.runs[to],
            renewals: self.renewals[to],
        });
    }

    fn seal(&mut self, node: usize) {
        let bytes = self.nodes[node].seal([B, A][node], Some(&MESSAGE)).to_vec();
        self.record(1 - node, bytes);
    }

    fn restart(&mut self, node: usize) {
        self.runs[node] += 1;
        let seed = 2 * self.runs[node] + node as u64;
        self.nodes[node] = plaintext([A, B][node], seed);
    }

    fn renew(&mut self, node: usize) {
        self.renewals[node] += 1;
        self.nodes[node].renew_challenge();
    }

    /// Delivers a recording and the responses that follow.
    fn deliver(&mut self, index: usize) -> Result<(), String> {
        let recording = &self.recordings[index];
        let mut to = recording.to;
        let mut bytes = recording.bytes.clone();
        let old = recording.run != self.runs[to] || self.renewals[to] >= recording.renewals + 2;
        for responses in 0.. {
            let response = match self.nodes[to].open(&bytes) {
                Opened::Message { .. } | Opened::Empty { .. } if responses > 0 || !old => {
                    return Ok(());
                }
                Opened::Stale {
                    answer: response, ..
                } => response.to_vec(),
                other => return Err(format!("{other:?}, old: {old}, response {responses}")),
            };
            if response.len() > bytes.len() {
                return Err(format!(
                    "{} was the response to {}",
                    response.len(),
                    bytes.len()
                ));
            }
            if responses == 2 {
                return Err("responses without end".to_owned());
            }
            to = 1 - to;
            bytes = response.clone();
            self.record(to, response);
        }
        Ok(())
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        match *step {
            Step::Seal(node) => self.seal(usize::from(node)),
            Step::Deliver(index) if !self.recordings.is_empty() => {
                return self.deliver(index % self.recordings.len());
            }
            Step::Deliver(_) => {}
            Step::Renew(node) => self.renew(usize::from(node)),
            Step::Restart(node) => self.restart(usize::from(node)),
        }
        Ok(())
    }
}

testkit::seeded::properties! {
    /// No recording from before a restart of its receiver or from before two renewals is accepted.
    /// No response is longer than its cause, every exchange of responses ends, and no history locks
    /// a node out.
    fn no_replay_is_accepted_late_amplified_or_locks_out_a_peer(steps: Vec<Step>) -> TestResult {
        let mut world = World::new();
        for (index, step) in steps.iter().enumerate() {
            if let Err(error) = world.step(step) {
                return TestResult::error(format!("step {index}: {error}"));
            }
        }
        // A new message is accepted after at most three responses: both nodes learn the other's
        // challenge, and one more is needed after a restart.
        for _ in 0..2 {
            for node in [0, 1] {
                world.seal(node);
                let last = world.recordings.len() - 1;
                if let Err(error) = world.deliver(last) {
                    return TestResult::error(error);
                }
            }
        }
        let [a, b] = &mut world.nodes;
        let (to_b, to_a) = (a.seal(B, Some(&MESSAGE)).to_vec(), b.seal(A, Some(&MESSAGE)).to_vec());
        TestResult::from_bool(is_message(b.open(&to_b)) && is_message(a.open(&to_a)))
    }
}
