//! Admission control: only a client that has the cluster key can start a TLS handshake.
//!
//! A TLS handshake is expensive and its response is larger than the request, which would help a
//! denial-of-service attack.
//!
//! In QUIC, the client chooses the connection id of its Initial packet. Here that id is a counter
//! followed by an HMAC of the counter, both node ids, the client's boot id and the server's latest
//! challenge. The server can therefore reject a packet by looking at 20 bytes. The counter prevents
//! an immediate replay, and the challenge prevents a later one.

use quinn_proto::ConnectionId;
use raft_core::NodeId;
use ring::hmac;
use subtle::ConstantTimeEq;

use crate::transport::{BootId, Challenge};

const COUNTER_LEN: usize = 4;
const MAC_LEN: usize = 16;

/// The inputs from which a connection id is computed. Only a client that has the key and receives
/// the server's datagrams knows them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Token {
    pub(crate) client: NodeId,
    pub(crate) server: NodeId,
    /// The client's boot id.
    pub(crate) run: BootId,
    /// A challenge that the server has sent to the client.
    pub(crate) challenge: Challenge,
}

impl Token {
    pub(super) fn id(&self, key: &hmac::Key, counter: u32) -> ConnectionId {
        let counter = counter.to_le_bytes();
        let mut id = [0; COUNTER_LEN + MAC_LEN];
        let (first, mac) = id.split_at_mut(COUNTER_LEN);
        first.copy_from_slice(&counter);
        let tag = self.tag(key, counter);
        for (byte, tag) in mac.iter_mut().zip(tag.as_ref()) {
            *byte = *tag;
        }
        ConnectionId::new(&id)
    }

    /// Verifies that `id` was computed from this token with one of the keys, and returns its
    /// counter.
    pub(super) fn counter(&self, keys: &[hmac::Key], id: &[u8]) -> Option<u32> {
        let (counter, mac) = id.split_first_chunk::<COUNTER_LEN>()?;
        let mac: &[u8; MAC_LEN] = mac.try_into().ok()?;
        let fits = |key| {
            let tag = self.tag(key, *counter);
            // Compare in constant time, so that timing does not reveal how much of a forged HMAC is
            // correct.
            let expected = tag.as_ref().get(..MAC_LEN);
            expected.is_some_and(|expected| expected.ct_eq(mac).into())
        };
        keys.iter()
            .any(fits)
            .then_some(u32::from_le_bytes(*counter))
    }

    fn tag(&self, key: &hmac::Key, counter: [u8; COUNTER_LEN]) -> hmac::Tag {
        let mut context = hmac::Context::with_key(key);
        context.update(&counter);
        context.update(&self.client.0.to_le_bytes());
        context.update(&self.server.0.to_le_bytes());
        context.update(&self.run);
        context.update(&self.challenge);
        context.sign()
    }
}
