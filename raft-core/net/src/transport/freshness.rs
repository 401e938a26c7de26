//! Replay protection by challenge and echo, which needs neither synchronized clocks nor sessions.
//!
//! Each frame carries the sender's challenge for the receiver, and echoes the receiver's latest
//! challenge. A frame is *fresh* if it echoes our current or previous challenge, and *stale*
//! otherwise. Only a fresh frame changes the state here, so a replay cannot bring back an old
//! challenge or an earlier process of the peer.
//!
//! A *run* is one process of a node, identified by its boot id.
//!
//! A stale frame gets an empty response with the current challenge, so that a live sender can
//! retry. A fresh empty one gets a response only after a silence, so a replay triggers at most two.
//! A frame that is held back acts like a slow one, and can delay an election by one election
//! timeout.

use raft_core::NodeId;

use super::frame::{Body, BootId, Challenge};

/// The echo of a sender that has not learned a challenge yet. No real challenge has this value.
const NONE: Challenge = [0; 8];
/// How many earlier runs of each peer are remembered, in order to detect clones.
const FORMER_RUNS: usize = 4;

/// The challenges between this node and its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Freshness {
    /// Ascending by id.
    peers: Vec<Peer>,
    /// The challenge from which that of the next new peer is derived, or `NONE`.
    latest: Challenge,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Peer {
    id: NodeId,
    /// Our challenge to this peer.
    current: Challenge,
    /// Our previous challenge, which is still valid, or `NONE`.
    previous: Challenge,
    /// Whether `previous` was issued before the peer's current run was first heard. It is then
    /// accepted only from that run.
    previous_is_older: bool,
    /// A challenge that was sent only to the address of a [trial](crate::detour), or `NONE`. It is
    /// later than `current`, so that the peer adopts it, and it expires with the next renewal.
    trial: Challenge,
    /// Whether the latest fresh frame has echoed the trial challenge.
    echoes_trial: bool,
    /// The latest of all our challenges to this peer.
    issued: Challenge,
    /// The peer's latest challenge to us, taken from a fresh frame, or `NONE`.
    peer_challenge: Challenge,
    /// The peer's current run. `None` until the peer is heard.
    run: Option<BootId>,
    /// The runs that have been superseded, most recent first.
    former: [Option<BootId>; FORMER_RUNS],
    /// Whether the current run has sent a fresh frame since the last renewal.
    heard: bool,
}

/// The result of checking an authenticated frame for freshness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Fresh,
    Stale,
    /// Fresh, but from a superseded run, so two live processes are using this node id.
    Cloned,
}

impl Freshness {
    /// Replaces the set of peers. Peers that remain keep their challenges and runs.
    pub(super) fn set_peers(&mut self, peers: &[NodeId], random: &mut dyn FnMut(&mut [u8])) {
        // A removed peer may be added again. It remembers our last challenge and accepts only a
        // later one, so new challenges must continue after all that were issued.
        for peer in &self.peers {
            if is_later(peer.issued, self.latest) {
                self.latest = peer.issued;
            }
        }
        self.peers.retain(|peer| peers.contains(&peer.id));
        for id in peers {
            if let Err(index) = self.peers.binary_search_by_key(id, |peer| peer.id) {
                self.latest = match self.latest {
                    NONE => first(random),
                    latest => next(latest, random),
                };
                self.peers.insert(index, Peer::new(*id, self.latest));
            }
        }
    }

    pub(super) fn is_peer(&self, id: NodeId) -> bool {
        self.peer(id).is_some()
    }

    /// Our challenge to a peer, and its latest challenge to us.
    pub(crate) fn challenges(&self, id: NodeId) -> (Challenge, Challenge) {
        self.peer(id)
            .map_or((NONE, NONE), |peer| (peer.current, peer.peer_challenge))
    }

    /// A challenge without its random part. It is older than the current one, so it cannot keep a
    /// peer from adopting that.
    pub(super) fn invalid_challenge(&self, id: NodeId) -> Challenge {
        u64::from(count_of(self.challenges(id).0).wrapping_sub(1)).to_le_bytes()
    }

    /// Our trial challenge to a peer. A new one is issued if there is none.
    pub(super) fn trial(&mut self, id: NodeId, random: &mut dyn FnMut(&mut [u8])) -> Challenge {
        self.peer_mut(id).map_or(NONE, |peer| {
            if peer.trial == NONE {
                peer.trial = peer.issue(random);
            }
            peer.trial
        })
    }

    pub(super) fn forget_trial(&mut self, id: NodeId) {
        if let Some(peer) = self.peer_mut(id) {
            peer.trial = NONE;
        }
    }

    pub(super) fn expire(&mut self, id: NodeId, random: &mut dyn FnMut(&mut [u8])) {
        if let Some(peer) = self.peer_mut(id) {
            peer.current = peer.issue(random);
            peer.previous = NONE;
            peer.trial = NONE;
        }
    }

