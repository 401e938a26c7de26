//! A complete member on tokio, with its own TCP transport. Bootstrap nodes 1, 2 and 3 in three
//! terminals with `cargo run -p raft-files --example tokio -- 1 found`. Later, pass `1 restart` or
//! `4 join`.
//!
//! The transport does not authenticate its peers, so it listens on loopback. Between hosts, use
//! mutual TLS.

mod transport;

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};
use std::{env, io, thread};

use raft_core::{Config, NodeId, Options};
use raft_replica::member::{MemberChange::*, *};
use tokio::{net, sync::mpsc, time::sleep};
use transport::Transport;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
struct Visits(BTreeMap<String, u64>);

impl raft_replica::StateMachine for Visits {
    type Command = String;
    type Answer = u64;
    fn apply(&mut self, page: String, _: &raft_replica::At) -> u64 {
        *self
            .0
            .entry(page)
            .and_modify(|count| *count += 1)
            .or_insert(1)
    }
}

fn address(id: NodeId) -> String {
    let host = env::var("VISITS_HOST").unwrap_or("127.0.0.1".into());
    let base = env::var("VISITS_BASE_PORT").map_or(7400, |text| text.parse().expect("a port"));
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
    settings.peers = [1, 2, 3].map(|id| (NodeId(id), address(NodeId(id)))).into();
    settings.limits.log = 64 << 10; // Tiny, so that you see snapshots.
    let listener = net::TcpListener::bind(address(id)).await?;
    let mut transport = Transport::new(&settings, address(id), listener);
    let dir = raft_files::StateDir::create(format!("tokio-{id}").as_ref())?;
    let rng = Box::new(rand_core::UnwrapErr(getrandom::SysRng));
    let began = boot_time::Instant::now();
    let mut member = Inline::open(settings, dir, Visits::default(), rng, began.elapsed())?;
    // A new cluster derives its first term from the time of day.
    let unix = UNIX_EPOCH.elapsed()?;
    let at = began.elapsed();
    member.handle(Input::Admin(Token(0), Admin::SetWallClock { unix, at }));
    let (typed, mut lines) = mpsc::channel(1);
    thread::spawn(move || {
        io::stdin()
            .lines()
            .try_for_each(|line| typed.blocking_send(line))
    });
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
            Output::Send { to, packet } => transport.send(to, packet),
            Output::Link(order) => transport.execute(order),
            Output::Notice(Notice::Reply(_, Reply::Step(step))) => println!("{step:?}"),
            Output::Notice(_) | Output::Publish(_) | Output::Run(_) => {}
            Output::Stop(result) => return Ok(result?),
            Output::Wait(time) => tokio::select! {
                () = sleep(time) => {}
                input = transport.receive(has_capacity) => member.handle(input),
                Some(Ok(line)) = lines.recv() => {
                    execute(&mut member, &line, began.elapsed()).unwrap_or_else(|error| println!("{error}"));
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
