//! Three nodes of openraft. Entries are structs in a queue, and the network is a call of the other
//! node.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse, WriteOption,
};
use openraft::storage::{
    EntryResponder, IOFlushed, LogState, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder,
    RaftStateMachine, Snapshot,
};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{Config, EntryPayload, Raft, SnapshotPolicy, StoredMembership};

use crate::{COMMAND, Sample, begin_turn, cpu_time, is_running};

openraft::declare_raft_types!(Types: D = u128, R = (), Node = ());

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Stored>>);

#[derive(Default)]
struct Stored {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: VecDeque<EntryOf<Types>>,
}

impl Stored {
    /// The number of entries before this index.
    fn before(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |entry| entry.log_id.index());
        self.entries.len().min(index.saturating_sub(first) as usize)
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        let first = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let log = self.0.lock().unwrap();
        Ok(log
            .entries
            .range(log.before(first)..log.before(end.max(first)))
            .cloned()
            .collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.0.lock().unwrap().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.0.lock().unwrap();
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.entries.back().map(|entry| entry.log_id).or(log.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.0.lock().unwrap().vote = Some(*vote);
        Ok(())
    }

    async fn append<I: IntoIterator<Item = EntryOf<Types>>>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> io::Result<()> {
        self.0.lock().unwrap().entries.extend(entries);
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let mut log = self.0.lock().unwrap();
        let kept = last.map_or(0, |id| log.before(id.index() + 1));
        log.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, through: LogIdOf<Types>) -> io::Result<()> {
        let mut log = self.0.lock().unwrap();
        let count = log.before(through.index() + 1);
        log.entries.drain(..count);
        log.purged = Some(through);
        Ok(())
    }
}

#[derive(Clone, Default)]
struct Sum {
    sum: u128,
    meta: SnapshotMetaOf<Types>,
}

impl RaftSnapshotBuilder<Types> for Sum {
    type SnapshotData = u128;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, u128>> {
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: self.sum,
        })
    }
}

impl RaftStateMachine<Types> for Sum {
    type SnapshotData = u128;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.meta.last_log_id, self.meta.last_membership.clone()))
    }

    async fn apply<S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin>(
        &mut self,
        mut entries: S,
    ) -> io::Result<()> {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            self.meta.last_log_id = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => self.sum += command,
                EntryPayload::Membership(members) => {
                    self.meta.last_membership = StoredMembership::new(Some(entry.log_id), members)
                }
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        sum: u128,
    ) -> io::Result<()> {
        self.meta = meta.clone();
        self.sum = sum;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, u128>>> {
        let snapshot = self.build_snapshot().await?;
        Ok(self.meta.last_log_id.map(|_| snapshot))
    }
}

#[derive(Clone, Default)]
struct Network(Arc<OnceLock<Vec<Raft<Types, Sum>>>>);

struct Link(Raft<Types, Sum>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _: &()) -> Link {
        Link(self.0.get().expect("all nodes run")[target as usize].clone())
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = u128;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let answer = self.0.append_entries(request).await;
        answer.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let answer = self.0.vote(request).await;
        answer.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, u128>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let answer = self.0.install_full_snapshot(vote, snapshot).await;
        answer.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))
    }
}

/// The choices that affect openraft's throughput.
#[derive(Clone, Copy)]
pub(crate) struct Tuning {
    pub(crate) commands_per_call: u64,
    pub(crate) entries_per_message: u64,
}

impl Tuning {
    pub(crate) fn candidates(in_flight: u64) -> Vec<Tuning> {
        // Its own benchmark sends 1,024 entries in a message, and our side up to 4,096.
        let limits = [1_024, 4_096].into_iter();
        let limits = limits.filter(|limit| *limit <= in_flight.max(1_024));
        let tunings = limits.flat_map(|entries_per_message| {
            [1, 16, 64, 256, 1_024, 4_096].map(|commands_per_call| Tuning {
                commands_per_call,
                entries_per_message,
            })
        });
        tunings
            .filter(|tuning| tuning.commands_per_call <= in_flight)
            .collect()
    }
}

pub(crate) async fn run(in_flight: u64, tuning: Tuning) -> crate::Result<Sample> {
    // Our timeouts, and so long a log that no follower needs a snapshot.
    let config = Arc::new(Config {
        election_timeout_min: 500,
        election_timeout_max: 1_000,
        max_payload_entries: tuning.entries_per_message,
        // As in its own benchmark.
        purge_batch_size: 1_024,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(50_000),
        max_in_snapshot_log_to_keep: 20_000,
        ..Config::default()
    });
    let network = Network::default();
    let mut nodes = Vec::new();
    for id in 0..3 {
        nodes.push(
            Raft::new(
                id,
                config.clone(),
                network.clone(),
                Log::default(),
                Sum::default(),
            )
            .await?,
        );
    }
    let nodes = network.0.get_or_init(|| nodes);
    nodes[0].initialize(BTreeSet::from([0, 1, 2])).await?;
    let patience = Some(Duration::from_secs(10));
    nodes[0]
        .wait(patience)
        .applied_index_at_least(Some(1), "a leader")
        .await?;

    begin_turn();
    let began = Instant::now();
    let mut answered = 0;
    let cpu = cpu_time();
    let batch = tuning.commands_per_call;
    let clients = (0..in_flight / batch).map(|_| tokio::spawn(client(nodes[0].clone(), batch)));
    for client in clients.collect::<Vec<_>>() {
        answered += client.await?;
    }
    let sample = Sample::since(began, cpu, answered);
    for node in nodes {
        node.wait(patience)
            .applied_index_at_least(Some(1 + answered), "all entries")
            .await?;
    }
    Ok(sample)
}

/// Returns the number of its responses.
async fn client(leader: Raft<Types, Sum>, batch: u64) -> u64 {
    let mut answered = 0;
    while is_running() {
        if batch == 1 {
            let response = leader.client_write(COMMAND).await;
            response.expect("the leader stays");
            answered += 1;
            continue;
        }
        let commands = (0..batch).map(|_| COMMAND);
        let responses = leader
            .client_write_many(commands, WriteOption::default())
            .await;
        let mut responses = responses.expect("it runs");
        while let Some(response) = responses.next().await {
            response.expect("it runs").expect("the leader stays");
            answered += 1;
        }
    }
    answered
}
