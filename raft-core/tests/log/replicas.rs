//! A simulated cluster that replicates a log. It stores the content of entries, tears writes in
//! crashes, and checks that all nodes commit the same entries.

use std::collections::{BTreeMap, VecDeque};

use raft_core::log::{Append, Change, Entries, LogAction, StoredLog};
use raft_core::state::{Role, RoleKind};
use raft_core::{
    Action, Config, Event, HardState, Leadership, LogIndex, LogPosition, Membership, Message,
    NodeId, Options, Raft, Term, Timer,
};

use crate::common::split_mix::SplitMix64;

/// An entry as a driver stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) term: Term,
    pub(crate) change: Option<Change>,
    /// The command. Zero for a leader's first entry and for changes.
    pub(crate) command: u64,
}

/// A position in the log, and the membership as of that position.
pub(crate) type Place = (LogPosition, Option<Membership>);

/// The disk of a node.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) state: HardState,
    /// The entry before `log`.
    pub(crate) base: Place,
    pub(crate) log: Vec<Entry>,
    pub(crate) snapshot: Place,
}

impl Disk {
    pub(crate) fn entry(&self, index: LogIndex) -> Option<Entry> {
        let place = index.0.checked_sub(self.base.0.index.0 + 1)?;
        self.log.get(place as usize).copied()
    }

    fn restored(&self) -> StoredLog {
        let (position, members) = self.base.clone();
        let Some(members) = members else {
            return StoredLog::joining();
        };
        let mut log = StoredLog::behind(position, members);
        for entry in &self.log {
            let entries = Entries {
                term: entry.term,
                count: 1,
            };
            log.append(entries, entry.change)
                .expect("a node wrote this log");
        }
        log
    }

