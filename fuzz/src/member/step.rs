//! The steps of an input. Each has a byte for its kind and a byte for its argument, and any two
//! bytes are a valid step.

use std::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Admin, Input, MemberChange, Token, Work};

use super::cluster::Cluster;
use super::node::{Condition, ELECTION_TIMEOUT, INITIAL_MEMBERS, LANES, NODES, address};

/// The unit of a step's duration.
const TICK: Duration = Duration::from_millis(5);

/// For a step on a node, the low three bits of the argument select the node, and the other five are
/// its `detail`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Runs all jobs, packets and timers for some ticks. An election alone would otherwise take
    /// dozens of steps.
    Run,
    /// The same for a number of events, so that the next step can hit any moment.
    Advance,
    /// Lets some ticks pass, in which only timers fire.
    Wait,
    Deliver,
    /// Drops a datagram, or breaks the connection of another packet.
    Drop,
    Duplicate,
    FinishJob,
    Write,
    Read,
    /// Stalls one lane of a node, or none.
    Stall,
    /// Splits the nodes by the bits of the argument. Zero heals the network.
    Partition,
    TransferLeadership,
    /// Kills a process, cuts the power or tears the unsynced writes, and restarts the node at once
    /// or leaves it down.
    Crash,
    Start,
    Stop,
    Wipe,
    /// Fails one of the next writes or syncs. Before a crash, this leaves a job half done.
    FailIo,
    ChangeMembers,
}

/// Steps that make progress appear more than once, so that random inputs get somewhere.
const STEPS: [Step; 24] = {
    use Step::*;
    [
        Run,
        Advance,
        Wait,
        Deliver,
        Drop,
        Duplicate,
        FinishJob,
        Write,
        Read,
        Stall,
        Partition,
        TransferLeadership,
        Crash,
        Start,
        Stop,
        Wipe,
        FailIo,
        ChangeMembers,
        Run,
        Advance,
        Advance,
        Deliver,
        FinishJob,
        Write,
    ]
};

impl Step {
    pub(super) fn decode(byte: u8) -> Step {
        STEPS[usize::from(byte) % STEPS.len()]
    }

    pub(super) fn perform(self, cluster: &mut Cluster, argument: u8) {
        let time = TICK * argument.into();
        let packet = cluster.network.select(argument);
        let packet = packet.map(|position| (position, &cluster.network.in_flight[position]));
        match (self, packet) {
            (Step::Run, _) => cluster.run_for(time),
            (Step::Advance, _) => {
                let until = cluster.now + 2 * ELECTION_TIMEOUT;
                (0..=argument % 32).for_each(|_| _ = cluster.advance(until));
            }
            (Step::Wait, _) => {
                let until = cluster.now + time;
                while cluster.fire_timer(until) {}
            }
            (Step::Deliver, Some((position, transit))) if cluster.can_deliver(transit) => {
                cluster.deliver(position);
            }
            (Step::Drop, Some((position, transit))) if transit.is_datagram() => {
                cluster.network.in_flight.remove(position);
            }
            (Step::Drop, Some((_, transit))) => cluster.disconnect(transit.from, transit.to),
            (Step::Duplicate, Some((_, transit))) if transit.is_datagram() => {
                cluster.network.send(transit.clone());
            }
            (Step::Deliver | Step::Drop | Step::Duplicate, _) => {}
            (Step::Partition, _) => cluster.network.partition = argument,
            _ => self.perform_on(cluster, select_node(cluster, argument), argument >> 3),
        }
    }

    fn perform_on(self, cluster: &mut Cluster, node: usize, detail: u8) {
        let admin = |request| Input::Admin(Token(0), request);
        let lane = LANES.get(usize::from(detail % 8)).copied();
        let machine = &mut cluster.nodes[node];
        match (self, &mut machine.process) {
            (Step::FinishJob, _) => {
                cluster.finish_job(node, |own| lane.is_none_or(|lane| lane == own));
            }
            (Step::Write, _) => cluster.write(node, 16 * usize::from(detail)),
            (Step::Read, Some(process)) => {
                process.read(&cluster.history, cluster.now);
                cluster.turn(node);
            }
            (Step::Stall, Some(process)) => process.stalled = lane,
            (Step::TransferLeadership, _) => {
                let to = NodeId(u64::from(detail) % NODES as u64);
                cluster.handle(node, admin(Admin::Transfer(Some(to))));
            }
            (Step::Crash, _) => {
                cluster.kill(node);
                if detail & 1 == 1 {
                    cluster.nodes[node].disk.cut_power(detail & 2 == 0);
                }
                if detail & 4 == 0 {
                    cluster.start(node);
                }
            }
            (Step::Start, _) => cluster.start(node),
            (Step::Stop, _) => cluster.handle(node, admin(Admin::ShutDown(Work::Ended))),
            (Step::Wipe, _) => {
                cluster.wipe(node);
                cluster.start(node);
            }
            (Step::FailIo, Some(process)) => {
                process.has_io_fault = true;
                machine.disk.fail_after(detail.into());
            }
            (Step::ChangeMembers, _) => change_members(cluster, node, detail),
            _ => {}
        }
    }
}

/// 0 to 3 are node ids. The others count from the latest leader, so a step keeps its meaning if
/// another node wins the election.
fn select_node(cluster: &Cluster, argument: u8) -> usize {
    match usize::from(argument % 8) {
        node @ ..NODES => node,
        4 | 5 => cluster.history.latest_leader,
        follower => (cluster.history.latest_leader + follower - 5) % INITIAL_MEMBERS,
    }
}

pub(super) fn change_members(cluster: &mut Cluster, through: usize, detail: u8) {
    let target = usize::from(detail) % NODES;
    let node = &mut cluster.nodes[target];
    let change = if detail & 4 == 0 {
        let id = node.id;
        cluster.start(target);
        MemberChange::Add(id, address(id))
    } else {
        node.condition = node.condition.max(Condition::Removed);
        MemberChange::Remove(node.id)
    };
    if let Some(process) = &mut cluster.nodes[through].process {
        process.member.change_members(Token(1), change);
        cluster.turn(through);
    }
}
