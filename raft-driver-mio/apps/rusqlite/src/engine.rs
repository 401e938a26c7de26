//! Notices members whose SQLite differs, or is too old.
//!
//! The same SQL can give other rows in another version of SQLite, or with other compile options. So
//! each member announces its engine through the log when it starts. A difference is logged, has the
//! data compared, and is a condition for as long as it lasts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::{fmt, io, thread, time::Duration};

use futures_lite::future::block_on;
use raft_driver_mio::error::CompareError;
use raft_driver_mio::status::Condition;
use raft_driver_mio::{CommandError, Refusal};
use rusqlite::{Connection, Result};
use twox_hash::XxHash64;

use crate::command::{REVISION, Work};
use crate::{
    Command, Db, NodeId, Procedure, db::Shared, outcome::Output, session::text, store::select,
};

/// Compile options with these prefixes differ between platforms or features of rusqlite, and change
/// no result.
const HARMLESS_OPTIONS: &str = "ATOMIC_INTRINSICS COMPILER DEFAULT_MEMSTATUS ENABLE_MEMORY_MANAGEMENT ENABLE_UNLOCK_NOTIFY MAX_MMAP_SIZE \
    MUTEX_ SYSTEM_MALLOC TEMP_STORE";
const EXTENSIONS: &str = "SELECT lower(name), narg FROM pragma_function_list WHERE NOT builtin
    UNION SELECT lower(name), NULL FROM pragma_collation_list";
/// Earlier versions can corrupt a database when one connection checkpoints while another writes, as
/// ours do.
const OLDEST_SAFE_VERSION: [u32; 3] = [3, 51, 3];
/// Only a condition in the status waits for this.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a refusal that lasts until the cluster or an operator has acted. A healthy
/// member never waits for it.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct Engine {
    /// Its parts are separated by commas. Members of different releases read each other's.
    pub(crate) description: String,
    extensions: BTreeSet<Extension>,
    is_outdated: bool,
}

/// What a member has announced at its latest start.
pub(crate) struct Announcement {
    pub(crate) engine: String,
    pub(crate) revision: u32,
}

/// What an application has registered.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Extension {
    Function { name: String, arity: i32 },
    Collation(String),
}

impl Engine {
    pub(crate) fn of<P: Procedure>() -> Result<Engine> {
        let db = Connection::open_in_memory()?;
        let built_in = extensions(&db)?;
        P::connect(&db)?;
        let extensions = &extensions(&db)? - &built_in;
        let version: String = db.query_row("SELECT sqlite_version()", [], |row| row.get(0))?;
        let mut options: Vec<String> = select(&db, "PRAGMA compile_options", |row| row.get(0))?;
        options.retain(|option| {
            !HARMLESS_OPTIONS
                .split(' ')
                .any(|prefix| option.starts_with(prefix))
        });
        let options = XxHash64::oneshot(0, options.join(" ").as_bytes()) as u32;
        let mut description = format!("SQLite {version}, options {options:08x}");
        description.extend(extensions.iter().map(|extension| format!(", {extension}")));
        Ok(Engine {
            is_outdated: numbers(&version)[..] < OLDEST_SAFE_VERSION[..],
            description,
            extensions,
        })
    }

    /// The functions and collations of the application that a command names, as they appear in the
    /// description.
    pub(crate) fn extensions_in<P>(&self, command: &Command<P>) -> impl Iterator<Item = String> {
        let is_used = |extension: &&Extension| command.any_sql(|sql| extension.is_used_by(sql));
        self.extensions
            .iter()
            .filter(is_used)
            .map(Extension::to_string)
    }
}

/// The version of SQLite in the description of an engine.
pub(crate) fn version(description: &str) -> &str {
    let first = description.split(',').next().unwrap_or_default();
    first.trim_start_matches("SQLite ")
}

pub(crate) fn numbers(version: &str) -> Vec<u32> {
    Vec::from_iter(version.split('.').map(|part| part.parse().unwrap_or(0)))
}

impl Extension {
    fn is_used_by(&self, sql: &str) -> bool {
        match self {
            Extension::Function { name, .. } => text::calls(sql, name),
            Extension::Collation(name) => {
                text::find(sql, &["collate"]).is_some() && sql.to_ascii_lowercase().contains(name)
            }
        }
    }
}

impl fmt::Display for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Extension::Function { name, arity } => write!(f, "function {name}/{arity}"),
            Extension::Collation(name) => write!(f, "collation {name}"),
        }
    }
}

