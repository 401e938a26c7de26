//! The state machines of all nodes.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::{LogIndex, LogPosition, NodeId, Term};
use raft_replica::{Clock, Outcome, Replica, SessionId, Stamp, Storage};

use crate::time::Time;
use crate::world::{Observation, ObservedFault, Observer};

/// A state machine on each node. `D` is what a node keeps when it crashes.
pub(crate) struct Members<'a, D, S: Storage> {
    open: &'a dyn Fn(&mut D) -> S,
    nodes: Vec<Member<D, S>>,
    /// The content of entries, by the number that the simulated log holds.
    contents: Vec<Vec<u8>>,
    /// The committed entries with content.
    committed: Vec<(LogPosition, u64)>,
    /// How many entries there are to an image.
    image_every: u64,
    /// The image after some entries.
    images: BTreeMap<LogIndex, Vec<u8>>,
    /// The entry in which each command of a session ran, and the answer.
    ran: BTreeMap<(SessionId, u64), (LogIndex, Vec<u8>)>,
    /// What the nodes have applied since the last look.
    pub(crate) applied: Vec<Applied<S::Answer>>,
    pub(crate) failure: Option<String>,
}

struct Member<D, S: Storage> {
    disk: D,
    replica: Replica<S>,
    /// The clock of this node as the leader of a term.
    clock: (Term, Clock),
}

/// An entry that a node has applied.
pub(crate) struct Applied<A> {
    pub(crate) node: NodeId,
    /// The number of its content.
    pub(crate) content: u64,
    pub(crate) outcomes: Vec<Outcome<A>>,
}

impl<'a, D: Default, S: Storage> Members<'a, D, S> {
    pub(crate) fn new(open: &'a dyn Fn(&mut D) -> S, nodes: usize, image_every: u64) -> Self {
        let start = || {
            let mut disk = D::default();
            let replica = start(open, &mut disk);
            let clock = (Term(0), Clock::new(Duration::ZERO));
            Member {
                disk,
                replica,
                clock,
            }
        };
        let nodes: Vec<_> = (0..nodes).map(|_| start()).collect();
        let first = image_of(&nodes[0].replica);
        let failure = first.as_ref().err().cloned();
        Members {
            open,
            nodes,
            contents: Vec::new(),
            committed: Vec::new(),
            image_every,
            images: BTreeMap::from([(LogIndex(0), first.unwrap_or_default())]),
            ran: BTreeMap::new(),
            applied: Vec::new(),
            failure,
        }
    }

    /// What the leader of a term proposes for a request, as a number. `now` is the time on its clock.
    pub(crate) fn entry(
        &mut self,
        leader: (NodeId, Term),
        now: Duration,
        seed: u64,
        request: &[u8],
    ) -> u64 {
        let (node, term) = leader;
        let ids = (0..self.nodes.len() as u64).map(NodeId);
        let member = &mut self.nodes[node.0 as usize];
        if member.clock.0 != term {
            member.clock = (term, Clock::new(now));
        }
        let stamp = Stamp {
            time: member.clock.1.time(member.replica.time(), now),
            seed,
            version: member.replica.known_to(ids),
        };
        self.contents.push(stamp.entry(request));
        self.contents.len() as u64 - 1
    }

    /// The number of bytes in an entry.
    pub(crate) fn size(&self, content: u64) -> usize {
        self.contents[content as usize].len()
    }

    /// The image of a node's state.
    pub(crate) fn image(&self, node: NodeId) -> Result<Vec<u8>, String> {
        image_of(&self.nodes[node.0 as usize].replica)
    }

    /// The entry in which a command ran.
    pub(crate) fn ran(&self, session: SessionId, number: u64) -> LogIndex {
        self.ran[&(session, number)].0
    }

