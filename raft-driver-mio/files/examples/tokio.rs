//! A complete member on tokio, with its own TCP transport. Bootstrap nodes 1, 2 and 3 in three terminals with
//! `cargo run -p raft-files --example tokio -- 1 found`. Later, pass `1 restart` or `4 join`.
//!
//! The transport does not authenticate its peers, so it listens on loopback. Between hosts, use mutual TLS.

use std::collections::BTreeMap;
use std::{env, io, thread, time::Duration};

use raft_core::{Config, NodeId, Options};
use raft_replica::member::{MemberChange::*, *};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{self, Sender, UnboundedSender};
use tokio::time::{sleep, timeout};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
/// The packets for one channel of one peer. `None` requests send credit.
type Queue = UnboundedSender<Option<Packet>>;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
struct Visits(BTreeMap<String, u64>);

impl raft_replica::StateMachine for Visits {
    type Command = String;
    type Answer = u64;
    fn apply(&mut self, page: String, _: &raft_replica::At) -> u64 {
        *self.0.entry(page).and_modify(|n| *n += 1).or_insert(1)
    }
}

fn address(id: NodeId) -> String {
    let host = env::var("VISITS_HOST").unwrap_or("127.0.0.1".into());
    let base = env::var("VISITS_BASE_PORT").map_or(7400, |it| it.parse().expect("a port"));
    format!("{host}:{}", id.0.saturating_add(base))
}

#[tokio::main]
async fn main() -> Result {
    let id = NodeId(
        env::args()
            .nth(1)
            .ok_or("usage: tokio ID [found|join|restart|auto]")?
            .parse()?,
    );
    let start = match env::args().nth(2).as_deref() {
        Some("found") => Start::Found,
        Some("join") => Start::Join,
        Some("auto") => Start::Auto,
        Some("restart") | None => Start::Restart,
        Some(_) => Err("start with found, join, restart or auto")?,
    };
    let mut settings = Settings::new("visits", Config::new(id, Options::default())?, start);
    settings.peers = [1, 2, 3].map(|n| (NodeId(n), address(NodeId(n)))).into();
    settings.limits.log = 64 << 10; // Tiny, so that you see snapshots.
    let listener = TcpListener::bind(address(id)).await?;
    let dir = raft_files::StateDir::create(format!("tokio-{id}").as_ref())?;
    let rng = Box::new(rand_core::UnwrapErr(getrandom::SysRng));
    let began = boot_time::Instant::now();
    let mut member = Inline::open(settings, dir, Visits::default(), rng, began.elapsed())?;
    let [(urgent, mut urgents), (other, mut others)] = [256, 4].map(mpsc::channel);
    let ((typed, mut lines), mut links) = (mpsc::channel(1), BTreeMap::new());
    thread::spawn(move || io::stdin().lines().try_for_each(|l| typed.blocking_send(l)));
    let mut send = |to, channel, packet| {
        links.retain(|_, queue: &mut Queue| !queue.is_closed());
        let new = || connect(id, to, channel, urgent.clone());
        _ = links.entry((to, channel)).or_insert_with(new).send(packet);
    };
    eprintln!("listening on {}: press Enter for the commands", address(id));
    loop {
        // `next` waits for the disk. Inside a spawned task, wrap it in `block_in_place`.
        let output = member.next(|| began.elapsed());
        while let Some((_, result)) = member.next_answer() {
            println!("{result:?}");
        }
        while let Some((_, visits)) = member.next_read() {
            println!("{visits:?}");
        }
        let has_capacity = member.member().takes(Channel::Ordered);
        match output {
            Output::Send { to, packet } => send(to, packet.channel(), Some(packet)),
            Output::Link(LinkOrder::Connect(to, channel)) => send(to, channel, None),
            Output::Notice(Notice::Reply(_, Reply::Step(step))) => println!("{step:?}"),
            Output::Link(_) | Output::Notice(_) | Output::Publish(_) | Output::Run(_) => {}
            Output::Stop(result) => return Ok(result?),
            Output::Wait(time) => tokio::select! {
                () = sleep(time) => {}
                Some(input) = urgents.recv() => member.handle(input),
                Some(input) = others.recv(), if has_capacity => member.handle(input),
                Ok((stream, _)) = listener.accept() => {
                    tokio::spawn(receive(stream, urgent.clone(), other.clone()));
                }
                Some(Ok(line)) = lines.recv() => {
                    execute(&mut member, &line, began.elapsed()).unwrap_or_else(|e| println!("{e}"));
                }
            },
        }
    }
}

fn execute(member: &mut Inline<Visits>, line: &str, now: Duration) -> Result {
    let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
    match (verb, rest.parse().map(NodeId)) {
        ("visit", _) => _ = member.propose(&rest.to_owned(), now)?,
        ("read", _) => _ = member.begin_read(now),
        ("leader", _) => println!("{:?}", member.member().view().leader),
        ("add", Ok(id)) => member.change_members(Token(id.0), Add(id, address(id))),
        ("remove", Ok(id)) => member.change_members(Token(id.0), Remove(id)),
        _ => println!("type: visit PAGE, read, leader, add ID or remove ID"),
    }
    Ok(())
}

/// Each channel has its own connection, so heartbeats never wait behind entries. Send credit bounds the queue.
fn connect(own: NodeId, peer: NodeId, channel: Channel, member: Sender<Input>) -> Queue {
    let (queue, mut packets): (Queue, _) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let tell = |event| member.send(Input::Link { peer, event });
        let write = async {
            let mut stream = timeout(TIMEOUT, TcpStream::connect(address(peer))).await??;
            stream.set_nodelay(true)?;
            stream.write_u64(own.0).await?;
            while let Some(packet) = packets.recv().await {
                if let Some(bytes) = packet.as_ref().map(Packet::to_bytes) {
                    let frame = [&(bytes.len() as u32).to_be_bytes(), &*bytes].concat();
                    timeout(TIMEOUT, stream.write_all(&frame)).await??;
                } else {
                    _ = tell(LinkEvent::Room(channel, 1 << 20)).await;
                }
            }
            Ok(())
        };
        let _: Result = write.await;
        sleep(Duration::from_millis(50)).await; // The member would retry immediately.
        packets.close();
        _ = tell(LinkEvent::Broken).await;
    });
    queue
}

async fn receive(mut stream: TcpStream, urgent: Sender<Input>, other: Sender<Input>) -> Result {
    let from = NodeId(stream.read_u64().await?);
    while let length @ ..0x100_0000 = stream.read_u32().await? {
        let mut bytes = vec![0; length as usize];
        stream.read_exact(&mut bytes).await?;
        let packet = Packet::from_bytes(bytes).ok_or("malformed packet")?;
        let is_urgent = packet.channel() == Channel::Datagram;
        let member = if is_urgent { &urgent } else { &other };
        _ = member.send(Input::Packet { from, packet }).await;
    }
    Err("a packet of 16 MiB or more".into())
}
