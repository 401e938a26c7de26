//! The interface through which traces, recorders and tests observe a running world.

use core::time::Duration;

use raft_core::state::State;
use raft_core::{Action, Event, LogIndex, LogPosition, Message, NodeId};
use serde::{Deserialize, Serialize};

use super::{ClockRate, Entry};
use crate::time::Time;

/// Something that happens at a node: an event, an action, a lost message or a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation<'a> {
    /// The node handles an event.
    Event(&'a Event),
    /// The node's state after handling an event, or after starting.
    State(&'a State),
    /// The driver executes an action. For a `Persist`, this is the start of the write.
    Action(&'a Action),
    /// A write of the term and vote that was not instantaneous has become durable.
    Synced,
    /// The state machine applies a committed entry.
    Applied {
        /// The index of the entry.
        index: LogIndex,
        /// The entry.
        entry: &'a Entry,
    },
    /// The state machine replaces its state with a snapshot.
    Loaded {
        /// The last entry that the snapshot covers.
        position: LogPosition,
    },
    /// A copy of a message is in flight and will arrive.
    InFlight {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: &'a Message,
        /// The time of its arrival.
        arrives: Time,
    },
    /// A message was lost in the network, or its receiver was down or had a full socket buffer.
    Lost {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: &'a Message,
    },
    /// A fault of the node starts or ends.
    Fault(ObservedFault),
}

/// The effect of a fault on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObservedFault {
    /// The machine loses power.
    Crash,
    /// The process is killed, but the machine keeps running.
    Kill,
    /// The node starts from its disk.
    Restart,
    /// The process is suspended.
    Pause,
    /// The process resumes.
    Resume,
    /// The clock changes its rate.
    ClockRate(ClockRate),
    /// The clock jumps forward.
    ClockLeap(Duration),
    /// The link to another node is cut.
    Cut {
        /// The receiver.
        to: NodeId,
    },
    /// The link to another node works again.
    Heal {
        /// The receiver.
        to: NodeId,
    },
    /// The last position of a log that the application replicates itself changes.
    LogTail(LogPosition),
}

/// Receives every observation in a world, in order. The observer `()` ignores them all.
///
/// To test your own system under faults, write a model of it as an observer:
///
/// ```
/// use raft_core::{Action, Leadership, NodeId, Term};
/// use raft_driver_sim::{Observation, Observer, Settings, Time, World};
/// use std::time::Duration;
///
/// /// A store that refuses writes with a lower fencing token than it has seen.
/// #[derive(Default)]
/// struct Store {
///     token: Term,
///     refused: u32,
/// }
///
/// impl Observer for Store {
///     fn observe(&mut self, _: Time, _: NodeId, observation: Observation<'_>) {
///         if let Observation::Action(Action::Leadership(Leadership::Confirmed { term, .. })) =
///             observation
///         {
///             self.refused += u32::from(*term < self.token);
///             self.token = self.token.max(*term);
///         }
///     }
/// }
///
/// let mut world = World::observed(&Settings::default(), 7, Store::default())?;
/// for _ in 0..20 {
///     world.run_for(Duration::from_secs(1))?;
///     if let Some((leader, _)) = world.leader() {
///         world.pause(leader);
///     }
///     world.run_for(Duration::from_secs(2))?;
///     for node in world.node_ids() {
///         world.resume(node);
///     }
/// }
/// assert!(world.observer().token >= Term(20));
/// assert_eq!(world.observer().refused, 0);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Observer {
    /// Called for each observation, with the time and the node at which it happened.
    fn observe(&mut self, time: Time, node: NodeId, observation: Observation<'_>);
}

impl Observer for () {
    #[inline]
    fn observe(&mut self, _: Time, _: NodeId, _: Observation<'_>) {}
}

/// Both observers see every observation.
impl<A: Observer, B: Observer> Observer for (A, B) {
    fn observe(&mut self, time: Time, node: NodeId, observation: Observation<'_>) {
        self.0.observe(time, node, observation);
        self.1.observe(time, node, observation);
    }
}

impl<O: Observer> Observer for Option<O> {
    fn observe(&mut self, time: Time, node: NodeId, observation: Observation<'_>) {
        if let Some(observer) = self {
            observer.observe(time, node, observation);
        }
    }
}
