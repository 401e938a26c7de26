//! Decides whether a write may be proposed, and by which rules it will run.
//!
//! Once a command is in the log, every member runs it with whatever release and engine it has. So a
//! write that they would run differently has to be refused before that. Each member announces what
//! it has through the log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::{cell::LazyCell, thread, time::Duration};

use crate::command::{CHANGES_REVISION, COMMON_REVISION, FIRST_REVISION, HIDDEN_CHANGES_REVISION};
use crate::command::{HIDDEN_RETURNING_REVISION, RETURNING_REVISION, Work};
use crate::engine::{self, Announcement, Engine};
use crate::session::{counters::Counters, returning, rules, text};
use crate::{Command, Db, Error, NodeId, Procedure, Statement, error::refuse};

/// A member announces its revision a moment after its start, so a write that needs it waits this
/// many times before it is refused. It does not wake up for each entry, because it would then read
/// again and again in a busy cluster.
const REVISION_ATTEMPTS: u32 = 50;
const REVISION_DELAY: Duration = Duration::from_millis(100);

/// What this member's database says. Asking it for each write would take longer than the write.
#[derive(Default)]
pub(crate) struct Facts {
    /// This includes former members.
    pub(crate) engines: BTreeMap<NodeId, Announcement>,
    pub(crate) has_rtree: bool,
    pub(crate) virtual_tables: Vec<String>,
    /// Whether a trigger, a view or a default calls `changes()`.
    pub(crate) calls_changes: bool,
}

/// The writer replaces the facts before it commits their change, so they are at least as new as any
/// query.
#[derive(Clone, Default)]
pub(crate) struct Published(Arc<Mutex<Arc<Facts>>>);

impl Published {
    pub(crate) fn set(&self, facts: Facts) {
        *self.0.lock().unwrap() = Arc::new(facts);
    }

    pub(crate) fn get(&self) -> Arc<Facts> {
        Arc::clone(&self.0.lock().unwrap())
    }
}

enum Objection {
    /// This member has not announced the command's revision, and would stop at it.
    Unannounced(NodeId),
    Final(Error),
}

/// The view of the member that proposes a command.
struct Proposer<'a, F> {
    id: NodeId,
    engine: &'a Engine,
    facts: &'a Facts,
    /// Most writes do not need the membership.
    membership: LazyCell<Membership, F>,
}

#[derive(Default)]
struct Membership {
    members: Vec<NodeId>,
    /// The voters that are waiting for a new disk.
    missing: Vec<NodeId>,
}

impl<P: Procedure> Db<P> {
    /// Completes a command, or refuses it. It may create an R-tree that the schema does not have
    /// yet.
    pub(crate) async fn admit(
        &self,
        mut command: Command<P>,
        creates_rtree: bool,
    ) -> Result<Command<P>, Error> {
        let id = self.member().id();
        let engine = &self.0.engine;
        let membership = || {
            let of = |log: raft_driver_mio::status::LogStatus| Membership {
                members: Vec::from_iter(log.members.iter().map(|status| status.id)),
                missing: log.missing,
            };
            self.member().latest().log.map(of).unwrap_or_default()
        };
        let mut reads = 0;
        loop {
            let facts = self.0.facts.get();
            let proposer = Proposer {
                id,
                engine,
                facts: &facts,
                membership: LazyCell::new(membership),
            };
            proposer.choose_rules(&mut command);
            let verdict = self
                .0
                .culprits
                .check(&command.work)
                .map_err(Objection::Final)
                .and_then(|()| proposer.check(&command, creates_rtree));
            // The facts can be stale, so only an ordinary write goes ahead without a read, and none
            // is refused without one.
            match (verdict, reads) {
                (Ok(()), 0) if !proposer.is_ordinary(&command) => {}
                (Ok(()), _) => return Ok(command.with_real_inputs()?),
                (Err(_), 0) | (Err(Objection::Unannounced(_)), ..REVISION_ATTEMPTS) => {}
                (Err(Objection::Unannounced(NodeId(node))), _) => {
                    return refuse(format!(
                        "node {node} has not announced revision {} of the rules, which this SQL needs: start or upgrade that node",
                        command.revision
                    ));
                }
                (Err(Objection::Final(error)), _) => return Err(error),
            }
            if reads > 0 {
                blocking::unblock(|| thread::sleep(REVISION_DELAY)).await;
            }
            // The box keeps the future of an ordinary write small.
            Box::pin(self.member().read_async(|_| ())).await?;
            reads += 1;
        }
    }
}

