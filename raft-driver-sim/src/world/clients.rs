//! Proposals and reads from simulated clients.

use raft_core::report::ProposalRefusal;
use raft_core::{Event, LogPosition, NodeId};

use super::machine::PendingRead;
use super::{Observer, World, driver, step};
use crate::checker::logs;

/// Proposes commands to a node. A node that cannot handle events right now refuses as if it were
/// not the leader.
pub(super) fn propose(
    world: &mut World<impl Observer>,
    node: NodeId,
    commands: &[u64],
) -> Result<LogPosition, ProposalRefusal> {
    let index = world.index(node);
    let local = world.local_now(index);
    if !world.machines[index].can_step() {
        return Err(ProposalRefusal::NotLeader);
    }
    let Some(process) = world.machines[index].process.as_mut() else {
        return Err(ProposalRefusal::NotLeader);
    };
    let batch = commands.iter().copied().map(Some).collect();
    let proposed = process.node.propose(batch).map_err(|(reason, _)| reason)?;
    let count = commands.len() as u32;
    step::stepped(world, index, &Event::Propose { count }, local);
    driver::serve(world, index);
    Ok(proposed)
}

/// Starts a read, and records the last committed entry, which the read must observe.
pub(super) fn read(world: &mut World<impl Observer>, node: NodeId) -> bool {
    let index = world.index(node);
    let local = world.local_now(index);
    let committed = logs::committed(&world.checker);
    if !world.machines[index].can_step() {
        return false;
    }
    let process = world.machines[index].process.as_mut();
    let read = process.and_then(|process| {
        let read = process.node.read(local)?;
        let state = process.node.raft().state();
        let has_lease = process.node.lease().valid_at(local) == Some(state.current_term());
        world.reads += 1;
        let number = (!has_lease).then_some(world.reads);
        world.checker.conform(world.now, index, |conformance, id| {
            number.map_or(Ok(()), |number| conformance.read_began(id, number, state))
        });
        process.reads.push_back(PendingRead {
            read,
            committed,
            number,
        });
        Some(read)
    });
    driver::serve(world, index);
    read.is_some()
}
