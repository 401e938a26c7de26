//! Detection of paths that pass datagrams but block streams.

use std::time::Duration;

use raft_replica::member::{Cause, Channel, LinkEvent, LinkOrder};

use super::pair::{A, B, Pair, T, is_quic, settings};

/// Runs for `seconds`, and returns the reported causes without repetitions. Like a member, `a`
/// keeps requesting a connection.
fn verdicts(pair: &mut Pair, seconds: u64) -> Vec<Option<Cause>> {
    let end = pair.now + Duration::from_secs(seconds);
    pair.step = T / 10;
    while pair.now < end {
        pair.a
            .endpoint
            .obey(pair.now, LinkOrder::Connect(B, Channel::Ordered));
        pair.pass(T);
    }
    let verdict = |event| match event {
        LinkEvent::Blocked(cause) => Some(cause),
        _ => None,
    };
    let mut verdicts: Vec<_> = pair.a.events.drain(..).filter_map(verdict).collect();
    verdicts.dedup();
    verdicts
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_path_blocked_in_either_direction_is_reported_until_it_recovers_in_ci() {
    for cause in [Cause::SmallMtu, Cause::NoStream] {
        for (is_connected, is_outward) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut pair = if is_connected {
                Pair::connected()
            } else {
                Pair::new(&settings(A, &[B]), &settings(B, &[A]))
            };
            pair.pass(T);
            let node = if is_outward { &mut pair.b } else { &mut pair.a };
            node.admits = Box::new(move |datagram, _| match cause {
                Cause::SmallMtu => datagram.len() < 1200,
                _ => !is_quic(datagram),
            });
            let case = (is_connected, is_outward);
            assert_eq!(verdicts(&mut pair, 10), [Some(cause)], "{case:?}");
            assert_eq!(verdicts(&mut pair, 15), [Some(cause)], "{case:?}");
            pair.a.admits = Box::new(|_, _| true);
            pair.b.admits = Box::new(|_, _| true);
            assert_eq!(verdicts(&mut pair, 3).last(), Some(&None), "{case:?}");
        }
    }
}

#[test]
fn idle_slow_filtered_or_dead_peers_losses_and_pauses_raise_no_false_alarm() {
    let changes: [fn(&mut Pair); 6] = [
        |_| {},
        |pair| {
            pair.b.reads = false;
            pair.write(&vec![7; 3 << 20]);
        },
        |pair| pair.b.admits = Box::new(|datagram, _| !crate::Transport::is_disguised(datagram)),
        |pair| pair.is_cut = true,
        |pair| {
            let mut counts = 0_u32..;
            pair.b.admits = Box::new(move |_, _| {
                !crc32fast::hash(&counts.next().unwrap().to_le_bytes()).is_multiple_of(5)
            });
        },
        |pair| pair.now += Duration::from_secs(9),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut pair = Pair::connected();
        change(&mut pair);
        assert_eq!(verdicts(&mut pair, 60), [], "{number}");
    }
}
