//! A replicated key/value store on tokio and real files, with restarts, snapshots and joining.
//!
//! ```sh
//! cargo build -p kv-example && mkdir 1 2 3 4
//! voters=1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
//! for id in 1 2 3; do target/debug/kv-example $id 127.0.0.1:700$id $id --bootstrap $voters & done
//! target/debug/kv-example 4 127.0.0.1:7004 4 --join &
//! nc 127.0.0.1 7001    # put colour blue, get colour, add 4 127.0.0.1:7004
//! ```
//!
//! To restart a node, omit `--bootstrap` and `--join`. Read `service.rs` and `storage.rs` first:
//! they are all that concerns Raft. The nodes authenticate neither each other nor their clients, so
//! they use only loopback addresses.

mod arguments;
mod clients;
mod files;
mod transport;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use kv_example::Result;
use kv_example::service::{Input, Output, Service};
use kv_example::storage::Storage;
use kv_example::store::Reply;
use raft_core::node::{NodeReport, PacketRefusal};
use raft_core::{Config, Node, Options, Report};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use arguments::Arguments;
use files::Files;
use transport::Peers;

/// The most inputs that wait for the loop. When the queue is full, the connections wait.
const QUEUED_INPUTS: usize = 1_024;

type Client = oneshot::Sender<Reply>;
/// The queue of the loop. A job that fails sends its error, which stops the node.
type Inbox = mpsc::Sender<Result<Input<Client>>>;

#[tokio::main]
async fn main() -> ExitCode {
    let Err(error) = run().await;
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn run() -> Result<std::convert::Infallible> {
    let arguments = Arguments::parse(std::env::args().skip(1))?;
    let _lock = files::lock(&arguments.directory)?;
    let (storage, records) = Storage::open(Files(arguments.directory), arguments.first)?;
    // Without a lease, the followers need not wait for a leader whose connection has ended.
    let options = Options {
        lease: Some(Duration::ZERO),
        ..Options::default()
    };
    let config = Config::new(arguments.id, options)?;
    let node = Node::restore(config, arguments.limits, getrandom::u64()?, records)?;
    let mut service = Service::<Client, _>::new(node, storage);

    let (inbox, mut inputs) = mpsc::channel(QUEUED_INPUTS);
    let listener = TcpListener::bind(arguments.address).await?;
    tokio::spawn(transport::listen(listener, inbox.clone()));
    let mut peers = Peers::new(arguments.id);
    let started = Instant::now();
    loop {
        match service.poll(|| started.elapsed())? {
            Some(Output::Send(address, packet)) => peers.send(address, packet),
            // The client may have gone.
            Some(Output::Reply(client, reply)) => drop(client.send(reply)),
            Some(Output::Spawn(job)) => {
                let inbox = inbox.clone();
                tokio::task::spawn_blocking(move || drop(inbox.blocking_send(job())));
            }
            Some(Output::Report(NodeReport::Raft(Report::Transition { role, term, .. }))) => {
                eprintln!("node {} is {role} in term {term}", arguments.id);
            }
            Some(Output::Report(NodeReport::Raft(Report::EntriesLost { follower }))) => {
                eprintln!(
                    "node {follower} has lost records: it gets them again, but check its disk"
                );
            }
            Some(Output::Report(NodeReport::Dropped {
                from,
                reason: reason @ PacketRefusal::OtherCluster,
            })) => {
                eprintln!("a packet of node {from} was dropped: {reason}");
            }
            Some(Output::Report(_)) | None => {}
            Some(Output::Wait(time)) => {
                // Inputs that are handled together share one record and one sync.
                let mut batch = Vec::new();
                let _ =
                    tokio::time::timeout(time, inputs.recv_many(&mut batch, QUEUED_INPUTS)).await;
                batch
                    .into_iter()
                    .try_for_each(|input| service.handle(input?))?;
            }
        }
    }
}
