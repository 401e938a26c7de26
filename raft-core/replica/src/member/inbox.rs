//! The inputs that a member has not looked at yet.

use std::collections::VecDeque;

use super::invariants::{MAX_RECOUNTED, Violation, ensure};
use super::io::{Checked, Input};
use super::packet::{Channel, LinkEvent};

/// How many datagrams wait at most, as in the buffer of a socket.
const MAX_DATAGRAMS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    inputs: VecDeque<Input>,
    datagrams: usize,
    /// The size of the frames, pieces and requests.
    bytes: usize,
}

/// How much an input adds to the count of datagrams, and to the bytes. The host's own inputs add nothing.
fn weight(input: &Input) -> (usize, usize) {
    match input {
        Input::Packet { packet, .. } if packet.channel() != Channel::Datagram => {
            (0, packet.size().max(1))
        }
        Input::Packet { .. }
        | Input::Link {
            event: LinkEvent::Receiving | LinkEvent::Blocked(Some(_)) | LinkEvent::Called(_),
            ..
        } => (1, 0),
        Input::Request(request) | Input::Checked(Checked(request)) => (0, request.len().max(1)),
        _ => (0, 0),
    }
}

impl Inbox {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let add = |sum: (usize, usize), it: (usize, usize)| (sum.0 + it.0, sum.1 + it.1);
        ensure(
            self.inputs.len() > MAX_RECOUNTED
                || self.inputs.iter().map(weight).fold((0, 0), add) == (self.datagrams, self.bytes),
            "the counters of the inbox match its inputs",
        )
    }

    /// False if the input was dropped for lack of room. Its sender repeats it.
    pub(crate) fn push(&mut self, input: Input, limit: usize) -> bool {
        let (datagrams, bytes) = weight(&input);
        if self.datagrams + datagrams > MAX_DATAGRAMS || bytes > 0 && self.bytes >= limit {
            return false;
        }
        self.datagrams += datagrams;
        self.bytes += bytes;
        self.inputs.push_back(input);
        true
    }

    /// Takes the first input that `is_wanted`.
    pub(crate) fn take(&mut self, is_wanted: impl Fn(&Input) -> bool) -> Option<Input> {
        let input = self
            .inputs
            .remove(self.inputs.iter().position(is_wanted)?)?;
        let (datagrams, bytes) = weight(&input);
        self.datagrams -= datagrams;
        self.bytes -= bytes;
        Some(input)
    }
}
