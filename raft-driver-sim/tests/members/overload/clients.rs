//! Clients that arrive at a fixed rate however slow the cluster is, and that time out and retry.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::Write;
use raft_replica::{Prepared, Ticket};

use crate::members::helpers::Nodes;

pub(super) const SECOND: Duration = Duration::from_secs(1);
/// The commands that a member applies in a second, and the size of each in the log.
pub(super) const CAPACITY: u32 = 100;
pub(super) const COMMAND_BYTES: usize = 1_000;
/// The part of that size that is not padding.
const OVERHEAD: usize = 20;
const TICKS_PER_SECOND: u32 = 50;
/// As for `propose_async`.
pub(super) const LONGEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
struct Call {
    bytes: usize,
    timeout: Duration,
    retries: u32,
}

#[derive(Default)]
pub(super) struct Clients {
    /// The calls take turns among these.
    pub(super) nodes: Vec<NodeId>,
    timeouts: &'static [Duration],
    retries: u32,
    /// Whether their commands keep their order, so that the members ignore their timeouts.
    pub(super) keep_order: bool,
    /// Each with its deadline.
    calls: BTreeMap<(NodeId, Ticket), (Call, Duration)>,
    now: Duration,
    arrivals: usize,
    attempts: usize,
    pub(super) submitted_bytes: u64,
    pub(super) served: u32,
    /// The timeouts of the attempts that have failed.
    pub(super) failures: Vec<Duration>,
}

impl Clients {
    pub(super) fn new(nodes: Vec<NodeId>, timeouts: &'static [Duration], retries: u32) -> Clients {
        Clients {
            nodes,
            timeouts,
            retries,
            ..Clients::default()
        }
    }

    pub(super) fn call_patiently(&mut self, cluster: &mut Nodes, bytes: usize) {
        let timeout = LONGEST_TIMEOUT;
        let retries = 0;
        self.attempt(
            cluster,
            Call {
                bytes,
                timeout,
                retries,
            },
        );
    }

    fn attempt(&mut self, cluster: &mut Nodes, call: Call) {
        self.attempts += 1;
        self.submitted_bytes += call.bytes as u64;
        let node = self.nodes[self.attempts % self.nodes.len()];
        let command = Prepared::new(&Write::pad(call.bytes - OVERHEAD)).unwrap();
        let now = cluster.local_time(node);
        let command = if self.keep_order {
            command
        } else {
            command.yielding()
        };
        let ticket = cluster.member_mut(node).unwrap().submit(command, now);
        self.calls
            .insert((node, ticket.unwrap()), (call, self.now + call.timeout));
    }

    /// Offers this many new calls per second, beside one patient call. Returns how many per second
    /// were served in time.
    pub(super) fn offer(&mut self, cluster: &mut Nodes, rate: u32, seconds: u32) -> u32 {
        let mut served = 0;
        for tick in 0..seconds * TICKS_PER_SECOND {
            if tick % TICKS_PER_SECOND == 0 {
                self.call_patiently(cluster, COMMAND_BYTES);
            }
            for _ in 0..rate / TICKS_PER_SECOND {
                self.arrivals += 1;
                let timeout = self.timeouts[self.arrivals % self.timeouts.len()];
                let bytes = COMMAND_BYTES;
                let retries = self.retries;
                self.attempt(
                    cluster,
                    Call {
                        bytes,
                        timeout,
                        retries,
                    },
                );
            }
            cluster.run_for(SECOND / TICKS_PER_SECOND).unwrap();
            self.now += SECOND / TICKS_PER_SECOND;
            for node in cluster.node_ids() {
                while let Some((ticket, result)) = cluster.next_answer(node) {
                    result.unwrap();
                    self.calls.remove(&(node, ticket)).unwrap();
                    served += 1;
                }
            }
            self.time_out(cluster);
        }
        self.served += served;
        served / seconds
    }

    fn time_out(&mut self, cluster: &mut Nodes) {
        let late = self
            .calls
            .iter()
            .filter(|(_, (_, deadline))| *deadline <= self.now);
        for ((node, ticket), call) in Vec::from_iter(late.map(|(key, call)| (*key, call.0))) {
            self.calls.remove(&(node, ticket));
            cluster
                .member_mut(node)
                .unwrap()
                .abandon(ticket)
                .unwrap_err();
            self.failures.push(call.timeout);
            if let Some(retries) = call.retries.checked_sub(1) {
                self.attempt(cluster, Call { retries, ..call });
            }
        }
    }
}