    fn apply(&mut self, node: NodeId, position: LogPosition, content: u64) -> Result<(), String> {
        let index = position.index;
        let member = &mut self.nodes[node.0 as usize];
        if index <= member.replica.applied().index {
            return Ok(());
        }
        let entry = &self.contents[content as usize];
        let applied = member.replica.apply(position, entry);
        let outcomes = applied.map_err(|error| error.to_string())?;
        for outcome in &outcomes {
            if let Outcome::Answered {
                session,
                number,
                answer,
            } = outcome
            {
                let answer = rmp_serde::to_vec_named(answer).map_err(|error| error.to_string())?;
                let ran = self.ran.entry((*session, *number));
                let (first, known) = ran.or_insert((index, answer.clone()));
                if *known != answer && *first == index {
                    return Err(format!("two nodes differ in the answer of entry {index}"));
                }
                if *known != answer {
                    return Err(format!(
                        "the command of entry {first} ran again in entry {index}"
                    ));
                }
            }
        }
        if self
            .committed
            .last()
            .is_none_or(|(last, _)| *last < position)
        {
            self.committed.push((position, content));
        }
        self.applied.push(Applied {
            node,
            content,
            outcomes,
        });
        // Each node saves its state now and then, and not at the same entries as the others.
        if (index.0 + 3 * node.0).is_multiple_of(7 * self.image_every) {
            member.replica.save().map_err(|error| error.to_string())?;
        }
        if index.0.is_multiple_of(self.image_every) {
            let image = self.image(node)?;
            match self.images.get(&index) {
                Some(first) if *first != image => {
                    return Err(format!(
                        "after entry {index} the state differs between two nodes"
                    ));
                }
                Some(_) => {}
                None => {
                    self.images.insert(index, image);
                    self.check_image(index)?;
                }
            }
        }
        Ok(())
    }

    /// An image reads back as the same state.
    fn check_image(&self, index: LogIndex) -> Result<(), String> {
        let image = &self.images[&index];
        let mut other = start(self.open, &mut D::default());
        let restored = other.restore(&**image);
        restored.map_err(|error| {
            format!("an image of the state after entry {index} does not read back: {error}")
        })?;
        if image_of(&other)? == *image {
            Ok(())
        } else {
            Err(format!(
                "an image of the state after entry {index} reads back differently: does it skip a field, or hold a \
                 HashMap? Its order changes, that of a BTreeMap does not"
            ))
        }
    }

    /// A node loads a snapshot, unless its state is newer.
    fn load(&mut self, node: NodeId, position: LogPosition) -> Result<(), String> {
        let replica = &mut self.nodes[node.0 as usize].replica;
        let images = self.images.range(..=position.index);
        if let Some((_, image)) = images.last().filter(|_| replica.applied() < position) {
            let restored = replica.restore(&**image);
            restored.map_err(|error| error.to_string())?;
            // There may have been no image at this entry.
            for (at, content) in &self.committed {
                if at.index <= position.index {
                    let applied = replica.apply(*at, &self.contents[*content as usize]);
                    applied.map_err(|error| error.to_string())?;
                }
            }
        }
        Ok(())
    }

    /// A process ends, and with it everything that its state machine has not saved.
    fn crash(&mut self, node: NodeId) -> Result<(), String> {
        let member = &mut self.nodes[node.0 as usize];
        member.replica = start(self.open, &mut member.disk);
        let saved = member.replica.applied().index;
        match self.images.get(&saved) {
            Some(image) if *image != image_of(&member.replica)? => Err(format!(
                "after a crash the state is not the one that was saved after entry {saved}"
            )),
            _ => Ok(()),
        }
    }
}

fn start<D, S: Storage>(open: &dyn Fn(&mut D) -> S, disk: &mut D) -> Replica<S> {
    Replica::open(open(disk)).expect("the state machine opens")
}

fn image_of<S: Storage>(replica: &Replica<S>) -> Result<Vec<u8>, String> {
    let mut image = Vec::new();
    let written = replica.image().and_then(|write| write(&mut image));
    written.map_err(|error| error.to_string())?;
    Ok(image)
}

impl<D: Default, S: Storage> Observer for Members<'_, D, S> {
    fn observe(&mut self, _: Time, node: NodeId, observation: Observation<'_>) {
        let result = match observation {
            Observation::Applied { index, entry } => match entry.command {
                Some(content) => {
                    let term = entry.term;
                    self.apply(node, LogPosition { term, index }, content)
                }
                None => Ok(()),
            },
            Observation::Loaded { position } => self.load(node, position),
            Observation::Fault(ObservedFault::Crash | ObservedFault::Kill) => self.crash(node),
            _ => Ok(()),
        };
        if let Err(failure) = result {
            self.failure.get_or_insert(failure);
        }
    }
}
