//! The event queue of a world. Its order is total, so that runs are deterministic.

use core::cmp::Reverse;
use std::collections::BinaryHeap;

use raft_core::Message;

use super::log::Batch;
use crate::time::Time;

/// An event of the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// A message arrives, possibly with log entries.
    Delivery {
        from: usize,
        to: usize,
        message: Message,
        entries: Option<Batch>,
    },
    /// A node's newest snapshot arrives, if the process that requested it is still running.
    Snapshot { from: usize, to: usize, starts: u32 },
    /// A sync of the log is done, if the process has not stopped since.
    LogSynced { node: usize, starts: u32 },
    /// A timer may be due.
    Wake { node: usize },
    /// A sync is done, if the process has not stopped since.
    Synced { node: usize, starts: u32 },
    /// Clients propose commands.
    Propose,
}

/// A compact heap entry. Messages are stored outside the heap, so that heap operations stay cheap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Entry {
    Delivery { from: u8, to: u8, slot: u32 },
    Wake { node: u8 },
    Synced { node: u8, starts: u32 },
    Snapshot { from: u8, to: u8, starts: u32 },
    LogSynced { node: u8, starts: u32 },
    Propose,
}

/// The queue. Events of the same nanosecond happen in the order of scheduling.
#[derive(Clone, Debug, Default)]
pub(crate) struct Queue {
    heap: BinaryHeap<Reverse<(Time, u64, Entry)>>,
    sequence: u64,
    messages: Vec<Option<(Message, Option<Batch>)>>,
    free: Vec<u32>,
}

impl Queue {
    pub(crate) fn push(&mut self, time: Time, due: Due) {
        // A world has at most 64 nodes.
        let entry = match due {
            Due::Delivery {
                from,
                to,
                message,
                entries,
            } => Entry::Delivery {
                from: from as u8,
                to: to as u8,
                slot: self.keep((message, entries)),
            },
            Due::Snapshot { from, to, starts } => Entry::Snapshot {
                from: from as u8,
                to: to as u8,
                starts,
            },
            Due::LogSynced { node, starts } => Entry::LogSynced {
                node: node as u8,
                starts,
            },
            Due::Wake { node } => Entry::Wake { node: node as u8 },
            Due::Propose => Entry::Propose,
            Due::Synced { node, starts } => Entry::Synced {
                node: node as u8,
                starts,
            },
        };
        self.heap.push(Reverse((time, self.sequence, entry)));
        self.sequence += 1;
    }

    /// Takes the first event, if it is due by `until`.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, Due)> {
        if self.heap.peek()?.0.0 > until {
            return None;
        }
        let Reverse((time, _, entry)) = self.heap.pop()?;
        let due = match entry {
            Entry::Delivery { from, to, slot } => {
                let (message, entries) = self.take(slot)?;
                let from = usize::from(from);
                let to = usize::from(to);
                Due::Delivery {
                    from,
                    to,
                    message,
                    entries,
                }
            }
            Entry::Snapshot { from, to, starts } => Due::Snapshot {
                from: usize::from(from),
                to: usize::from(to),
                starts,
            },
            Entry::LogSynced { node, starts } => Due::LogSynced {
                node: usize::from(node),
                starts,
            },
            Entry::Wake { node } => Due::Wake {
                node: usize::from(node),
            },
            Entry::Propose => Due::Propose,
            Entry::Synced { node, starts } => Due::Synced {
                node: usize::from(node),
                starts,
            },
        };
        Some((time, due))
    }

    fn keep(&mut self, message: (Message, Option<Batch>)) -> u32 {
        if let Some(slot) = self.free.pop() {
            self.messages[slot as usize] = Some(message);
            slot
        } else {
            self.messages.push(Some(message));
            (self.messages.len() - 1) as u32
        }
    }

    fn take(&mut self, slot: u32) -> Option<(Message, Option<Batch>)> {
        self.free.push(slot);
        self.messages[slot as usize].take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_in_order_of_time_and_then_of_scheduling() {
        let mut queue = Queue::default();
        for (time, node) in [(5, 1), (3, 2), (5, 3), (3, 4), (9, 5)] {
            queue.push(Time::from_nanos(time), Due::Wake { node });
        }
        let until = Time::from_nanos(5);
        let order: Vec<Due> = core::iter::from_fn(|| queue.pop(until))
            .map(|(_, due)| due)
            .collect();
        assert_eq!(order, [2, 4, 1, 3].map(|node| Due::Wake { node }));
    }
}
