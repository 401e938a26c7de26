//! A transport over TCP. It follows every rule for transports except authentication: between hosts,
//! wrap its streams in mutual TLS.
//!
//! Each channel has its own connection in each direction, so heartbeats never wait behind entries.
//! A connection carries frames with a length prefix: first a greeting, and then packets. The
//! receiver acknowledges every read with one byte, and an idle sender writes empty frames, so both
//! ends notice a connection that has died without an error.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Channel, Input, LinkEvent, LinkOrder, Packet, Peer, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

// Either `tokio::net` or `turmoil::net`.
use crate::net::{TcpListener, TcpStream};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const PING_INTERVAL: Duration = Duration::from_secs(1);
/// A connection that is silent for this long is dead.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Without a pause, the member would reconnect to a closed port at full speed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const CREDIT: usize = 1 << 20;

pub(crate) struct Transport {
    context: Context,
    address: String,
    listener: TcpListener,
    peers: Vec<Peer>,
    outgoing: BTreeMap<(NodeId, Channel), Outgoing>,
    /// The number of the latest connection that has delivered a packet. Connections are numbered as
    /// they are accepted.
    incoming: BTreeMap<(NodeId, Channel), u64>,
    accepted: u64,
    urgent: Receiver<Arrival>,
    ordered: Receiver<Arrival>,
}

/// What the task of a connection needs.
#[derive(Clone)]
struct Context {
    id: NodeId,
    largest_packet: usize,
    urgent: Sender<Arrival>,
    ordered: Sender<Arrival>,
}

enum Arrival {
    Link(NodeId, LinkEvent),
    Packet {
        from: NodeId,
        address: String,
        connection: u64,
        packet: Packet,
    },
}

enum Queued {
    Packet(Packet),
    CreditRequest(Channel),
}

/// Send credit bounds the queue. Dropping this closes the connection, and discards its packets.
struct Outgoing(UnboundedSender<Queued>, JoinHandle<()>);

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.1.abort();
    }
}

impl Transport {
    /// The peers reach `listener` at `address`.
    pub(crate) fn new(settings: &Settings, address: String, listener: TcpListener) -> Transport {
        let (urgent_sender, urgent) = mpsc::channel(256);
        let (ordered_sender, ordered) = mpsc::channel(4);
        let context = Context {
            id: settings.config.id(),
            largest_packet: settings.limits.largest_packet(),
            urgent: urgent_sender,
            ordered: ordered_sender,
        };
        Transport {
            context,
            address,
            listener,
            peers: Vec::new(),
            outgoing: BTreeMap::new(),
            incoming: BTreeMap::new(),
            accepted: 0,
            urgent,
            ordered,
        }
    }

    pub(crate) fn send(&mut self, to: NodeId, packet: Packet) {
        self.enqueue(to, packet.channel(), Queued::Packet(packet));
    }

    pub(crate) fn execute(&mut self, order: LinkOrder) {
        match order {
            LinkOrder::Connect(to, channel) => {
                self.enqueue(to, channel, Queued::CreditRequest(channel))
            }
            // The datagrams stay, because the last one may tell a successor to campaign.
            LinkOrder::Reset(to) => self
                .outgoing
                .retain(|&(id, channel), _| id != to || channel == Channel::Datagram),
            LinkOrder::Peers(peers) => {
                let address = |peers: &[Peer], id| {
                    Some(peers.iter().find(|peer| peer.id == id)?.address.clone())
                };
                self.outgoing
                    .retain(|&(id, _), _| address(&self.peers, id) == address(&peers, id));
                self.peers = peers;
            }
        }
    }

    fn enqueue(&mut self, to: NodeId, channel: Channel, item: Queued) {
        let has_called = self.incoming.contains_key(&(to, Channel::Datagram));
        let Some(peer) = self
            .peers
            .iter()
            .find(|peer| peer.id == to && (has_called || !peer.is_former))
        else {
            return;
        };
        let connect = || {
            let (queue, items) = mpsc::unbounded_channel();
            let greeting = format!("{} {to} {}", self.context.id, self.address);
            let context = self.context.clone();
            let peer = peer.clone();
            let task = tokio::spawn(async move {
                _ = context.write(&peer, greeting, items).await;
                sleep(RETRY_PAUSE).await;
                context.report(to, LinkEvent::Broken).await;
            });
            Outgoing(queue, task)
        };
        _ = self
            .outgoing
            .entry((to, channel))
            .or_insert_with(connect)
            .0
            .send(item);
    }