fn extensions(db: &Connection) -> Result<BTreeSet<Extension>> {
    let all = select(db, EXTENSIONS, |row| match row.try_into()? {
        (name, Some(arity)) => Ok(Extension::Function { name, arity }),
        (name, None) => Ok(Extension::Collation(name)),
    });
    all.map(BTreeSet::from_iter)
}

pub(crate) fn announced(db: &Connection) -> Result<BTreeMap<NodeId, Announcement>> {
    let all = select(db, "SELECT * FROM raft_engines", |row| {
        let (node, engine, revision): (i64, _, _) = row.try_into()?;
        Ok((NodeId(node as u64), Announcement { engine, revision }))
    });
    all.map(BTreeMap::from_iter)
}

/// Applies an announcement, and returns whether it differs from an earlier one.
pub(crate) fn record(db: &Connection, node: u64, engine: &str, revision: u32) -> Result<bool> {
    let differs = announced(db)?
        .values()
        .any(|announcement| announcement.engine != engine);
    db.execute(
        "REPLACE INTO raft_engines VALUES(?, ?, ?)",
        (node as i64, engine, revision),
    )?;
    Ok(differs)
}

pub(crate) fn warn_if_different(own: &str, peer: u64, engine: &str) {
    if own != engine {
        let remedy = "give all members the same build";
        tracing::warn!(event = "sqlite_engines_differ", own, peer, engine, remedy);
    }
}

/// Announces this member's engine and watches those of the others, in the background, because the
/// cluster may not be up yet.
pub(crate) fn announce_and_watch<P: Procedure>(db: &Db<P>) -> io::Result<()> {
    if db.0.engine.is_outdated {
        let remedy = "build the program with the bundled SQLite, or with a newer one";
        tracing::warn!(
            event = "sqlite_outdated",
            engine = db.0.engine.description,
            remedy
        );
        db.member().set_condition(Condition::SqliteOutdated, true);
    }
    for work in [announce_and_compare::<P>, watch::<P>] {
        let shared = Arc::downgrade(&db.0);
        let thread = thread::Builder::new().name("raft-engine".into());
        thread.spawn(move || work(&shared))?;
    }
    Ok(())
}

/// Besides an announcement, an import or a change of the membership can begin or end a difference,
/// so this polls. It reads the local copy, because the condition must also show without a majority.
fn watch<P: Procedure>(shared: &Weak<Shared<P>>) -> Option<()> {
    loop {
        thread::sleep(WATCH_INTERVAL);
        let db = Db(shared.upgrade()?, None);
        let member = db.member();
        let own = &db.0.engine.description;
        let status = member.latest();
        let facts = db.0.facts.get();
        if status.stopped {
            return None;
        }
        // This member's own announcement may be from before its restart.
        let peers = status
            .log
            .iter()
            .flat_map(|log| &log.members)
            .filter(|status| status.id != member.id());
        let mut others = peers.filter_map(|status| facts.engines.get(&status.id));
        let differ = !status.conditions.contains(&Condition::Removed)
            && others.any(|announcement| announcement.engine != *own);
        member.set_condition(Condition::SqliteEnginesDiffer, differ);
    }
}

/// While this waits for the cluster it holds no `Db`, so dropping the last one still stops the
/// member.
fn announce_and_compare<P: Procedure>(shared: &Weak<Shared<P>>) -> Option<()> {
    let db = || shared.upgrade().map(|shared| Db(shared, None));
    let own = db()?.0.engine.description.clone();
    let command = Command::new(Work::Announce {
        node: db()?.member().id().0,
        engine: own.clone(),
        revision: REVISION,
    });
    loop {
        let proposal = db()?.member().proposal(command.clone());
        match block_on(proposal.in_any_order()) {
            Ok(Ok(Output::Announced(true))) => break,
            Ok(_) | Err(CommandError::Refused(Refusal::Stopped | Refusal::Removed)) => return None,
            Err(_) => thread::sleep(RETRY_DELAY),
        }
    }
    for (peer, engine) in db()?.engines().unwrap_or_default() {
        warn_if_different(&own, peer.0, &engine);
    }
    while matches!(
        db()?.member().compare(),
        Err(CompareError::NoLeader | CompareError::Busy)
    ) {
        thread::sleep(RETRY_DELAY);
    }
    Some(())
}
