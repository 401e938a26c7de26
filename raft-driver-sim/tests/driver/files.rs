//! A driver whose states only name files. It syncs on its loop, and never deletes a file.

use std::time::Duration;

use raft_core::state::State;
use raft_core::{Failure, Next, Node, NodeId, Packet, Record};
use raft_driver_sim::driver::{Driver, Error, Output, Reply, Request, SimDir, Start};

use super::in_place::{read, replace};

pub(super) struct Files {
    /// A ticket is the id of the request, and whether it is a read.
    node: Node<(u64, bool)>,
    list: Vec<u64>,
    records: Vec<Vec<u8>>,
    disk: SimDir,
}

impl Driver for Files {
    fn initial_state() -> Vec<u8> {
        Vec::new()
    }

    fn start(start: Start) -> Result<Self, Error> {
        let mut records = Vec::from_iter(start.first);
        if records.is_empty() {
            for bytes in rmp_serde::from_slice::<Vec<Vec<u8>>>(&read(&start.disk, "records")?)? {
                records.push(Record::decode(&bytes)?);
            }
        }
        Ok(Files {
            node: Node::restore(start.config, start.limits, start.seed, records)?,
            list: Vec::new(),
            records: Vec::new(),
            disk: start.disk,
        })
    }

    fn receive(&mut self, from: NodeId, packet: Packet) {
        self.node.receive(from, packet);
    }

    fn request(&mut self, id: u64, request: Request) {
        match request {
            Request::Append(number) => self.node.propose(&number.to_le_bytes(), (id, false)),
            Request::Read => self.node.read((id, true)),
            Request::AddVoter(node, address) => self.node.add_voter(node, &address, (id, false)),
            Request::Remove(node) => self.node.remove(node, (id, false)),
        }
    }

    fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error> {
        let reply = |id, reply| Ok(Some(Output::Reply(id, reply)));
        match self.node.next(|| now) {
            Next::Write(record) => self.records.push(record.encode()),
            Next::Rewrite(record) => self.records = vec![record.encode()],
            Next::Sync => {
                replace(&self.disk, "records", &rmp_serde::to_vec(&self.records)?)?;
                self.node.synced();
            }
            Next::Send { to, packet } => {
                let address = self.node.address(to);
                return Ok(address.map(|address| Output::Send(address.into(), packet)));
            }
            Next::Apply {
                command, ticket, ..
            } => {
                self.list.push(u64::from_le_bytes(command[..].try_into()?));
                return Ok(ticket.map(|(id, _)| Output::Reply(id, Reply::Done)));
            }
            Next::Load(name) if name.is_empty() => {}
            Next::Load(name) => {
                self.list = rmp_serde::from_slice(&read(&self.disk, str::from_utf8(&name)?)?)?;
            }
            Next::Snapshot(point) => {
                let name = format!("state-{}", point.index());
                replace(&self.disk, &name, &rmp_serde::to_vec(&self.list)?)?;
                self.node.snapshot(point, name.into());
            }
            Next::Ready((id, true)) => return reply(id, Reply::List(self.list.clone())),
            Next::Ready((id, false)) => return reply(id, Reply::Done),
            Next::Failed((id, _), Failure::Unknown) => return reply(id, Reply::Unknown),
            Next::Failed((id, _), _) => return reply(id, Reply::NoEffect),
            Next::Report(_) => {}
            Next::Wait(time) => return Ok(Some(Output::Wait(time))),
        }
        Ok(None)
    }

    fn state(&self) -> &State {
        self.node.state()
    }

    fn exports(&self) -> bool {
        true
    }

    fn export(&mut self, state: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        read(&self.disk, str::from_utf8(state)?).map(Some)
    }

    fn receive_export(
        &mut self,
        from: NodeId,
        packet: Packet,
        export: Vec<u8>,
    ) -> Result<(), Error> {
        let name = packet.state().ok_or("an export without a state")?;
        replace(&self.disk, str::from_utf8(name)?, &export)?;
        self.node.receive(from, packet);
        Ok(())
    }
}
