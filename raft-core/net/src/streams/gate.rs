//! The gate: without the key, nobody reaches the handshake.
//!
//! The client chooses the id of its first packet. Here it is a counter and a code, which authenticates the counter, both
//! nodes, the run of the client and the latest challenge of the server. So the server decides by 20 bytes whether it
//! looks at the rest, and a recorded packet opens the gate neither a second time nor later.

use quinn_proto::ConnectionId;
use raft_core::NodeId;
use ring::hmac;
use subtle::ConstantTimeEq;

use crate::transport::{BootId, Challenge};

const COUNTER: usize = 4;
const CODE: usize = 16;

/// What only a client with the key knows that hears the server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pass {
    pub(crate) client: NodeId,
    pub(crate) server: NodeId,
    /// The run of the client.
    pub(crate) run: BootId,
    /// A challenge of the server to the client.
    pub(crate) challenge: Challenge,
}

impl Pass {
    pub(super) fn id(&self, key: &hmac::Key, counter: u32) -> ConnectionId {
        let counter = counter.to_le_bytes();
        let mut id = [0; COUNTER + CODE];
        let (first, code) = id.split_at_mut(COUNTER);
        first.copy_from_slice(&counter);
        let tag = self.tag(key, counter);
        for (byte, tag) in code.iter_mut().zip(tag.as_ref()) {
            *byte = *tag;
        }
        ConnectionId::new(&id)
    }

    /// The counter of an id that this pass made.
    pub(super) fn counter(&self, keys: &[hmac::Key], id: &[u8]) -> Option<u32> {
        let (counter, code) = id.split_first_chunk::<COUNTER>()?;
        let code: &[u8; CODE] = code.try_into().ok()?;
        let fits = |key| {
            let tag = self.tag(key, *counter);
            // The time must not tell how much of a forged code is right.
            let expected = tag.as_ref().get(..CODE);
            expected.is_some_and(|expected| expected.ct_eq(code).into())
        };
        keys.iter()
            .any(fits)
            .then_some(u32::from_le_bytes(*counter))
    }

    fn tag(&self, key: &hmac::Key, counter: [u8; COUNTER]) -> hmac::Tag {
        let mut context = hmac::Context::with_key(key);
        context.update(&counter);
        context.update(&self.client.0.to_le_bytes());
        context.update(&self.server.0.to_le_bytes());
        context.update(&self.run);
        context.update(&self.challenge);
        context.sign()
    }
}