    /// The next input for the member. Unless it `takes` more, the streams stay unread. Cancelling
    /// this loses nothing.
    pub(crate) async fn receive(&mut self, takes: bool) -> Input {
        loop {
            let arrival = tokio::select! {
                biased;
                Some(arrival) = self.urgent.recv() => arrival,
                Ok((stream, _)) = self.listener.accept() => {
                    self.accepted += 1;
                    tokio::spawn(self.context.clone().read(stream, self.accepted));
                    continue;
                }
                Some(arrival) = self.ordered.recv(), if takes => arrival,
            };
            if let Some(input) = self.admit(arrival) {
                return input;
            }
        }
    }

    fn admit(&mut self, arrival: Arrival) -> Option<Input> {
        match arrival {
            Arrival::Link(peer, event) => {
                if event == LinkEvent::Broken {
                    self.outgoing
                        .retain(|&(id, _), connection| id != peer || !connection.0.is_closed());
                }
                Some(Input::Link { peer, event })
            }
            Arrival::Packet { from, address, .. }
                if self.peers.iter().all(|peer| peer.id != from) =>
            {
                let event = LinkEvent::Called(Some(address));
                Some(Input::Link { peer: from, event })
            }
            Arrival::Packet {
                from,
                connection,
                packet,
                ..
            } => {
                // The rest of a replaced connection would be out of order.
                let latest = self.incoming.entry((from, packet.channel())).or_default();
                *latest = connection.max(*latest);
                (*latest == connection).then_some(Input::Packet { from, packet })
            }
        }
    }
}

impl Context {
    async fn report(&self, peer: NodeId, event: LinkEvent) {
        _ = self.urgent.send(Arrival::Link(peer, event)).await;
    }

    /// Runs an outgoing connection until it fails.
    async fn write(
        &self,
        peer: &Peer,
        greeting: String,
        mut items: UnboundedReceiver<Queued>,
    ) -> Result {
        let stream = timeout(TIMEOUT, TcpStream::connect(peer.address.as_str())).await??;
        stream.set_nodelay(true)?;
        let (mut reader, mut writer) = stream.into_split();
        let frame = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
        let send = async {
            writer.write_all(&frame(greeting.as_bytes())).await?;
            loop {
                match timeout(PING_INTERVAL, items.recv()).await {
                    Ok(Some(Queued::Packet(packet))) => {
                        writer.write_all(&frame(&packet.to_bytes())).await?
                    }
                    Ok(Some(Queued::CreditRequest(channel))) => {
                        self.report(peer.id, LinkEvent::Room(channel, CREDIT)).await
                    }
                    Ok(None) => return Ok(()),
                    Err(_idle) => writer.write_all(&frame(&[])).await?,
                }
            }
        };
        let watch = async {
            while timeout(TIMEOUT, reader.read(&mut [0; 256])).await?? > 0 {}
            Ok(())
        };
        tokio::select! {
            biased;
            result = watch => result,
            result = send => result,
        }
    }

    /// Runs an incoming connection until it fails.
    async fn read(self, mut stream: TcpStream, connection: u64) -> Result {
        let greeting = String::from_utf8(self.read_frame(&mut stream, None).await?)?;
        let (from, address) = match Vec::from_iter(greeting.split(' '))[..] {
            [from, to, address] if to.parse() == Ok(self.id.0) => (NodeId(from.parse()?), address),
            _ => return Err("the greeting is not for this node".into()),
        };
        loop {
            let bytes = self.read_frame(&mut stream, Some(from)).await?;
            if bytes.is_empty() {
                continue;
            }
            let packet = Packet::from_bytes(bytes).ok_or("malformed packet")?;
            let queue = match packet.channel() {
                Channel::Datagram => &self.urgent,
                Channel::Ordered | Channel::Bulk => &self.ordered,
            };
            let address = address.to_owned();
            let arrival = Arrival::Packet {
                from,
                address,
                connection,
                packet,
            };
            queue.send(arrival).await?;
        }
    }

    async fn read_frame(&self, stream: &mut TcpStream, from: Option<NodeId>) -> Result<Vec<u8>> {
        let length = timeout(TIMEOUT, stream.read_u32()).await?? as usize;
        if length > self.largest_packet {
            return Err("the packet is too large".into());
        }
        let mut bytes = vec![0; length];
        let mut filled = 0;
        loop {
            if filled < length {
                match timeout(TIMEOUT, stream.read(&mut bytes[filled..])).await?? {
                    0 => return Err("the connection has ended".into()),
                    count => filled += count,
                }
            }
            timeout(TIMEOUT, stream.write_u8(0)).await??;
            match from {
                _ if filled == length => return Ok(bytes),
                Some(from) => self.report(from, LinkEvent::Receiving).await,
                None => {}
            }
        }
    }
}
