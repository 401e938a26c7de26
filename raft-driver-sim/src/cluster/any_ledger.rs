//! The state machine of the swarm and of the search. One type serves for both kinds of ledger, so
//! that a cluster can mix them, and so that the simulator is not compiled twice.

use std::io::{self, Read};

use raft_core::NodeId;
use raft_core::config::ConfigError;
use raft_replica::custom_encoding::Hashing;
use raft_replica::{
    At, Capture, Fingerprinter, OnDisk, Replica, StateMachine, Storage, StorageKind, StoreImage,
    Transactions, WriteImage,
};

use super::database::{GARBAGE, SimDatabase};
use super::dir::SimDir;
use super::ledger::{Ledger, Receipt, Write};
use super::members::{Cluster, hash};
use super::releases::{Annotated, Release};
use super::setup::Setup;
use crate::world::Observer;

/// A progress record holds a part of a session, of at most a packet, or the rest of the progress,
/// which is shorter than this.
const RECORD_OVERHEAD: usize = 256;

#[derive(Debug)]
pub(super) enum AnyLedger {
    InMemory(Annotated, NodeId, Release),
    Database(Box<OnDisk<SimDatabase>>),
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    InMemory(Release),
    Database { has_size_hint: bool },
}

/// The sessions are left out, because the two binaries store results differently.
pub(super) fn digest(replica: &Replica<AnyLedger>) -> u64 {
    hash(&(
        replica.state().ledger().digest(),
        replica.time(),
        replica.version(),
    ))
}

impl AnyLedger {
    pub(super) fn open(dir: &SimDir, node: NodeId, kind: Kind) -> AnyLedger {
        match kind {
            Kind::InMemory(release) => AnyLedger::InMemory(Annotated::default(), node, release),
            Kind::Database { has_size_hint } => {
                let database = SimDatabase::open(dir, node, has_size_hint);
                AnyLedger::Database(Box::new(OnDisk::new(database)))
            }
        }
    }

    pub(super) fn cluster<'a>(
        setup: &Setup,
        seed: u64,
        kind: impl Fn(NodeId) -> Kind + 'a,
        observer: Option<&'a mut dyn Observer>,
    ) -> Result<Cluster<'a, AnyLedger>, ConfigError> {
        let max_record = setup.limits.packet + RECORD_OVERHEAD;
        let open = move |_, id, dir: &SimDir| {
            let Kind::Database { has_size_hint } = kind(id) else {
                return AnyLedger::open(dir, id, kind(id));
            };
            let mut database = SimDatabase::open(dir, id, has_size_hint);
            database.max_record = max_record;
            AnyLedger::Database(Box::new(OnDisk::new(database)))
        };
        let setup = Setup {
            has_two_binaries: true,
            ..setup.clone()
        };
        let mut cluster = Cluster::on_disks(&setup, seed, Box::new(open), observer)?;
        cluster.compare_by(|replica| Ok(digest(replica)));
        cluster.check_replay = Some(super::replays::check_replay);
        cluster.lacks_data =
            |ledger| matches!(ledger, AnyLedger::InMemory(state, ..) if state.has_lost_field);
        Ok(cluster)
    }

    /// What a reader sees.
    pub(super) fn ledger(&self) -> &Ledger {
        match self {
            AnyLedger::InMemory(state, ..) => &state.ledger,
            AnyLedger::Database(database) => database.ledger(),
        }
    }
}

impl StateMachine for AnyLedger {
    type Command = Write;
    type Answer = Receipt;

    const VERSION: u32 = super::versions::NEW_VERSION;

    fn apply(&mut self, command: Write, at: &At) -> Receipt {
        match self {
            AnyLedger::InMemory(state, node, release) => {
                state.field = *release;
                state.apply(command.on(*node), at)
            }
            AnyLedger::Database(database) => database.apply(command, at),
        }
    }

    fn shrinks(command: &Write) -> bool {
        Ledger::shrinks(command)
    }

    fn size_hint(&self) -> Option<u64> {
        match self {
            AnyLedger::InMemory(state, ..) => state.ledger.size_hint(),
            AnyLedger::Database(database) => database.size_hint(),
        }
    }
}

impl Storage for AnyLedger {
    fn image(&self) -> io::Result<WriteImage> {
        match self {
            AnyLedger::InMemory(state, ..) => state.image(),
            AnyLedger::Database(database) => database.image(),
        }
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        match self {
            AnyLedger::InMemory(state, ..) => state.restore(image),
            AnyLedger::Database(database) => database.restore(image),
        }
    }

    fn check(image: &mut dyn Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        image.read_to_end(&mut bytes)?;
        // A member cannot read the export of a real database, so it would not notice this either.
        if bytes == GARBAGE {
            return Ok(());
        }
        Ledger::check(&mut &bytes[..])
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        match self {
            AnyLedger::InMemory(state, ..) => state.ledger.fingerprint(),
            AnyLedger::Database(database) => Storage::fingerprint(&**database),
        }
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        Ok(Some(self.pin(Hashing::Ordered)))
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        match self {
            AnyLedger::InMemory(state, ..) => state.holds_data(),
            AnyLedger::Database(database) => Storage::holds_data(&**database),
        }
    }

    fn storage_kind(&self) -> StorageKind<'_, Write, Receipt> {
        match self {
            AnyLedger::InMemory(state, _, release) => match state.storage_kind().checked() {
                Some(state) if *release != Release::Unchecked => StorageKind::Serde(self, state),
                _ => StorageKind::Custom(self),
            },
            AnyLedger::Database(database) => database.storage_kind(),
        }
    }

    fn database_mut(&mut self) -> Option<&mut dyn Transactions<Write, Receipt>> {
        match self {
            AnyLedger::InMemory(..) => None,
            AnyLedger::Database(database) => database.database_mut(),
        }
    }
}

impl Capture for AnyLedger {
    fn pin(&self, hashing: Hashing) -> Fingerprinter {
        super::divergence::pin_fingerprint(self.ledger(), hashing)
    }

    fn verified_image(&self, dropped: &[String]) -> Option<StoreImage> {
        match self {
            AnyLedger::InMemory(state, ..) => state.verified_image(dropped),
            AnyLedger::Database(_) => None,
        }
    }
}