impl<F: FnOnce() -> Membership> Proposer<'_, F> {
    /// The other members whose announcement passes this test.
    fn peers(
        &self,
        test: impl Fn(&Announcement) -> bool,
    ) -> impl Iterator<Item = (&NodeId, &Announcement)> {
        let is_peer = |id: &NodeId| *id != self.id && self.membership.members.contains(id);
        self.facts
            .engines
            .iter()
            .filter(move |(id, announcement)| test(announcement) && is_peer(id))
    }

    /// Until a new or an upgraded member has applied its own announcement, it may not even know the
    /// schema.
    fn is_ordinary<P>(&self, command: &Command<P>) -> bool {
        let own = self.facts.engines.get(&self.id);
        own.is_some_and(|announcement| announcement.engine == self.engine.description)
            && command.revision <= COMMON_REVISION
            && self.engine.extensions_in(command).next().is_none()
    }

    /// Only a virtual table can falsify `changes()` or `RETURNING`. The revision of a migration
    /// comes from its rehearsal.
    fn choose_rules<P>(&self, command: &mut Command<P>) {
        let has_virtual_tables = !self.facts.virtual_tables.is_empty();
        command.revision = match command.work {
            Work::Call(_) if !has_virtual_tables => FIRST_REVISION,
            Work::Call(_) if self.unannounced(RETURNING_REVISION).is_some() => {
                HIDDEN_CHANGES_REVISION
            }
            Work::Call(_) => HIDDEN_RETURNING_REVISION,
            Work::Sql(_) if has_virtual_tables && command.calls_changes() => CHANGES_REVISION,
            _ if command.revision > FIRST_REVISION => command.revision,
            // The script may create both the virtual table and a trigger.
            Work::Migrate(..) if has_virtual_tables || command.calls_changes() => {
                HIDDEN_CHANGES_REVISION
            }
            _ if has_virtual_tables && self.facts.calls_changes => HIDDEN_CHANGES_REVISION,
            _ => FIRST_REVISION,
        };
    }

    fn check<P>(&self, command: &Command<P>, creates_rtree: bool) -> Result<(), Objection> {
        if self.facts.has_rtree || creates_rtree {
            self.check_versions().map_err(Objection::Final)?;
        }
        self.check_extensions(command).map_err(Objection::Final)?;
        if let Work::Sql(all) = &command.work {
            self.check_text(all).map_err(Objection::Final)?;
        }
        if command.revision <= COMMON_REVISION {
            return Ok(());
        }
        match self.unannounced(command.revision) {
            Some(id) => Err(Objection::Unannounced(id)),
            None => Ok(()),
        }
    }

    /// A member that may not know this revision.
    fn unannounced(&self, revision: u32) -> Option<NodeId> {
        let Membership { members, missing } = &*self.membership;
        if members.is_empty() {
            return Some(self.id);
        }
        let knows = |id: &NodeId| {
            let announced = self.facts.engines.get(id);
            *id == self.id || announced.is_some_and(|peer| peer.revision >= revision)
        };
        members.iter().chain(missing).copied().find(|id| !knows(id))
    }

    /// The text of a list shows these mistakes, so they need no revision.
    fn check_text(&self, all: &[Statement]) -> Result<(), Error> {
        if let Some(name) = all
            .first()
            .and_then(|statement| text::unset_counter(&statement.0))
        {
            return refuse(format!(
                "{name}() is always 0 at the start of a call: use RETURNING in the earlier write, or put both into one `transaction`"
            ));
        }
        let tables = &self.facts.virtual_tables;
        if tables.is_empty() {
            return Ok(());
        }
        let mut counters = Counters::default();
        for Statement(sql, _) in all {
            returning::check(sql, tables)?;
            counters
                .check_rowid(sql, tables)
                .map_err(rules::reword_error)?;
        }
        Ok(())
    }

    /// Versions of SQLite round the coordinates of an R-tree differently, so even ordinary writes
    /// would make the members differ.
    fn check_versions(&self) -> Result<(), Error> {
        let own = engine::version(&self.engine.description);
        let peers = self.peers(|announcement| engine::version(&announcement.engine) != own);
        let mut all = Vec::from_iter(
            peers.map(|(id, announcement)| (engine::version(&announcement.engine), *id)),
        );
        if all.is_empty() {
            return Ok(());
        }
        all.push((own, self.id));
        all.sort_by_key(|(version, id)| (engine::numbers(version), *id));
        let (older, NodeId(first)) = all[0];
        let (newer, NodeId(last)) = all[all.len() - 1];
        refuse(format!(
            "node {first} has SQLite {older} and node {last} has {newer}, which can store an R-tree differently, so writes are refused \
            until all members have the same: upgrade or remove node {first}, or take node {last} back"
        ))
    }

    /// During a rollout, a command with a new function would succeed on the new members, and fail
    /// on the others.
    fn check_extensions<P>(&self, command: &Command<P>) -> Result<(), Error> {
        for used in self.engine.extensions_in(command) {
            let lacks = |announcement: &Announcement| {
                !announcement.engine.split(", ").any(|engine| engine == used)
            };
            if let Some((NodeId(node), _)) = self.peers(lacks).next() {
                return refuse(format!(
                    "node {node} lacks the {used}: deploy it to all members before any write uses it"
                ));
            }
        }
        Ok(())
    }
}
