//! A fake peer that sends validly encrypted messages of the test's choosing.

use std::time::Duration;

use raft_driver_mio::raft_core::{Config, Membership, Message, NodeId, Options};
use raft_driver_mio::raft_net::{Keyring, Opened, TimingDigest, Transport};
use raft_driver_mio::raft_replica::files::Identity;

/// One run of a node in a cluster of nodes 1, 2 and 3.
pub struct Impostor(pub Transport);

impl Impostor {
    pub fn new(cluster: &str, id: NodeId, options: &Options, key: &str) -> Impostor {
        let keys = Keyring::parse(key).expect("a key");
        let voters = [NodeId(1), NodeId(2), NodeId(3)];
        let config = Config::new(id, *options).expect("a configuration");
        let identity = Identity::new(cluster, id, Membership::new(&voters).expect("three voters"));
        let timing = TimingDigest::new(&config, Duration::ZERO);
        let random = |buffer: &mut [u8]| getrandom::fill(buffer).expect("random numbers");
        Impostor(Transport::new(&identity, timing, Some(keys), random))
    }

    pub fn seal(&mut self, to: NodeId, message: Option<&Message>) -> Vec<u8> {
        self.0.seal(to, message).to_vec()
    }

    /// Returns the datagram's message, and the response to send.
    pub fn open(&mut self, datagram: &[u8]) -> (Option<Message>, Option<Vec<u8>>) {
        match self.0.open(datagram) {
            Opened::Message { message, .. } => (Some(message), None),
            Opened::Stale { answer, .. } => (None, Some(answer.to_vec())),
            Opened::Dropped(reason) => panic!("{reason}"),
            _ => (None, None),
        }
    }
}
