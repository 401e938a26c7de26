//! The inputs that a member has not processed yet. Input from the network is bounded, so that a
//! flood cannot exhaust the memory.

use std::collections::VecDeque;

use super::io::{Checked, Input};
use super::wire::packet::{Channel, LinkEvent};
use crate::invariants::{MAX_RECOUNTED, Violation, ensure};

/// How many datagrams wait at most, as in the buffer of a socket.
const MAX_DATAGRAMS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    inputs: VecDeque<Input>,
    load: Load,
}

/// How much of the inbox's limits some inputs use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Load {
    datagrams: usize,
    /// The size of the frames, snapshot pieces and requests.
    bytes: usize,
}

impl Load {
    /// Finished jobs, reads and admin requests count as nothing, so they are never dropped.
    fn of(input: &Input) -> Load {
        let (datagrams, bytes) = match input {
            Input::Packet { packet, .. } if packet.channel() != Channel::Datagram => {
                (0, packet.size().max(1))
            }
            Input::Packet { .. }
            | Input::Link {
                event:
                    LinkEvent::Receiving
                    | LinkEvent::Blocked(Some(_))
                    | LinkEvent::Called(_)
                    | LinkEvent::Detoured(_),
                ..
            } => (1, 0),
            Input::Request(request) => (0, request.len().max(1)),
            Input::Checked(Checked(request)) => (0, request.bytes.len().max(1)),
            _ => (0, 0),
        };
        Load { datagrams, bytes }
    }

    fn plus(self, other: Load) -> Load {
        Load {
            datagrams: self.datagrams + other.datagrams,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl Inbox {
    pub(crate) fn bytes(&self) -> usize {
        self.load.bytes
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let loads = self.inputs.iter().map(Load::of);
        ensure(
            self.inputs.len() > MAX_RECOUNTED
                || loads.fold(Load::default(), Load::plus) == self.load,
            "the counters of the inbox match its inputs",
        )
    }

    /// Returns false if the input was dropped because the inbox is full. Its sender repeats it.
    pub(crate) fn push(&mut self, input: Input, limit: usize) -> bool {
        let load = Load::of(&input);
        let total = self.load.plus(load);
        if total.datagrams > MAX_DATAGRAMS || load.bytes > 0 && self.load.bytes >= limit {
            return false;
        }
        self.load = total;
        self.inputs.push_back(input);
        true
    }

    /// Takes the first input that `is_wanted`.
    pub(crate) fn take(&mut self, is_wanted: impl Fn(&Input) -> bool) -> Option<Input> {
        let input = self
            .inputs
            .remove(self.inputs.iter().position(is_wanted)?)?;
        let load = Load::of(&input);
        self.load.datagrams -= load.datagrams;
        self.load.bytes -= load.bytes;
        Some(input)
    }
}