    /// Whether the latest fresh frame of a peer has echoed the trial challenge.
    pub(crate) fn echoes_trial(&self, id: NodeId) -> bool {
        self.peer(id).is_some_and(|peer| peer.echoes_trial)
    }

    /// The current run of a peer.
    #[cfg(feature = "quic")]
    pub(crate) fn run(&self, id: NodeId) -> Option<BootId> {
        self.peer(id)?.run
    }

    /// Our challenges that the current run of a peer may echo.
    #[cfg(feature = "quic")]
    pub(crate) fn valid(&self, id: NodeId) -> Vec<(BootId, Challenge)> {
        let Some((peer, run)) = self.peer(id).and_then(|peer| Some((peer, peer.run?))) else {
            return Vec::new();
        };
        let ours = [peer.current, peer.previous].into_iter();
        ours.filter(|challenge| *challenge != NONE)
            .map(|challenge| (run, challenge))
            .collect()
    }

    /// Checks an authenticated frame for freshness. Only a fresh frame updates the peer's
    /// challenge, so that a replay cannot restore an old one.
    pub(super) fn check(
        &mut self,
        from: NodeId,
        body: &Body,
        random: &mut dyn FnMut(&mut [u8]),
    ) -> Verdict {
        match self.peer_mut(from) {
            Some(peer) => peer.check(body, random),
            None => Verdict::Stale,
        }
    }

    pub(super) fn renew(&mut self, random: &mut dyn FnMut(&mut [u8])) {
        for peer in &mut self.peers {
            peer.previous = peer.current;
            peer.previous_is_older = false;
            peer.current = peer.issue(random);
            peer.trial = NONE;
            // The current run has gone silent, so it may have been a clone that has exited. Accept
            // the earlier runs again.
            if !peer.heard {
                peer.former = [None; FORMER_RUNS];
            }
            peer.heard = false;
        }
    }

    fn peer(&self, id: NodeId) -> Option<&Peer> {
        let index = self.peers.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.peers.get(index)
    }

    fn peer_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        let index = self.peers.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.peers.get_mut(index)
    }
}

impl Peer {
    fn new(id: NodeId, current: Challenge) -> Peer {
        Peer {
            id,
            current,
            previous: NONE,
            previous_is_older: false,
            trial: NONE,
            echoes_trial: false,
            issued: current,
            peer_challenge: NONE,
            run: None,
            former: [None; FORMER_RUNS],
            heard: false,
        }
    }

    fn issue(&mut self, random: &mut dyn FnMut(&mut [u8])) -> Challenge {
        self.issued = next(self.issued, random);
        self.issued
    }

    fn check(&mut self, body: &Body, random: &mut dyn FnMut(&mut [u8])) -> Verdict {
        let run = Some(body.boot);
        let previous_holds = !self.previous_is_older || run == self.run;
        let echoes_trial = body.echo == self.trial;
        let echoes_ours = echoes_trial
            || body.echo == self.current
            || (body.echo == self.previous && previous_holds);
        if body.echo == NONE || !echoes_ours {
            return Verdict::Stale;
        }
        if self.former.contains(&run) {
            return Verdict::Cloned;
        }
        self.echoes_trial = echoes_trial;
        // The peer will keep echoing it, and from now on it is sent to whichever address the peer
        // has.
        if echoes_trial {
            self.previous = std::mem::replace(&mut self.current, self.trial);
            self.previous_is_older = false;
            self.trial = NONE;
        }
        if self.run != run {
            self.former.rotate_right(1);
            self.former[0] = self.run;
            self.run = run;
            self.peer_challenge = body.challenge;
            // Issue a new challenge, which makes all recorded frames of other runs stale. As a
            // result, only a live process can look like a restart or a clone.
            self.previous = self.current;
            self.previous_is_older = true;
            self.current = self.issue(random);
            self.trial = NONE;
        } else if is_later(body.challenge, self.peer_challenge) {
            self.peer_challenge = body.challenge;
        }
        self.heard = true;
        Verdict::Fresh
    }
}

pub(super) fn first(random: &mut dyn FnMut(&mut [u8])) -> Challenge {
    let mut challenge = NONE;
    random(&mut challenge);
    not_none(challenge)
}

fn next(challenge: Challenge, random: &mut dyn FnMut(&mut [u8])) -> Challenge {
    let mut next = NONE;
    let (count, rest) = next.split_at_mut(4);
    count.copy_from_slice(&count_of(challenge).wrapping_add(1).to_le_bytes());
    random(rest);
    not_none(next)
}

fn not_none(mut challenge: Challenge) -> Challenge {
    if challenge == NONE {
        challenge[7] = 1;
    }
    challenge
}

