//! The overhead of a write: acknowledgements and random numbers.

use std::collections::BTreeSet;
use std::time::Duration;

use rand_core::Rng;

use super::handshakes::with_checksum;
use super::pair::{A, B, Counter, Pair, T, is_quic, settings};
use crate::Transport;

#[test]
fn eight_frames_share_an_acknowledgment() {
    let mut pair = Pair::connected();
    pair.pass(T);
    pair.b.sent.clear();
    pair.step = Duration::from_millis(1);
    for _ in 0..160 {
        pair.write(&[7; 300]);
        pair.pass(pair.step);
    }
    assert_eq!(pair.b.frames().len(), 160);
    // QUIC skips a packet number now and then, and the gap is reported at once.
    let count = pair
        .b
        .sent
        .iter()
        .filter(|(_, datagram)| is_quic(datagram))
        .count();
    assert!(count <= 25, "{count}");
}

#[test]
fn nonces_have_their_own_generator_and_differ_between_clones() {
    let settings = settings(A, &[B]);
    let mut nonces = BTreeSet::new();
    for content in [1, 2].map(|copy| with_checksum(copy, 20)) {
        let mut counter = Counter(0);
        let random = move |buffer: &mut [u8]| {
            assert!(counter.0 < 10);
            counter.fill_bytes(buffer);
        };
        let mut transport = Transport::new(
            &settings.identity,
            settings.timing,
            settings.keys.clone(),
            random,
        );
        transport.seed_nonces();
        for _ in 0..100 {
            assert!(nonces.insert(transport.seal_datagram(B, content.clone())[8..32].to_vec()));
        }
    }
}
