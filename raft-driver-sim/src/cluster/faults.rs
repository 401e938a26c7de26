//! Injects faults into machines and links. File faults are methods of the [disk](Hosts::disk).

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::Lane;

use super::dir::SimDir;
use super::failure::Promise;
use super::host::{CpuQuota, Crash, LANES, Moment};
use super::hosts::Hosts;
use super::transport::Restart;
use crate::settings::Conditions;
use crate::world::{ClockRate, Observation, ObservedFault};

impl Hosts<'_> {
    /// Crashes the process of a node immediately. A power cut also affects a machine whose process
    /// is not running.
    pub fn crash(&mut self, node: NodeId, crash: Crash) {
        if self.view(node).is_some() {
            if crash == Crash::Kill {
                self.send_transfer(node);
            }
            self.transport.stop(&mut self.wires, node.0 as usize);
            let fault = if crash == Crash::Kill {
                ObservedFault::Kill
            } else {
                ObservedFault::Crash
            };
            self.observe(node, Observation::Fault(fault));
        }
        self.host_mut(node).end_process();
        if crash != Crash::Kill {
            self.disk(node).cut_power(crash == Crash::PowerCut);
        }
    }

    /// Schedules a crash of a node's process.
    pub fn crash_at(&mut self, node: NodeId, moment: Moment, crash: Crash) {
        self.host_mut(node).scheduled_crash = Some((moment, crash));
    }

    /// Kills the process of a node, and gives its machine an empty disk. Returns the previous disk.
    pub fn wipe(&mut self, node: NodeId) -> SimDir {
        let empty = self.host_mut(node).new_dir();
        self.swap_disk(node, empty)
    }

    /// Kills the process of a node, and gives its machine `disk`. Returns the previous disk.
    pub fn swap_disk(&mut self, node: NodeId, disk: SimDir) -> SimDir {
        self.crash(node, Crash::Kill);
        self.keep_directory(node);
        self.file_copies.remove(&node);
        std::mem::replace(&mut self.host_mut(node).dir, disk)
    }

    /// Allows a node to exit by itself from now on, and to forget the votes and acknowledgements
    /// that it has sent so far.
    pub fn excuse(&mut self, node: NodeId) {
        self.expect_error(node, "");
    }

    /// The same, but only for an error that contains this text.
    pub fn expect_error(&mut self, node: NodeId, text: &str) {
        self.host_mut(node).expected_error = Some(text.to_owned());
        self.safety.forget(self.host(node).disk);
    }

    /// Stops checking an invariant, for a run that deliberately violates its assumptions. Such a
    /// run may have two histories, so [`Promise::ReportsHealth`] is not checked either.
    pub fn waive(&mut self, invariant: Promise) {
        self.waived.extend([invariant, Promise::ReportsHealth]);
    }

    /// Turns one of the [reserved machines](super::Setup::twins) into a twin of `node`: it gets an
    /// empty disk, and the same node id and settings. All nodes receive packets from both, but send
    /// to the original until they are [routed](Self::route) to the twin.
    pub fn make_twin(&mut self, machine: NodeId, node: NodeId) {
        self.wipe(machine);
        self.host_mut(machine).settings = self.host(node).settings.clone();
        self.wires.names.twins.insert(machine, node);
        self.wires
            .names
            .routes
            .retain(|_, target| *target != machine);
    }

    /// Routes the packets that `sender` addresses to the node id of `machine` to that machine.
    pub fn route(&mut self, sender: NodeId, machine: NodeId) {
        let node_id = self.wires.names.node_id(machine);
        let before = self
            .wires
            .names
            .routes
            .insert((sender, node_id), machine)
            .unwrap_or(node_id);
        if before != machine && before != sender {
            self.disconnect(sender, before);
        }
    }

    pub(super) fn restart_proxy(&mut self, node: NodeId, how: Restart, time: Duration) {
        let until = self.now() + time;
        self.transport
            .restart_proxy(&mut self.wires, node.0 as usize, how, until);
    }

    /// Drops all handshakes to and from a node.
    #[doc(alias = "handshake")]
    pub fn set_drops_hellos(&mut self, node: NodeId, drops: bool) {
        self.host_mut(node).drops_handshakes = drops;
    }

    /// Suspends or resumes a process. Its clock keeps running.
    pub fn set_paused(&mut self, node: NodeId, is_paused: bool) {
        let host = self.host_mut(node);
        if host.view.is_some() && std::mem::replace(&mut host.is_paused, is_paused) != is_paused {
            let fault = if is_paused {
                ObservedFault::Pause
            } else {
                ObservedFault::Resume
            };
            self.observe(node, Observation::Fault(fault));
            self.wires.wake(node.0 as usize);
        }
    }

    /// Makes a clock drift. Leases tolerate a drift of 1 %.
    pub fn set_clock_rate(&mut self, node: NodeId, rate: ClockRate) {
        let now = self.now();
        self.host_mut(node).clock.set_rate(rate, now);
        self.observe(node, Observation::Fault(ObservedFault::ClockRate(rate)));
        self.wires.wake(node.0 as usize);
    }

    /// Stalls or resumes the jobs of a lane.
    pub fn set_stalled(&mut self, node: NodeId, lane: Lane, is_stalled: bool) {
        self.host_mut(node).stalled[lane as usize] = is_stalled;
    }

    /// Stalls all disk jobs of a node, until [`heal`](Self::heal) is called.
    pub fn stall_disk(&mut self, node: NodeId) {
        self.host_mut(node).stalled = LANES.map(|lane| lane != Lane::Apply);
    }

    /// The same, but appending to the log still works.
    pub(super) fn stall_renames(&mut self, node: NodeId) {
        self.stall_disk(node);
        self.set_stalled(node, Lane::Log, false);
    }

    /// Sets the duration of the next jobs of a lane.
    pub fn set_job_time(&mut self, node: NodeId, lane: Lane, time: RangeInclusive<Duration>) {
        self.host_mut(node).durations[lane as usize] = time;
    }

    /// Limits the capacity of a node's state machine: each byte of an entry takes this long to
    /// apply. Not a stable interface.
    #[doc(hidden)]
    pub fn set_apply_time(&mut self, node: NodeId, per_byte: Duration) {
        self.host_mut(node).apply_time = per_byte;
    }

    /// Makes each sync of a node's disk take this long, until [`heal`](Self::heal) is called. A job
    /// may make several.
    pub fn set_sync_time(&mut self, node: NodeId, time: RangeInclusive<Duration>) {
        self.host_mut(node).sync_time = Some(time);
    }

    /// Starves a process, as a container's CPU quota does: until [`heal`](Self::heal) is called, it
    /// runs only for `quota` in each `period`.
    pub fn throttle(&mut self, node: NodeId, quota: Duration, period: Duration) {
        let quota = quota.max(Duration::from_nanos(1));
        self.host_mut(node).cpu_quota = (quota < period).then_some(CpuQuota { quota, period });
    }

    /// Cuts or restores a link in one direction.
    pub fn set_cut(&mut self, from: NodeId, to: NodeId, is_cut: bool) {
        let a = from.0 as usize;
        let b = to.0 as usize;
        if a != b && self.wires.network.is_cut(a, b) != is_cut {
            self.wires.network.set_cut(a, b, is_cut);
            let fault = if is_cut {
                ObservedFault::Cut { to }
            } else {
                ObservedFault::Heal { to }
            };
            self.observe(from, Observation::Fault(fault));
        }
    }

    /// Cuts the links between these nodes and the rest, and restores all other links.
    pub fn partition(&mut self, side: &[NodeId]) {
        for from in self.node_ids() {
            for to in self.node_ids() {
                self.set_cut(from, to, side.contains(&from) != side.contains(&to));
            }
        }
    }

    /// Breaks the connection between two nodes. They may reconnect immediately.
    pub fn disconnect(&mut self, a: NodeId, b: NodeId) {
        self.transport
            .disconnect(&mut self.wires, a.0 as usize, b.0 as usize);
    }

    /// Makes the transport of a node break a connection instead of carrying a frame of more than
    /// `bytes`, until [`heal`](Self::heal) is called.
    pub fn limit_packets(&mut self, node: NodeId, bytes: usize) {
        self.host_mut(node).largest_packet = bytes;
    }

    /// Sets the bandwidth of all links to and from a node, in bytes per second.
    pub fn set_bandwidth(&mut self, node: NodeId, bandwidth: u64) {
        self.wires.bandwidths[node.0 as usize].fill(bandwidth);
        for sender in &mut self.wires.bandwidths {
            sender[node.0 as usize] = bandwidth;
        }
    }

    /// Delays all packets to and from a node by this much more, until [`heal`](Self::heal) is
    /// called. For a link between two such nodes, the later call counts.
    pub fn set_link_delay(&mut self, node: NodeId, delay: Duration) {
        for peer in self.node_ids() {
            let a = node.0 as usize;
            let b = peer.0 as usize;
            self.wires.network.set_extra_delay(a, b, delay);
            self.wires.network.set_extra_delay(b, a, delay);
        }
    }

    /// Sets the network conditions: `responses` for Raft responses, and `requests` for all other
    /// packets.
    pub fn set_conditions(&mut self, requests: Conditions, responses: Conditions) {
        self.wires.network.requests = requests;
        self.wires.network.responses = responses;
    }

    /// Clears the faults of a machine and restores its links. It does not start the process, or
    /// reset bandwidths, clocks and flipped bits.
    pub fn heal(&mut self, node: NodeId) {
        self.set_paused(node, false);
        let durations = LANES.map(|_| self.setup.jobs.clone());
        let now = self.now();
        let host = self.host_mut(node);
        host.scheduled_crash = None;
        host.stalled = Default::default();
        host.durations = durations;
        host.end_slow_syncs(now);
        host.cpu_quota = None;
        host.largest_packet = usize::MAX;
        host.dir.end_faults();
        self.set_link_delay(node, Duration::ZERO);
        for peer in self.node_ids() {
            self.set_cut(node, peer, false);
            self.set_cut(peer, node, false);
        }
    }
}
