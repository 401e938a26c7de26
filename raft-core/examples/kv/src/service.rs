//! The loop around the node. It returns packets, replies and slow work to its caller, so any
//! runtime can host it.

use std::time::Duration;

use raft_core::node::{NodeReport, SnapshotPoint};
use raft_core::{Next, Node, NodeId, Packet};

use crate::Result;
use crate::storage::{Directory, Storage};
use crate::store::{Reply, Request, Store, encode};

/// What the runtime passes in. `C` identifies a client, for example by the sender of a channel.
pub enum Input<C> {
    /// A packet from another node.
    Packet(NodeId, Packet),
    /// The connection from another node has ended, so its process has probably died.
    Closed(NodeId),
    /// A request of a client.
    Request(C, Request),
    /// The result of a sync job.
    Synced,
    /// The result of a snapshot job.
    Snapshot(SnapshotPoint, Vec<u8>),
}

/// What the runtime must do.
pub enum Output<C> {
    /// Send a packet to this address.
    Send(String, Packet),
    /// Reply to a client.
    Reply(C, Reply),
    /// Run this job on another thread, and pass its result in.
    Spawn(Box<dyn FnOnce() -> Result<Input<C>> + Send>),
    /// Log an event.
    Report(NodeReport),
    /// Wait for input for at most this long.
    Wait(Duration),
}

/// One member of the key/value store.
pub struct Service<C, D> {
    /// A ticket is a client, with the key if the client reads.
    pub node: Node<(C, Option<String>)>,
    storage: Storage<D>,
    store: Store,
}

impl<C, D: Directory> Service<C, D> {
    /// Takes a node that was restored from the records of this storage.
    pub fn new(node: Node<(C, Option<String>)>, storage: Storage<D>) -> Self {
        let store = Store::default();
        Service {
            node,
            storage,
            store,
        }
    }

    /// Passes an input to the node.
    pub fn handle(&mut self, input: Input<C>) -> Result<()> {
        let node = &mut self.node;
        match input {
            Input::Packet(from, packet) => node.receive(from, packet),
            Input::Closed(peer) => node.suspect(peer),
            Input::Request(client, request) => match request {
                Request::Write(command) => node.propose(&encode(&command)?, (client, None)),
                Request::Get(key) => node.read((client, Some(key))),
                Request::Add(id, address) => node.add_voter(id, &address, (client, None)),
                Request::Remove(id) => node.remove(id, (client, None)),
            },
            Input::Synced => node.synced(),
            Input::Snapshot(point, state) => node.snapshot(point, state),
        }
        Ok(())
    }

    /// Executes the node's next instruction.
    pub fn poll(&mut self, now: impl Fn() -> Duration) -> Result<Option<Output<C>>> {
        let mut output = None;
        match self.node.next(now) {
            Next::Write(record) => self.storage.append(record),
            Next::Rewrite(record) => self.storage.replace(record),
            Next::Sync => {
                let sync = self.storage.sync_job();
                output = Some(Output::Spawn(Box::new(|| sync().map(|()| Input::Synced))));
            }
            Next::Send { to, packet } => {
                let address = self.node.address(to);
                output = address.map(|address| Output::Send(address.into(), packet));
            }
            Next::Apply {
                command, ticket, ..
            } => {
                self.store.apply(postcard::from_bytes(&command)?);
                output = ticket.map(|(client, _)| Output::Reply(client, Ok(None)));
            }
            Next::Load(state) => self.store = postcard::from_bytes(&state)?,
            Next::Snapshot(point) => {
                // The copy is taken now, because the state moves on while the job runs.
                let store = self.store.clone();
                let job = move || Ok(Input::Snapshot(point, encode(&store)?));
                output = Some(Output::Spawn(Box::new(job)));
            }
            Next::Ready((client, key)) => {
                let value = key.and_then(|key| self.store.get(&key));
                output = Some(Output::Reply(client, Ok(value)));
            }
            Next::Failed((client, _), why) => output = Some(Output::Reply(client, Err(why))),
            Next::Report(report) => output = Some(Output::Report(report)),
            Next::Wait(time) => output = Some(Output::Wait(time)),
        }
        Ok(output)
    }
}