    /// Writes entries. `count` is how many of them survive a crash.
    fn append(&mut self, append: &Append, bytes: &[Entry], count: usize) {
        let keep = append.after.0 - self.base.0.index.0;
        self.log.truncate(keep as usize);
        self.log.extend(bytes.iter().take(count));
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Replica {
    pub(crate) raft: Raft<SplitMix64>,
    pub(crate) disk: Disk,
    pub(crate) committed: LogIndex,
}

/// A message, the entries that accompany it, or a snapshot.
#[derive(Clone, Debug)]
pub(crate) enum Parcel {
    Message(Message, Vec<Entry>),
    Snapshot(LogPosition, Membership),
}

/// Whether it is a message about the log, or a snapshot.
pub(crate) fn about_log(parcel: &Parcel) -> bool {
    match parcel {
        Parcel::Message(message, _) => message.kind().to_string().starts_with("AppendEntries"),
        Parcel::Snapshot(..) => true,
    }
}

pub(crate) struct Replicas {
    pub(crate) nodes: BTreeMap<u64, Replica>,
    pub(crate) queue: VecDeque<(u64, u64, Parcel)>,
    /// Every committed entry, from index 1.
    pub(crate) committed: Vec<Entry>,
    pub(crate) options: Options,
    /// Nodes that are cut off from the network.
    pub(crate) cut: Vec<u64>,
    /// All changes of leadership.
    pub(crate) leadership: Vec<(u64, Leadership)>,
    /// The number of entries in all messages.
    pub(crate) entries_sent: u64,
    leaders: BTreeMap<Term, u64>,
    next_command: u64,
    seed: u64,
}

impl Replicas {
    pub(crate) fn new(count: u64, options: Options) -> Self {
        let initial_members: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let members = Membership::new(&initial_members).unwrap();
        let mut replicas = Replicas {
            nodes: BTreeMap::new(),
            queue: VecDeque::new(),
            committed: Vec::new(),
            options,
            cut: Vec::new(),
            leadership: Vec::new(),
            entries_sent: 0,
            leaders: BTreeMap::new(),
            next_command: 1,
            seed: 0,
        };
        for id in 1..=count {
            replicas.start(id, Some(members.clone()));
        }
        replicas
    }

    /// Nodes that restart with these logs, each a list of terms. All are in the latest of these
    /// terms.
    pub(crate) fn with_logs(logs: &[&[u64]], options: Options) -> Self {
        let mut replicas = Replicas::new(logs.len() as u64, options);
        let latest = logs.iter().flat_map(|terms| terms.iter()).max();
        for (id, terms) in (1..).zip(logs) {
            let mut disk = replicas.nodes[&id].disk.clone();
            disk.state.current_term = Term(latest.copied().unwrap_or(0));
            let entry = |(command, term): (u64, &u64)| Entry {
                term: Term(*term),
                change: None,
                command,
            };
            disk.log = (1..).zip(*terms).map(entry).collect();
            replicas.restore(id, disk);
        }
        replicas
    }

    /// Starts a node that never ran. Without members it joins a cluster.
    pub(crate) fn start(&mut self, id: u64, members: Option<Membership>) {
        let place = (LogPosition::default(), members);
        let disk = Disk {
            state: HardState::first_boot(),
            base: place.clone(),
            log: Vec::new(),
            snapshot: place,
        };
        self.restore(id, disk);
    }

    fn restore(&mut self, id: u64, disk: Disk) {
        self.seed += 1;
        let config = Config::new(NodeId(id), self.options).unwrap();
        let log = disk.restored();
        let rng = SplitMix64(self.seed);
        let (raft, actions) = Raft::restore_with_log(config, disk.state, log, rng).unwrap();
        let committed = raft.state().commit();
        let snapshot = disk.snapshot.clone();
        self.nodes.insert(
            id,
            Replica {
                raft,
                disk,
                committed,
            },
        );
        self.carry_out(id, &actions, &[], usize::MAX);
        if let (position, Some(members)) = snapshot {
            let members = Box::new(members);
            let _ = self.step(id, Event::SnapshotReceived { position, members });
        }
    }

    pub(crate) fn restart(&mut self, id: u64) {
        let disk = self.nodes[&id].disk.clone();
        self.restore(id, disk);
    }

    pub(crate) fn raft(&self, id: u64) -> &Raft<SplitMix64> {
        &self.nodes[&id].raft
    }

    pub(crate) fn step(&mut self, id: u64, event: Event) -> Vec<Action> {
        self.step_with(id, event, &[], usize::MAX)
    }

    /// Steps an event with its entries, and crashes after `first` actions.
    pub(crate) fn step_with(
        &mut self,
        id: u64,
        event: Event,
        entries: &[Entry],
        first: usize,
    ) -> Vec<Action> {
        let node = self.nodes.get_mut(&id).expect("a node");
        let prev = match &event {
            Event::Receive {
                message: Message::AppendEntries(request),
                ..
            } => request.prev_log.index,
            _ => node.raft.state().last_log().index,
        };
        let actions = node.raft.step(event).to_vec();
        node.raft.state().check(node.raft.config()).unwrap();
        // The driver's part: the log may have some of the entries already.
        let after = actions.iter().find_map(|action| match action {
            Action::Log(LogAction::Append(append)) => Some(append.after),
            _ => None,
        });
        let skipped = after.map_or(0, |after| (after.0 - prev.0) as usize);
        self.carry_out(
            id,
            &actions,
            entries.get(skipped..).unwrap_or_default(),
            first,
        );
        actions
    }

    fn carry_out(&mut self, id: u64, actions: &[Action], bytes: &[Entry], first: usize) {
        for (index, action) in actions.iter().enumerate() {
            if index == first {
                // The last action may be a write that tears.
                if let Action::Log(LogAction::Append(append)) = action {
                    let entries = self.entries_of(append, bytes);
                    let torn = self.seed as usize % (entries.len() + 1);
                    let disk = &mut self.nodes.get_mut(&id).unwrap().disk;
                    disk.append(append, &entries, torn);
                }
                self.restart(id);
                return;
            }
            self.carry_out_one(id, action, bytes);
        }
    }

    fn entries_of(&self, append: &Append, bytes: &[Entry]) -> Vec<Entry> {
        let Entries { term, count } = append.entries;
        if bytes.is_empty() {
            // An entry that the core made.
            assert_eq!(count, 1);
            return vec![Entry {
                term,
                change: append.change,
                command: 0,
            }];
        }
        assert_eq!(bytes.len(), count as usize);
        assert!(
            bytes
                .iter()
                .all(|entry| entry.term == term && entry.change == append.change)
        );
        bytes.to_vec()
    }

    fn carry_out_one(&mut self, id: u64, action: &Action, bytes: &[Entry]) {
        if let Action::Leadership(change) = action {
            self.leadership.push((id, *change));
        }
        match action {
            Action::Persist(state) => self.nodes.get_mut(&id).unwrap().disk.state = *state,
            Action::Send { to, message } => self.send(id, to.0, *message, bytes),
            Action::Log(LogAction::Append(append)) => {
                let entries = self.entries_of(append, bytes);
                let disk = &mut self.nodes.get_mut(&id).unwrap().disk;
                disk.append(append, &entries, usize::MAX);
            }
            Action::Log(LogAction::Commit { through }) => self.commit(id, *through),
            Action::Log(LogAction::FetchSnapshot { from, at_least }) => {
                let (position, members) = self.nodes[&from.0].disk.snapshot.clone();
                if position >= *at_least
                    && let Some(members) = members
                {
                    let parcel = Parcel::Snapshot(position, members);
                    self.queue.push_back((from.0, id, parcel));
                }
            }
            Action::Log(LogAction::InstallSnapshot { position }) => {
                let node = self.nodes.get_mut(&id).unwrap();
                assert_eq!(node.disk.snapshot.0, *position);
                node.disk.base = node.disk.snapshot.clone();
                node.disk.log.clear();
                node.committed = position.index;
            }
            Action::Leadership(Leadership::Gained { term, .. }) => self.elected(id, *term),
            Action::Leadership(_) | Action::Timer(_) | Action::Report(_) => {}
        }
    }

    fn send(&mut self, id: u64, to: u64, message: Message, bytes: &[Entry]) {
        let mut entries = Vec::new();
        if let Message::AppendEntries(request) = &message {
            let disk = &self.nodes[&id].disk;
            let first = request.prev_log.index.0 + 1;
            for index in first..first + u64::from(request.entries.count) {
                // A new entry is sent before it is written.
                let written = disk
                    .entry(LogIndex(index))
                    .filter(|entry| entry.term == request.entries.term);
                let new = || {
                    let last = disk.base.0.index.0 + disk.log.len() as u64;
                    let change = request.change;
                    let made = Entry {
                        term: request.entries.term,
                        change,
                        command: 0,
                    };
                    bytes
                        .get((index - last - 1) as usize)
                        .copied()
                        .unwrap_or(made)
                };
                entries.push(written.unwrap_or_else(new));
            }
        }
        self.entries_sent += entries.len() as u64;
        if self.nodes.contains_key(&to) {
            self.queue
                .push_back((id, to, Parcel::Message(message, entries)));
        }
    }

    /// State machine safety: "no other server will ever apply a different log entry for the same
    /// index."
    fn commit(&mut self, id: u64, through: LogPosition) {
        let node = self.nodes.get_mut(&id).unwrap();
        assert!(through.index > node.committed, "the commit index falls");
        for index in node.committed.0 + 1..=through.index.0 {
            let Some(entry) = node.disk.entry(LogIndex(index)) else {
                // Only a snapshot may hold it.
                assert!(
                    index <= node.disk.snapshot.0.index.0,
                    "{id} commits entry {index}, which is not in its log"
                );
                continue;
            };
            match self.committed.get(index as usize - 1) {
                Some(earlier) => assert_eq!(*earlier, entry, "entry {index} on node {id}"),
                None => {
                    assert_eq!(
                        self.committed.len() as u64,
                        index - 1,
                        "a gap before {index}"
                    );
                    self.committed.push(entry);
                }
            }
        }
        node.committed = through.index;
    }

    /// Leader completeness: "if a log entry is committed in a given term, then that entry will be
    /// present in the logs of the leaders for all higher-numbered terms."
    fn elected(&mut self, id: u64, term: Term) {
        assert_eq!(
            self.leaders.insert(term, id),
            None,
            "two leaders in term {term}"
        );
        let disk = &self.nodes[&id].disk;
        for (index, entry) in (1..).zip(&self.committed) {
            if index > disk.base.0.index.0 {
                assert_eq!(
                    disk.entry(LogIndex(index)),
                    Some(*entry),
                    "entry {index} of leader {id}"
                );
            }
        }
    }

    pub(crate) fn fire(&mut self, id: u64, timer: Timer) -> Vec<Action> {
        match self.raft(id).armed(timer) {
            Some(number) => self.step(id, Event::TimerFired { timer, number }),
            None => Vec::new(),
        }
    }

    /// Appends commands on the leader.
    pub(crate) fn propose(&mut self, id: u64, count: u32) -> Vec<Action> {
        let term = self.raft(id).state().current_term();
        let commands = self.next_command..self.next_command + u64::from(count);
        self.next_command = commands.end;
        let entry = |command| Entry {
            term,
            change: None,
            command,
        };
        let entries: Vec<Entry> = commands.map(entry).collect();
        self.step_with(id, Event::Propose { count }, &entries, usize::MAX)
    }

    pub(crate) fn change(&mut self, id: u64, change: Change) -> Vec<Action> {
        self.step(
            id,
            Event::ChangeMembers {
                change,
                since: None,
            },
        )
    }

    /// Takes a snapshot of everything committed, and keeps `tail` entries of the log.
    pub(crate) fn compact(&mut self, id: u64, tail: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        let state = node.raft.state().clone();
        let log = state.log().unwrap();
        let members_at = |index| state.members_at(index).cloned();
        let position = |index| LogPosition {
            term: log.term_at(index).unwrap(),
            index,
        };
        if node.committed <= node.disk.snapshot.0.index || !log.has_base() {
            return;
        }
        node.disk.snapshot = (position(node.committed), members_at(node.committed));
        let through = LogIndex(node.committed.0.saturating_sub(tail));
        if through <= log.base().index {
            return;
        }
        let base = (position(through), members_at(through));
        let _ = self.step(id, Event::Compacted { through });
        let disk = &mut self.nodes.get_mut(&id).unwrap().disk;
        disk.log.drain(..(through.0 - disk.base.0.index.0) as usize);
        disk.base = base;
    }

    pub(crate) fn deliver(&mut self, from: u64, to: u64, parcel: Parcel, first: usize) {
        match parcel {
            Parcel::Message(message, entries) => {
                let from = NodeId(from);
                let event = Event::Receive { from, message };
                self.step_with(to, event, &entries, first);
            }
            Parcel::Snapshot(position, members) => {
                let node = self.nodes.get_mut(&to).unwrap();
                if position > node.disk.snapshot.0 || node.disk.snapshot.1.is_none() {
                    node.disk.snapshot = (position, Some(members.clone()));
                    let members = Box::new(members);
                    let event = Event::SnapshotReceived { position, members };
                    self.step_with(to, event, &[], first);
                }
            }
        }
    }

    pub(crate) fn deliver_all(&mut self) {
        self.deliver_if(|_| true);
    }

    /// Delivers some of the messages, and loses the others.
    pub(crate) fn deliver_if(&mut self, arrives: impl Fn(&Parcel) -> bool) {
        for _ in 0..100_000 {
            let Some((from, to, parcel)) = self.queue.pop_front() else {
                return;
            };
            let cut = self.cut.contains(&from) || self.cut.contains(&to);
            if !cut && arrives(&parcel) {
                self.deliver(from, to, parcel, usize::MAX);
            }
        }
        panic!("the nodes never stop sending");
    }

    /// Lets `id` win an election, and delivers all messages.
    pub(crate) fn elect(&mut self, id: u64) {
        self.win(id);
        self.deliver_all();
    }

    /// Lets `id` win an election. Its first messages as the leader are still in the queue.
    pub(crate) fn win(&mut self, id: u64) {
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            if self.raft(node).state().in_part_one() {
                self.fire(node, Timer::Election);
            }
        }
        self.fire(id, Timer::Election);
        while self.raft(id).state().role().kind() != RoleKind::Leader {
            let (from, to, parcel) = self.queue.pop_front().expect("a majority votes");
            if !self.cut.contains(&from) && !self.cut.contains(&to) {
                self.deliver(from, to, parcel, usize::MAX);
            }
        }
    }

    /// Runs a round of heartbeats of the leader `id`, and delivers all responses.
    pub(crate) fn round(&mut self, id: u64) {
        self.fire(id, Timer::Heartbeat);
        self.deliver_all();
    }

    pub(crate) fn leaders(&self) -> Vec<u64> {
        let leads = |id: &u64| matches!(self.raft(*id).state().role(), Role::Leader(_));
        self.nodes.keys().copied().filter(leads).collect()
    }

    pub(crate) fn transfers(&self, id: u64) -> bool {
        matches!(self.raft(id).state().role(), Role::Leader(leader) if leader.transfer.is_some())
    }

    pub(crate) fn commit_of(&self, id: u64) -> u64 {
        self.raft(id).state().commit().0
    }
}
