//! The loop around the node. It returns packets and replies to its caller, so any runtime can host
//! it.

use std::time::Duration;

use raft_core::{Config, Failure, Limits, LogIndex, Next, Node, NodeId, Packet, Record};

use crate::Result;
use crate::store::{Import, Store};

/// The state for `Record::bootstrap`. Like every state, it is only an index, and an empty database
/// has index zero.
pub const INITIAL_STATE: [u8; 8] = 0_u64.to_le_bytes();

/// A client, with the key if it reads.
pub type Ticket<C> = (C, Option<Vec<u8>>);

/// What the runtime must do. `C` identifies a client.
pub enum Output<C> {
    /// Send a packet to this address. If it has a state, its receiver downloads [`Store::export`]
    /// before it handles the packet.
    Send(String, Packet),
    /// Reply to a client, with the value if it has read one.
    Reply(C, std::result::Result<Option<Vec<u8>>, Failure>),
    /// Wait for input for at most this long.
    Wait(Duration),
}

/// One member.
pub struct Service<C> {
    /// Takes the packets without a state, and the membership changes.
    pub node: Node<Ticket<C>>,
    /// The database.
    pub store: Store,
    /// The export that the next `Load` asks for.
    import: Option<Import>,
    /// The memory for entries that a follower still needs.
    log_budget: usize,
}

fn index_of(state: &[u8]) -> Result<LogIndex> {
    Ok(LogIndex(u64::from_le_bytes(state.try_into()?)))
}

impl<C> Service<C> {
    /// Restores the node. `first` is the record of a first start, and `None` at a restart.
    pub fn start(
        config: Config,
        limits: Limits,
        seed: u64,
        first: Option<Record>,
        mut store: Store,
        log_budget: usize,
    ) -> Result<Self> {
        let mut records = store.records()?;
        if first.is_some() && !records.is_empty() {
            return Err("this database has records, so this is not a first start".into());
        }
        records.extend(first);
        let mut node = Node::restore(config, limits, seed, records)?;
        node.keep_records();
        node.already_applied(store.applied());
        Ok(Service {
            node,
            store,
            import: None,
            log_budget,
        })
    }

    /// Proposes to append to the value of a key.
    pub fn append(&mut self, client: C, key: &[u8], suffix: &[u8]) -> Result {
        self.node
            .propose(&postcard::to_vec(&(key, suffix))?, (client, None));
        Ok(())
    }

    /// Reads the value of a key.
    pub fn get(&mut self, client: C, key: &[u8]) {
        self.node.read((client, Some(key.to_vec())));
    }

    /// Handles a packet with a state, once its sender's export has been downloaded.
    pub fn receive_export(&mut self, from: NodeId, packet: Packet, import: Import) -> Result {
        let needed = index_of(packet.state().unwrap_or_default())?;
        // The sender may have crashed since its snapshot, and lost its latest changes.
        if import.applied >= needed && self.import.is_none() {
            self.import = Some(import);
            self.node.receive(from, packet);
        }
        Ok(())
    }

    /// Executes the node's next instruction.
    pub fn poll(&mut self, now: impl Fn() -> Duration) -> Result<Option<Output<C>>> {
        let mut output = None;
        match self.node.next(now) {
            Next::Write(record) => self.store.add_record(&record)?,
            Next::Rewrite(record) => self.store.replace_records(&record)?,
            Next::Sync => {
                self.store.commit()?;
                self.node.synced();
            }
            Next::Send { to, packet } => {
                let address = self.node.address(to);
                output = address.map(|address| Output::Send(address.into(), packet));
            }
            Next::Apply {
                index,
                command,
                ticket,
            } => {
                let (key, suffix) = postcard::from_bytes(&command)?;
                self.store.append(key, suffix)?;
                self.store.advance_to(index);
                output = ticket.map(|(client, _)| Output::Reply(client, Ok(None)));
            }
            Next::Load(state) if *state == INITIAL_STATE => {}
            Next::Load(_) => {
                let import = self
                    .import
                    .take()
                    .ok_or("the database is behind its snapshot")?;
                self.store.import(import)?;
                // The export may be later than the snapshot.
                self.node.already_applied(self.store.applied());
            }
            Next::Snapshot(point) => {
                // The last entries may hold no command, so no `Apply` has stored this index.
                let index = point.index();
                self.store.advance_to(index);
                self.node.snapshot(point, index.0.to_le_bytes().into());
            }
            Next::Ready((client, key)) => {
                let value = key.map(|key| self.store.get(&key)).transpose()?;
                output = Some(Output::Reply(client, Ok(value)));
            }
            Next::Failed((client, _), failure) => {
                output = Some(Output::Reply(client, Err(failure)))
            }
            Next::Report(_) => {}
            Next::Wait(time) => {
                // This loop syncs at once, so a node that has not asked for the export by now does
                // not need it.
                self.import = None;
                self.node.trim_log(self.log_budget);
                output = Some(Output::Wait(time));
            }
        }
        Ok(output)
    }
}
