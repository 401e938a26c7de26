//! Packets over TCP. A node opens a connection with the line `peer ID`, and then sends each packet
//! behind its length. Any other first line comes from a client.
//!
//! Raft repeats what is lost, so a packet is dropped whenever its connection is down or behind. A
//! real service must authenticate the id, for example with TLS.

use std::collections::HashMap;
use std::time::Duration;

use kv_example::Result;
use kv_example::service::Input;
use raft_core::{NodeId, Packet};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use crate::arguments::{loopback, node_id};
use crate::{Inbox, clients};

const QUEUED_PACKETS: usize = 256;
/// Twice the default `Limits::packet_bytes`, which leaves space for the encoding.
const MAX_PACKET_BYTES: u32 = 2 << 20;
/// A connection is given up when it cannot be opened for this long, or when its data is not
/// acknowledged for twice as long. TCP doubles its wait after each loss, so after a partition of a
/// minute, an old connection could stay silent for another minute.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// `accept` fails while the process is out of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The send queues, by address and by `Packet::is_bulk`. Bulk packets have their own connection, so
/// that they delay no heartbeat.
pub(crate) struct Peers {
    id: NodeId,
    queues: HashMap<(String, bool), mpsc::Sender<Packet>>,
}

impl Peers {
    pub(crate) fn new(id: NodeId) -> Self {
        let queues = HashMap::new();
        Peers { id, queues }
    }

    pub(crate) fn send(&mut self, address: String, packet: Packet) {
        self.queues.retain(|_, queue| !queue.is_closed());
        let queue = self.queues.entry((address, packet.is_bulk()));
        let queue = queue.or_insert_with_key(|(address, _)| {
            let (queue, packets) = mpsc::channel(QUEUED_PACKETS);
            tokio::spawn(connect(self.id, address.clone(), packets));
            queue
        });
        drop(queue.try_send(packet));
    }
}

/// Sends packets until the connection fails. That closes the queue, so the next packet opens a new
/// connection.
async fn connect(id: NodeId, address: String, mut packets: mpsc::Receiver<Packet>) -> Result<()> {
    let connecting = TcpStream::connect(loopback(&address)?);
    let mut stream = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await??;
    stream.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(2 * CONNECT_TIMEOUT))?;
    stream.write_all(format!("peer {id}\n").as_bytes()).await?;
    loop {
        // The peer never writes, so a read ends only with the connection. Without this check, the
        // first packets to a restarted peer would be lost.
        let packet = tokio::select! {
            _ = stream.read_u8() => return Ok(()),
            packet = packets.recv() => packet.ok_or("the node has stopped")?,
        };
        let body = packet.encode();
        let length = u32::try_from(body.len())?.to_be_bytes();
        stream.write_all(&[&length[..], &body].concat()).await?;
    }
}

pub(crate) async fn listen(listener: TcpListener, inbox: Inbox) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(serve(BufReader::new(stream), inbox.clone()))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
        }
    }
}

/// An error ends only this connection.
async fn serve(mut stream: BufReader<TcpStream>, inbox: Inbox) -> Result<()> {
    let line = clients::read_line(&mut stream).await?;
    let Some(from) = line.strip_prefix("peer ") else {
        return clients::serve(stream, line, inbox).await;
    };
    let from = node_id(from)?;
    let result = receive(from, stream, &inbox).await;
    inbox.send(Ok(Input::Closed(from))).await?;
    result
}

async fn receive(from: NodeId, mut stream: BufReader<TcpStream>, inbox: &Inbox) -> Result<()> {
    loop {
        let length = stream.read_u32().await?;
        if length > MAX_PACKET_BYTES {
            return Err("the packet is too long".into());
        }
        let mut body = vec![0; length as usize];
        stream.read_exact(&mut body).await?;
        // A later release may send packets that this one does not know.
        if let Ok(packet) = Packet::decode(&body) {
            inbox.send(Ok(Input::Packet(from, packet))).await?;
        }
    }
}
