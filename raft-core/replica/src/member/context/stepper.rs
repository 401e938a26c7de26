//! Keeps the components from giving the core an input, so that [`turn`](crate::member::turn) shows
//! everything that changes Raft's state.
//!
//! The member owns a [`Stepper`], and passes only the [`Context`] inside to its components. They
//! return their inputs for the core.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use raft_core::engine::Engine;
use raft_core::message::AppendEntries;
use raft_core::report::ProposalRefusal;
use raft_core::trace::What;
use raft_core::{Action, Event, Message, NodeId, Timer};
use rand_core::Rng;

use super::Context;
use crate::member::peers::{Peers, Record};
use crate::member::settings::Settings;
use crate::member::wire::frames::Contents;
use crate::member::wire::probe::Probe;

pub(crate) type Core = Engine<Box<dyn Rng + Send>, Duration, Contents>;

/// The core as a component sees it. It can be read, and told about waits and sent messages, on
/// which safety does not depend.
pub(crate) struct SharedCore(Core);

impl Deref for SharedCore {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.0
    }
}

impl SharedCore {
    /// Lets the election timer fire no sooner than at `earliest`.
    pub(crate) fn postpone_election(&mut self, earliest: Duration) {
        let deadlines = self.0.deadlines_mut();
        if let Some(due) = deadlines.get(Timer::Election) {
            deadlines.reschedule(Timer::Election, due.max(earliest));
        }
    }

    /// Lets the election timer fire at `now`, unless it keeps a promise not to vote.
    pub(crate) fn end_random_wait(&mut self, now: Duration) {
        if !self.0.raft().state().in_part_one() {
            self.0.deadlines_mut().reschedule(Timer::Election, now);
        }
    }

    pub(crate) fn repeats_to_removed(&mut self, to: NodeId, message: &AppendEntries) -> bool {
        self.0.repeats_to_removed(to, message)
    }

    pub(super) fn allow_for_slow_disks(&mut self, sync_time: Duration, stall_timeout: Duration) {
        self.0.allow_for_slow_disks(sync_time, stall_timeout);
    }
}

/// A context, and the right to step its core and to write the records of its peers.
pub(crate) struct Stepper(Context);

impl Deref for Stepper {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.0
    }
}

impl DerefMut for Stepper {
    fn deref_mut(&mut self) -> &mut Context {
        &mut self.0
    }
}

impl Stepper {
    pub(crate) fn new(settings: Settings, core: Core) -> Stepper {
        Stepper(Context::new(settings, SharedCore(core)))
    }

    pub(crate) fn peers_mut(&mut self) -> &mut Peers {
        &mut self.0.peers
    }

    pub(crate) fn record(&mut self, id: NodeId) -> &mut Record {
        self.0.peers.record(id)
    }

    pub(crate) fn record_message(&mut self, from: NodeId, message: &Message) {
        let cx = &mut self.0;
        cx.peers.note(&cx.settings.config, cx.now, from, message);
    }

    pub(crate) fn record_probe(&mut self, from: NodeId, probe: Probe, surveyed: Option<Duration>) {
        let path = &mut self.0.peers.record(from).path;
        path.probe_received(&self.0.settings.config, self.0.now, probe, surveyed);
    }

    pub(crate) fn forget_former_members(&mut self) {
        self.0.peers.retain_members(self.0.node.raft().state());
    }

    /// For the calls that a trace does not record.
    pub(crate) fn core(&mut self) -> &mut Core {
        &mut self.0.node.0
    }

    /// Steps the core. The member carries out the actions before it looks at the next input.
    pub(crate) fn step(&mut self, event: Event) -> &[Action] {
        self.core().step(event.clone());
        self.trace(|| What::Event(event));
        self.node.latest_step()
    }

    pub(crate) fn receive(&mut self, from: NodeId, message: Message, contents: Contents) {
        self.core().receive(from, message, contents);
        self.trace(|| What::Event(Event::Receive { from, message }));
    }

    pub(crate) fn propose(&mut self, contents: Contents) -> Result<(), ProposalRefusal> {
        let count = contents.len() as u32;
        self.core()
            .propose(contents)
            .map_err(|(reason, _)| reason)?;
        self.trace(|| What::Event(Event::Propose { count }));
        Ok(())
    }
}