fn count_of([a, b, c, d, ..]: Challenge) -> u32 {
    u32::from_le_bytes([a, b, c, d])
}

/// Whether `one` is newer than `other`, given that both come from the same run. Without this check,
/// replaying a frame that is still fresh could restore a challenge that the peer has retired, and
/// all our frames to it would be stale.
fn is_later(one: Challenge, other: Challenge) -> bool {
    let steps = count_of(one).wrapping_sub(count_of(other));
    (1..1 << 31).contains(&steps)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::TimingDigest;

    const PEER: NodeId = NodeId(2);

    fn frame(run: u8, challenge: Challenge, echo: Challenge) -> Body {
        let config = raft_core::Config::new(PEER, raft_core::Options::default());
        Body {
            boot: [run; 4],
            timing: TimingDigest::new(&config.unwrap(), Duration::ZERO),
            initial_voters: [0; 4],
            challenge,
            echo,
        }
    }

    fn with_peer(random: &mut dyn FnMut(&mut [u8])) -> Freshness {
        let mut freshness = Freshness::default();
        freshness.set_peers(&[PEER], random);
        freshness
    }

    /// A random source whose every output differs from the previous one.
    fn counting() -> impl FnMut(&mut [u8]) {
        let mut drawn = 0u8;
        move |buffer| {
            drawn = drawn.wrapping_add(1);
            buffer.fill(drawn);
        }
    }

    impl Freshness {
        fn with_all_heard(&self) -> Freshness {
            let mut copy = self.clone();
            copy.peers.iter_mut().for_each(|peer| peer.heard = true);
            copy
        }
    }

    testkit::seeded::properties! {
        /// A replay of a fresh frame must not undo anything.
        fn a_replayed_frame_changes_nothing(renewals: Vec<bool>, replayed: usize) -> bool {
            let mut random = counting();
            let mut freshness = with_peer(&mut random);
            let mut frames = Vec::new();
            for (number, ours) in (1..=100).zip(renewals) {
                // The peer renews as often as we do, sometimes a little earlier, sometimes a little
                // later.
                if ours {
                    freshness.renew(&mut random);
                }
                let challenge = [number / 2 + 1, 0, 0, 0, 1, 1, 1, 1];
                let frame = frame(1, challenge, freshness.challenges(PEER).0);
                assert_eq!(freshness.check(PEER, &frame, &mut random), Verdict::Fresh);
                frames.push(frame);
            }
            let before = freshness.clone();
            frames.get(replayed % frames.len().max(1)).is_none_or(|frame| {
                freshness.check(PEER, frame, &mut random) != Verdict::Cloned
                    // A replay may make us believe that we heard the peer. That does no harm.
                    && freshness.with_all_heard() == before.with_all_heard()
            })
        }

        /// Each step either renews the challenges, or delivers a frame from some run with a recent
        /// echo. The value ranges are small, so that collisions occur.
        fn a_frame_that_is_not_fresh_changes_nothing(steps: Vec<Option<(u8, usize)>>) -> bool {
            let mut random = counting();
            let mut freshness = with_peer(&mut random);
            let mut ours = vec![NONE];
            steps.into_iter().all(|step| {
                let (current, _) = freshness.challenges(PEER);
                if ours.last() != Some(&current) {
                    ours.push(current);
                }
                let Some((run, age)) = step else {
                    freshness.renew(&mut random);
                    return true;
                };
                let age = age % 4;
                let echo = ours.iter().rev().nth(age).copied().unwrap_or(NONE);
                let frame = frame(run % 3, [run; 8], echo);
                let before = freshness.clone();
                match freshness.check(PEER, &frame, &mut random) {
                    Verdict::Fresh => age < 2,
                    Verdict::Stale | Verdict::Cloned => freshness == before,
                }
            })
        }
    }

    #[test]
    fn challenge_order_survives_counter_wraparound() {
        let challenge = |count: u32| {
            let [a, b, c, d] = count.to_le_bytes();
            [a, b, c, d, 9, 9, 9, 9]
        };
        let mut earlier = challenge(u32::MAX - 2);
        for _ in 0..5 {
            let later = next(earlier, &mut |buffer| buffer.fill(9));
            assert!(is_later(later, earlier));
            assert!(!is_later(earlier, later));
            assert!(!is_later(later, later));
            earlier = later;
        }
        assert_eq!(earlier, challenge(2));
    }

    /// Even with a broken random source, the echo of a sender that knows nothing is not fresh.
    #[test]
    fn an_empty_echo_is_never_fresh() {
        let mut freshness = with_peer(&mut |_| {});
        let body = frame(1, [1; 8], NONE);
        assert_eq!(freshness.check(PEER, &body, &mut |_| {}), Verdict::Stale);
        freshness.renew(&mut |_| {});
        assert_eq!(freshness.check(PEER, &body, &mut |_| {}), Verdict::Stale);
    }
}
