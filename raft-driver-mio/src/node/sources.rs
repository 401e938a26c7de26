//! Chooses the source address of each TCP connection.
//!
//! A node connects from its listen address, so that a firewall can admit only members. But behind a
//! proxy, that address may have no route to the peer, or none back. So until the peer's host has
//! accepted it, it takes turns with the address that the system chooses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

/// With more destinations than this, all are forgotten. A cluster has at most 64 at a time.
const MAX_DESTINATIONS: usize = 1_024;

/// A refusal usually means that the peer has not started yet. After this many, one attempt tests
/// whether a firewall rejects the address.
const MAX_REFUSALS: u8 = 8;

/// How an attempt to connect has ended.
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Established,
    Refused,
    Unreachable,
}

#[derive(Clone, Copy, Default)]
enum Choice {
    #[default]
    TryListen,
    /// The listen address has had only refusals, this many in a row.
    Refused(u8),
    Listen,
    TrySystem,
    System,
}

pub(super) struct Sources {
    /// With port 0.
    listen: SocketAddr,
    choices: BTreeMap<SocketAddr, Choice>,
}

impl Sources {
    pub(super) fn new(mut listen: SocketAddr) -> Sources {
        listen.set_ip(listen.ip().to_canonical());
        listen.set_port(0);
        let choices = BTreeMap::new();
        Sources { listen, choices }
    }

    /// `None` leaves the choice to the system.
    pub(super) fn choose(&self, to: SocketAddr) -> Option<SocketAddr> {
        let scope = |address: SocketAddr| (address.is_ipv4(), address.ip().is_loopback());
        let may_reach = !self.listen.ip().is_unspecified() && scope(self.listen) == scope(to);
        let choice = self.choices.get(&to).copied().unwrap_or_default();
        (may_reach
            && matches!(
                choice,
                Choice::TryListen | Choice::Refused(..MAX_REFUSALS) | Choice::Listen
            ))
        .then_some(self.listen)
    }

    pub(super) fn learn(&mut self, from: Option<SocketAddr>, to: SocketAddr, outcome: Outcome) {
        if self.choices.len() >= MAX_DESTINATIONS {
            self.choices.clear();
        }
        let choice = self.choices.entry(to).or_default();
        *choice = match (*choice, from, outcome) {
            (Choice::Listen, ..) | (_, Some(_), Outcome::Established) => Choice::Listen,
            (_, Some(_), Outcome::Refused) if to.ip().is_loopback() => Choice::Listen,
            (_, None, Outcome::Established) => Choice::System,
            // While a proxy restarts, there is no time for an attempt that gets no response.
            (Choice::System, None, Outcome::Refused) | (Choice::System, Some(_), _) => {
                Choice::System
            }
            (Choice::Refused(count), Some(_), _) => Choice::Refused(count.saturating_add(1)),
            (_, Some(_), Outcome::Refused) => Choice::Refused(1),
            (_, Some(_), Outcome::Unreachable) => Choice::TrySystem,
            (_, None, Outcome::Refused | Outcome::Unreachable) => Choice::TryListen,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Established, Refused, Unreachable};
    use super::*;

    #[test]
    fn the_listen_address_is_used_where_it_can_reach_the_peer() {
        let own = "192.0.2.1:1";
        let peer = "192.0.2.2:1";
        for (listen, to, outcomes, is_used) in [
            (own, peer, &[][..], true),
            ("127.0.0.2:1", "127.0.0.3:1", &[], true),
            ("127.0.0.2:1", peer, &[], false),
            (own, "127.0.0.3:1", &[], false),
            ("0.0.0.0:1", peer, &[], false),
            (own, peer, &[Refused, Unreachable], true),
            (own, peer, &[Established, Unreachable], true),
            (own, peer, &[Refused; 8], false),
            (own, peer, &[Refused; 9], true),
            (own, peer, &[Unreachable], false),
            (own, peer, &[Unreachable, Refused], true),
            (own, peer, &[Unreachable, Established, Refused], false),
            (own, peer, &[Unreachable, Established, Unreachable], true),
        ] {
            let mut sources = Sources::new(listen.parse().unwrap());
            let to = to.parse().unwrap();
            for outcome in outcomes {
                sources.learn(sources.choose(to), to, *outcome);
            }
            assert_eq!(sources.choose(to).is_some(), is_used, "{listen}, {to}");
        }
    }
}
