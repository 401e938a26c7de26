//! The faults of machines and links. Those of files are methods of the [disk](Hosts::disk).

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::Lane;

use super::dir::SimDir;
use super::failure::Promise;
use super::host::{Crash, LANES, Moment};
use super::hosts::Hosts;
use crate::settings::Conditions;
use crate::world::{ClockRate, Observation, ObservedFault};

impl Hosts<'_> {
    /// Ends the process of a node now. A power cut also hits a machine without a process.
    pub fn crash(&mut self, node: NodeId, crash: Crash) {
        if self.view(node).is_some() {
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

    /// Ends the process of a node later.
    pub fn crash_at(&mut self, node: NodeId, moment: Moment, crash: Crash) {
        self.host_mut(node).doom = Some((moment, crash));
    }

    /// Ends the process of a node, and gives its machine an empty disk. Returns the former one.
    pub fn wipe(&mut self, node: NodeId) -> SimDir {
        let empty = self.host_mut(node).new_dir();
        self.swap_disk(node, empty)
    }

    /// The same with any disk.
    pub fn swap_disk(&mut self, node: NodeId, disk: SimDir) -> SimDir {
        self.crash(node, Crash::Kill);
        std::mem::replace(&mut self.host_mut(node).dir, disk)
    }

    /// From now on it is no failure if a node stops by itself, or has forgotten its promises so far.
    pub fn excuse(&mut self, node: NodeId) {
        self.host_mut(node).may_stop = true;
        self.safety.forget(self.host(node).disk);
    }

    /// Ends the checks of a promise, for a run outside its conditions.
    pub fn waive(&mut self, promise: Promise) {
        self.waived.push(promise);
    }

    /// Gives one of the [last machines](super::Setup::twins) an empty disk, and the number and settings of a node. All nodes hear both.
    /// They answer the first, until they are [routed](Self::route) elsewhere.
    pub fn make_twin(&mut self, machine: NodeId, node: NodeId) {
        self.wipe(machine);
        self.host_mut(machine).settings = self.host(node).settings.clone();
        self.names.twins.insert(machine, node);
        self.names.routes.retain(|_, target| *target != machine);
    }

    /// Lets a sender find this machine under its number.
    pub fn route(&mut self, sender: NodeId, machine: NodeId) {
        let number = self.names.number(machine);
        let before = self
            .names
            .routes
            .insert((sender, number), machine)
            .unwrap_or(number);
        if before != machine && before != sender {
            self.disconnect(sender, before);
        }
    }

    /// Loses all hellos to and from a node. To the others it then looks like a release that has none.
    pub fn set_drops_hellos(&mut self, node: NodeId, drops: bool) {
        self.host_mut(node).drops_hellos = drops;
    }

    /// Suspends a process, or lets it go on. Its clock runs meanwhile.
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

    /// Lets a clock drift. Leases allow for 1 %.
    pub fn set_clock_rate(&mut self, node: NodeId, rate: ClockRate) {
        let now = self.now();
        self.host_mut(node).clock.set_rate(rate, now);
        self.observe(node, Observation::Fault(ObservedFault::ClockRate(rate)));
        self.wires.wake(node.0 as usize);
    }

    /// Lets the jobs of a lane hang, or go on.
    pub fn set_stalled(&mut self, node: NodeId, lane: Lane, is_stalled: bool) {
        self.host_mut(node).stalled[lane as usize] = is_stalled;
    }

    /// Lets all jobs on the files of a node hang, until it is [healed](Self::heal).
    pub fn stall_disk(&mut self, node: NodeId) {
        self.host_mut(node).stalled = LANES.map(|lane| lane != Lane::Apply);
    }

    /// Sets the duration of the next jobs of a lane.
    pub fn set_job_time(&mut self, node: NodeId, lane: Lane, time: RangeInclusive<Duration>) {
        self.host_mut(node).durations[lane as usize] = time;
    }

    /// Cuts a link in one direction, or mends it.
    pub fn set_cut(&mut self, from: NodeId, to: NodeId, is_cut: bool) {
        let (a, b) = (from.0 as usize, to.0 as usize);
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

    /// Cuts the links between these nodes and the rest, and mends all others.
    pub fn partition(&mut self, side: &[NodeId]) {
        for from in self.node_ids() {
            for to in self.node_ids() {
                self.set_cut(from, to, side.contains(&from) != side.contains(&to));
            }
        }
    }

    /// Breaks the connection between two nodes. They may connect again at once.
    pub fn disconnect(&mut self, a: NodeId, b: NodeId) {
        self.transport
            .disconnect(&mut self.wires, a.0 as usize, b.0 as usize);
    }

    /// Sets the bytes a second of all links to and from a node.
    pub fn set_bandwidth(&mut self, node: NodeId, bandwidth: u64) {
        self.wires.bandwidths[node.0 as usize].fill(bandwidth);
        for sender in &mut self.wires.bandwidths {
            sender[node.0 as usize] = bandwidth;
        }
    }

    /// Sets the network for the responses of the core, and for all other packets.
    pub fn set_conditions(&mut self, requests: Conditions, responses: Conditions) {
        (self.wires.network.requests, self.wires.network.responses) = (requests, responses);
    }

    /// Ends the faults of a machine and mends its links. It starts no process, and leaves bandwidths, clocks and flipped bits.
    pub fn heal(&mut self, node: NodeId) {
        self.set_paused(node, false);
        let durations = LANES.map(|_| self.setup.jobs.clone());
        let host = self.host_mut(node);
        (host.doom, host.stalled, host.durations) = (None, Default::default(), durations);
        host.dir.end_faults();
        for peer in self.node_ids() {
            self.set_cut(node, peer, false);
            self.set_cut(peer, node, false);
        }
    }
}
