use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::{error::Error, io};

use boot_time::Instant; // unlike std's, it keeps counting while Linux is suspended
use raft_core::{Failure, Next, Node, NodeId, Packet, Record};

/// Any value can be a ticket. Here it is the channel on which a client waits for the sum.
type Ticket = Sender<Result<u64, Failure>>;
enum Input {
    Packet(NodeId, Packet),
    Add(u64, Ticket),
    Read(Ticket),
}

/// Your storage, which keeps `record.encode()`.
trait Storage {
    fn append(&mut self, record: Record) -> io::Result<()>;
    fn replace(&mut self, record: Record) -> io::Result<()>;
    fn sync(&mut self) -> io::Result<()>;
}

/// Replicates a sum.
fn run(
    mut node: Node<Ticket, Instant>,
    mut disk: impl Storage,
    inbox: Receiver<Input>,
    send: impl Fn(&str, Packet),
) -> Result<(), Box<dyn Error>> {
    let mut sum = 0_u64;
    loop {
        match node.next(Instant::now) {
            Next::Write(record) => disk.append(record)?,
            Next::Rewrite(record) => disk.replace(record)?,
            Next::Sync => {
                disk.sync()?;
                node.synced();
            }
            Next::Send { to, packet } => {
                if let Some(address) = node.address(to) {
                    send(address, packet);
                }
            }
            Next::Apply {
                command, ticket, ..
            } => {
                sum = sum.wrapping_add(u64::from_le_bytes(command[..].try_into()?));
                if let Some(client) = ticket {
                    _ = client.send(Ok(sum));
                }
            }
            Next::Load(state) => sum = u64::from_le_bytes(state[..].try_into()?),
            Next::Snapshot(point) => node.snapshot(point, sum.to_le_bytes().into()),
            Next::Ready(client) => _ = client.send(Ok(sum)),
            Next::Failed(client, failure) => _ = client.send(Err(failure)),
            Next::Report(_) => {} // for logs and metrics
            Next::Wait(time) => match inbox.recv_timeout(time) {
                Ok(Input::Packet(from, packet)) => node.receive(from, packet),
                Ok(Input::Add(number, client)) => node.propose(&number.to_le_bytes(), client),
                Ok(Input::Read(client)) => node.read(client),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            },
        }
    }
}
