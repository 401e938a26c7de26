//! The rules for a `Database`, each with the failure that it prevents. The database here has
//! initial rows, and is not on the simulated disk.

mod damage;
mod exports;
mod lost;
mod origins;
mod read_replicas;
mod replays;
mod space;
mod switch;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Cluster, Crash, Setup, SimDir};
use raft_driver_sim::{Random, Stream, check_database};
use raft_replica::member::{Admin, Lane, Reply, Start, open_with_backup, recover};
use raft_replica::{
    At, CommandError, DamagedExport, Database, OnDisk, Refusal, Replica, StateMachine, Storage,
    WriteImage,
};

use super::helpers::{T, TIMEOUT, VOTERS, others};

const A: NodeId = NodeId(0);
const B: NodeId = NodeId(1);
const C: NodeId = NodeId(2);
const INITIAL_ROW: u8 = 1;
/// The command that deletes the last row.
const POP: u8 = 0;
/// The export of a damaged database.
const GARBAGE: &[u8] = b"garbage";
/// More commands than cause a checkpoint.
const MANY: usize = 60;
const SETTLE: Duration = Duration::from_secs(4);

#[derive(Clone, Debug, Default, PartialEq)]
struct Tables {
    rows: Vec<u8>,
    progress: BTreeMap<u64, Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    Autocommit,
    Unpinned,
    KeepsRows,
    UsesAddress,
}

/// Which part of an export fails.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ExportError {
    Pin,
    Write,
    /// None, but the export is [`GARBAGE`].
    Unnoticed,
}

#[derive(Default)]
struct Files {
    committed: Arc<Mutex<Tables>>,
    synced: Tables,
    commit_error: Option<ErrorKind>,
    free_space: Option<u64>,
    exports: usize,
    rejected_imports: usize,
    import_error: Option<ErrorKind>,
    export_error: Option<ExportError>,
    /// The size that the database reports.
    size_hint: Option<u64>,
    /// Whether it says if it holds data.
    cannot_tell: bool,
    mistake: Option<Mistake>,
}

#[derive(Clone, Default)]
struct Place(Rc<RefCell<Files>>);

impl Place {
    fn get(&self) -> Tables {
        self.0.borrow().committed.lock().unwrap().clone()
    }

    fn set(&self, tables: Tables) {
        *self.0.borrow().committed.lock().unwrap() = tables;
    }

    fn replace(&self, tables: Tables) {
        self.set(tables.clone());
        self.0.borrow_mut().synced = tables;
    }

    fn open(&self) -> List {
        List {
            rows: self.get().rows,
            place: self.clone(),
        }
    }
}

struct List {
    /// With the current batch.
    rows: Vec<u8>,
    place: Place,
}

impl List {
    fn makes(&self, mistake: Mistake) -> bool {
        self.place.0.borrow().mistake == Some(mistake)
    }
}

impl Database for List {
    type Command = u8;
    type Answer = usize;

    fn apply(&mut self, row: u8, _: &At) -> io::Result<usize> {
        match row {
            POP => _ = self.rows.pop(),
            row => self.rows.push(row),
        }
        if self.makes(Mistake::Autocommit) {
            self.commit(&BTreeMap::new())?;
        }
        Ok(if self.makes(Mistake::UsesAddress) {
            Rc::as_ptr(&self.place.0).addr()
        } else {
            self.rows.len()
        })
    }

    fn commit(&mut self, changes: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        if let Some(kind) = self.place.0.borrow().commit_error {
            return Err(io::Error::new(kind, "the commit has failed"));
        }
        let rows = self.rows.clone();
        let mut progress = self.place.get().progress;
        for (key, record) in changes.clone() {
            match record {
                Some(record) => progress.insert(key, record),
                None => progress.remove(&key),
            };
        }
        self.place.set(Tables { rows, progress });
        Ok(())
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.rows = self.place.get().rows;
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.place.replace(self.place.get());
        Ok(())
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        Ok(self.place.get().progress)
    }

    fn export(&self) -> io::Result<WriteImage> {
        self.place.0.borrow_mut().exports += 1;
        let error = io::Error::other("the export has failed");
        match self.place.0.borrow().export_error {
            Some(ExportError::Pin) => return Err(error),
            Some(ExportError::Write) => return Ok(Box::new(|_| Err(error))),
            Some(ExportError::Unnoticed) => return Ok(Box::new(|to| to.write_all(GARBAGE))),
            None => {}
        }
        let tables = if self.makes(Mistake::Unpinned) {
            Arc::clone(&self.place.0.borrow().committed)
        } else {
            Arc::new(Mutex::new(self.place.get()))
        };
        Ok(Box::new(move |to| {
            to.write_all(&tables.lock().unwrap().rows)
        }))
    }

    fn import(
        &mut self,
        export: &mut dyn Read,
        progress: &BTreeMap<u64, Vec<u8>>,
    ) -> io::Result<()> {
        if let Some(kind) = self.place.0.borrow().import_error {
            return Err(io::Error::new(kind, "the import has failed"));
        }
        let mut imported = Vec::new();
        export.read_to_end(&mut imported)?;
        if imported == GARBAGE {
            self.place.0.borrow_mut().rejected_imports += 1;
            let damage = DamagedExport("it has no rows".to_owned());
            return Err(io::Error::new(ErrorKind::InvalidData, damage));
        }
        if !self.makes(Mistake::KeepsRows) {
            self.rows.clear();
        }
        self.rows.extend(imported);
        let rows = self.rows.clone();
        let progress = progress.clone();
        self.place.set(Tables { rows, progress });
        Ok(())
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        let fold = |hash: u64, row| hash.wrapping_mul(257).wrapping_add(u64::from(row));
        Ok(Some(self.place.get().rows.into_iter().fold(1, fold)))
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        let can_tell = !self.place.0.borrow().cannot_tell;
        Ok(can_tell.then(|| self.place.get().rows.iter().any(|row| *row != INITIAL_ROW)))
    }

    fn free_space(&self) -> Option<u64> {
        self.place.0.borrow().free_space
    }

    fn size_hint(&self) -> Option<u64> {
        self.place.0.borrow().size_hint
    }

    fn shrinks(row: &u8) -> bool {
        *row == POP
    }
}

fn setup() -> Setup {
    let mut setup = Setup::default();
    setup.spares = 0;
    setup.heals = true;
    setup.limits.log = 4_000;
    setup
}

fn initial_places() -> [Place; 3] {
    VOTERS.map(|_| {
        let place = Place::default();
        place.replace(Tables {
            rows: vec![INITIAL_ROW],
            ..Tables::default()
        });
        place
    })
}

/// Three voters that heal.
struct Test {
    hosts: Cluster<'static, OnDisk<List>>,
    places: [Place; 3],
}

impl Test {
    fn new(seed: u64) -> Test {
        Test::on(initial_places(), seed)
    }

    fn on(places: [Place; 3], seed: u64) -> Test {
        Test::with_setup(&setup(), places, seed)
    }

    fn with_setup(setup: &Setup, places: [Place; 3], seed: u64) -> Test {
        let own = places.clone();
        let open = move |node: NodeId| OnDisk::new(own[node.0 as usize].open());
        let mut hosts = Cluster::new(setup, seed, open, None).unwrap();
        hosts.compare_by(|replica| Ok(replica.state().fingerprint().unwrap().unwrap()));
        Test { hosts, places }
    }

    fn with_rows(count: usize) -> Test {
        let mut test = Test::new(1);
        test.insert(A, count);
        test.hosts.run_for(SETTLE).unwrap();
        test
    }

    fn place(&self, node: NodeId) -> &Place {
        &self.places[node.0 as usize]
    }

    #[track_caller]
    fn insert(&mut self, node: NodeId, count: usize) {
        for _ in 0..count {
            let rows = self.hosts.call(node, &7, TIMEOUT).unwrap().unwrap();
            assert!(
                self.place(node).get().rows.len() >= rows,
                "the result came before the commit"
            );
        }
    }

    /// After a read barrier, another connection sees the initial row and this many more.
    #[track_caller]
    fn expect_rows(&mut self, node: NodeId, count: usize) {
        self.hosts.read(node, TIMEOUT).unwrap();
        assert_eq!(
            self.place(node).get().rows,
            [vec![INITIAL_ROW], vec![7; count]].concat()
        );
    }

    #[track_caller]
    fn compact(&mut self, node: NodeId) {
        let token = self.hosts.admin(node, Admin::Compact);
        let is_done = |cluster: &mut Cluster<'_, _>| {
            matches!(cluster.reply(token), Some(Reply::Compacted(Ok(_))))
        };
        assert!(self.hosts.run_until(TIMEOUT, is_done).unwrap());
    }

    /// Restarts a follower that needs an export.
    fn leave_behind(&mut self, follower: NodeId) {
        let leader = self.hosts.leader().unwrap();
        self.hosts.crash(follower, Crash::Kill);
        self.insert(leader, 1);
        for node in others(follower) {
            self.hosts.read(node, TIMEOUT).unwrap();
            self.compact(node);
        }
        self.hosts.start(follower);
    }

    fn cut_power(&mut self, node: NodeId) {
        self.hosts.crash(node, Crash::PowerCut);
        let synced = self.place(node).0.borrow().synced.clone();
        self.place(node).set(synced);
    }

    fn restart_with(&mut self, node: NodeId, tables: Tables) {
        self.hosts.crash(node, Crash::Kill);
        self.place(node).replace(tables);
        self.hosts.start(node);
    }

    fn status(&self, node: NodeId) -> raft_replica::member::LogStatus {
        self.hosts
            .member(node)
            .unwrap()
            .member()
            .stats()
            .log
            .unwrap()
    }

    fn exports(&self) -> usize {
        self.places
            .iter()
            .map(|place| place.0.borrow().exports)
            .sum()
    }

    fn has_snapshot_with_data(&self, node: NodeId) -> bool {
        use raft_replica::files::Dir;
        let disk = self.hosts.disk(node);
        disk.files("snapshots/").iter().any(|(name, _)| {
            let mut magic = [0; 8];
            disk.open(name).unwrap().read_at(0, &mut magic).unwrap();
            &magic != b"raftchk1"
        })
    }

    fn recover(&mut self, node: NodeId) {
        VOTERS
            .into_iter()
            .for_each(|voter| self.hosts.crash(voter, Crash::Kill));
        let disk = self.hosts.disk(node).clone();
        let random = Random::new(1, Stream::Script);
        assert!(recover(Arc::new(disk), Box::new(random), Duration::ZERO, |_| true).unwrap());
        self.hosts.expect_error(node, "old copy");
        self.hosts.settings_mut(node).start = Start::Restart;
    }
}

#[test]
fn a_database_alone_has_every_command_that_is_more_than_ten_seconds_old() {
    let mut test = Test::new(1);
    let salvage = |test: &Test| {
        let mut replica = Replica::open(OnDisk::new(test.place(A).open())).unwrap();
        replica.salvage().map(|(_, index)| index)
    };
    assert!(salvage(&test).is_err(), "it has no entry yet");
    test.insert(A, 3);
    let applied = test.status(A).applied;
    test.hosts.run_for(Duration::from_secs(11)).unwrap();
    test.cut_power(A);
    assert_eq!(test.place(A).get().rows.len(), 4);
    assert!(salvage(&test).unwrap() >= applied);
}

#[test]
fn the_log_is_compacted_without_a_copy_and_replays_what_a_power_cut_takes_back() {
    let mut test = Test::with_rows(MANY);
    assert_eq!(test.exports(), 0);
    for node in VOTERS {
        assert!(test.status(node).snapshot > LogIndex(0));
        assert!(!test.has_snapshot_with_data(node));
        assert_eq!(test.hosts.disk(node).files("founding"), []);
        test.cut_power(node);
    }
    assert!(
        test.places
            .iter()
            .any(|place| place.get().rows.len() <= MANY)
    );
    VOTERS.into_iter().for_each(|voter| test.hosts.start(voter));
    VOTERS
        .into_iter()
        .for_each(|voter| test.expect_rows(voter, MANY));
    assert_eq!(test.exports(), 0);
}

#[test]
fn a_database_that_is_ahead_of_a_recovered_log_is_refused() {
    let mut test = Test::with_rows(3);
    let ahead = {
        let mut twin = Test::with_rows(3);
        twin.insert(A, 9);
        twin.hosts.run_for(SETTLE).unwrap();
        twin.place(C).get()
    };
    let own = test.place(C).get();
    test.recover(C);
    test.restart_with(C, ahead);
    assert!(test.hosts.error(C).unwrap().contains("old copy"));
    test.restart_with(C, own);
    test.expect_rows(C, 3);
}

#[test]
fn a_follower_imports_one_export_which_survives_a_power_cut_and_is_then_deleted() {
    let mut test = Test::with_rows(1);
    let [follower, writer] = others(test.hosts.leader().unwrap());
    test.hosts.crash(follower, Crash::Kill);
    test.insert(writer, 2 * MANY);
    test.hosts.run_for(SETTLE).unwrap();
    test.hosts.set_stalled(follower, Lane::Apply, true);
    test.hosts.start(follower);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(test.has_snapshot_with_data(follower));
    assert_eq!(
        test.hosts.view(follower).unwrap().leader,
        test.hosts.leader()
    );
    test.cut_power(follower);
    test.hosts.heal(follower);
    test.hosts.start(follower);
    test.expect_rows(follower, 1 + 2 * MANY);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(
        !VOTERS
            .iter()
            .any(|voter| test.has_snapshot_with_data(*voter))
    );
    test.cut_power(follower);
    test.hosts.start(follower);
    test.expect_rows(follower, 1 + 2 * MANY);
    assert_eq!(test.exports(), 1);
}

#[test]
fn a_deleted_or_outdated_database_is_fetched_with_its_initial_rows() {
    let mut test = Test::with_rows(3);
    let disk = test.hosts.member(C).unwrap().member().disk();
    let old = test.place(C).get();
    // The log is still complete.
    test.restart_with(C, Tables::default());
    assert!(!test.status(C).is_ready(C));
    test.expect_rows(C, 3);
    test.insert(A, MANY);
    test.hosts.run_for(SETTLE).unwrap();
    test.restart_with(C, old);
    test.expect_rows(C, 3 + MANY);
    assert_eq!(test.hosts.member(C).unwrap().member().disk(), disk);
}

#[test]
fn a_foreign_database_is_refused_at_a_restart() {
    let mut other = Test::new(2);
    other.insert(A, MANY);
    let foreign = other.place(A).get();
    let mut test = Test::with_rows(3);
    test.hosts.expect_error(C, "disk id");
    test.restart_with(C, foreign.clone());
    assert_eq!(test.hosts.error(C).unwrap().matches("disk id").count(), 2);
    assert_eq!(test.place(C).get(), foreign);
    test.restart_with(C, Tables::default());
    test.expect_rows(C, 3);
}

#[test]
fn empty_directories_beside_used_databases_do_not_bootstrap() {
    let mut test = Test::with_rows(3);
    let leaders = test.hosts.leaders().len();
    VOTERS
        .into_iter()
        .for_each(|voter| _ = test.hosts.wipe(voter));
    VOTERS.into_iter().for_each(|voter| test.hosts.start(voter));
    test.hosts.run_for(TIMEOUT).unwrap();
    assert_eq!(test.hosts.leaders().len(), leaders);
    assert_eq!(test.place(A).get().rows.len(), 4);
}

#[test]
fn the_longest_log_without_its_database_gets_one_from_a_follower() {
    let mut test = Test::with_rows(3);
    let leader = test.hosts.leader().unwrap();
    let [longest, lagging] = others(leader);
    test.hosts.crash(lagging, Crash::Kill);
    test.insert(leader, 1);
    test.hosts.crash(leader, Crash::Kill);
    test.restart_with(longest, Tables::default());
    test.hosts.run_for(TIMEOUT).unwrap();
    let status = test.status(longest).waits_for.unwrap();
    assert!(
        status.contains("no reachable member offers a copy"),
        "{status}"
    );
    test.hosts.start(lagging);
    test.expect_rows(lagging, 4);
    test.expect_rows(longest, 4);
}

/// The export ends beyond the follower's log, and the leader still has the entries in between.
#[test]
fn a_member_without_its_database_gets_one_although_its_log_cannot_grow() {
    let mut test = Test::with_rows(3);
    let leader = test.hosts.leader().unwrap();
    let [follower, other] = others(leader);
    for node in [leader, other] {
        test.hosts.set_stalled(node, Lane::Image, true);
    }
    test.restart_with(follower, Tables::default());
    test.hosts.disk(follower).fill(3 * setup().limits.log);
    let mut count = 3;
    while test.status(follower).last.0 + 10 > test.status(leader).last.0 {
        test.insert(leader, 1);
        count += 1;
    }
    for node in [leader, other] {
        test.hosts.set_stalled(node, Lane::Image, false);
    }
    test.expect_rows(follower, count);
}

#[test]
fn a_member_without_its_database_does_not_lead_but_counts_towards_the_majority() {
    let mut test = Test::with_rows(3);
    test.hosts.crash(A, Crash::Kill);
    test.hosts.set_stalled(B, Lane::Image, true);
    test.restart_with(C, Tables::default());
    test.insert(B, 1);
    test.hosts.read(C, SETTLE).err().unwrap();
    test.hosts.heal(B);
    test.expect_rows(C, 4);

    // Until the export is deleted, either member would import it again.
    test.hosts.run_for(TIMEOUT).unwrap();
    test.restart_with(B, Tables::default());
    test.restart_with(C, Tables::default());
    test.hosts.run_for(TIMEOUT).unwrap();
    assert_eq!(test.hosts.leader(), None);
}

#[test]
fn a_member_without_its_database_ignores_a_late_transfer() {
    let mut test = Test::with_rows(3);
    let leader = test.hosts.leader().unwrap();
    let [follower, other] = others(leader);
    for node in [leader, other] {
        test.hosts.set_stalled(node, Lane::Image, true);
    }
    test.restart_with(follower, Tables::default());
    test.hosts.run_for(4 * T).unwrap();
    test.hosts.partition(&[other]);
    let term = test.hosts.view(follower).unwrap().term;
    // The request arrives when the follower has long been without a leader, and would stand in.
    test.hosts.set_link_delay(leader, 10 * T);
    let transfer = Admin::Transfer(Some(follower));
    test.hosts.admin(leader, transfer);
    test.hosts.run_for(12 * T).unwrap();
    assert_eq!(test.hosts.view(follower).unwrap().term, term);
}

#[test]
fn a_recovered_member_does_not_start_without_its_database() {
    let mut test = Test::with_rows(3);
    test.recover(C);
    test.restart_with(C, Tables::default());
    assert!(
        test.hosts
            .error(C)
            .unwrap()
            .contains("the database is missing")
    );
}

#[test]
fn a_batch_without_space_is_rolled_back_and_applied_once_when_there_is_space() {
    let mut test = Test::with_rows(3);
    let set_error = |test: &Test, error| {
        for place in &test.places {
            place.0.borrow_mut().commit_error = error;
        }
    };
    set_error(&test, Some(ErrorKind::StorageFull));
    let ticket = test.hosts.propose(A, &7).unwrap();
    test.hosts.run_for(SETTLE).unwrap();
    assert!(VOTERS.iter().all(|voter| !test.status(*voter).has_room));
    assert_eq!(test.hosts.next_answer(A), None);
    assert_eq!(test.hosts.propose(A, &7), Err(Refusal::Full));
    // No checkpoint may claim that batch.
    test.hosts.admin(A, Admin::Compact);
    test.hosts.run_for(SETTLE).unwrap();
    set_error(&test, None);
    test.hosts.run_for(SETTLE).unwrap();
    assert_eq!(test.hosts.next_answer(A), Some((ticket, Ok(5))));
    test.insert(B, 1);
    VOTERS
        .into_iter()
        .for_each(|voter| test.expect_rows(voter, 5));
}

#[test]
fn a_database_that_reports_little_free_space_accepts_only_deletions() {
    let mut test = Test::with_rows(3);
    let report = |test: &mut Test, bytes| {
        test.places
            .iter()
            .for_each(|place| place.0.borrow_mut().free_space = Some(bytes));
        test.hosts.call(A, &POP, TIMEOUT).unwrap().unwrap();
        test.hosts.run_for(SETTLE).unwrap();
        test.hosts.call(A, &7, TIMEOUT).unwrap()
    };
    assert_eq!(
        report(&mut test, 3_000),
        Err(CommandError::Refused(Refusal::Full))
    );
    assert_eq!(report(&mut test, 1 << 20), Ok(3));
}

#[test]
fn any_other_error_stops_only_that_member() {
    let mut test = Test::with_rows(3);
    test.hosts.expect_error(C, "the commit has failed");
    test.place(C).0.borrow_mut().commit_error = Some(ErrorKind::PermissionDenied);
    test.insert(A, 1);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(
        test.hosts
            .error(C)
            .unwrap()
            .contains("the commit has failed")
    );
    test.place(C).0.borrow_mut().commit_error = None;
    test.hosts.start(C);
    test.expect_rows(C, 4);
}

#[test]
fn a_backup_bootstraps_a_database_that_keeps_it_across_a_restart() {
    let mut test = Test::with_rows(3);
    let mut backup = Vec::new();
    test.hosts.member_mut(A).unwrap().image().unwrap()(&mut backup).unwrap();
    let random = || Random::new(1, Stream::Script);
    let place = Place::default();
    let dir = Arc::new(SimDir::new(random()));
    for has_backup in [true, false] {
        let mut reader = &backup[..];
        let backup = has_backup.then_some((&mut reader as &mut dyn Read, Duration::ZERO));
        let settings = test.hosts.settings_mut(A).clone();
        let state = OnDisk::new(place.open());
        let parts = open_with_backup(
            settings,
            dir.clone(),
            state,
            backup,
            Box::new(random()),
            Duration::ZERO,
        );
        parts.unwrap().files.accept().unwrap();
        assert_eq!(place.0.borrow().synced.rows, [INITIAL_ROW, 7, 7, 7]);
        assert!(Replica::open(OnDisk::new(place.open())).unwrap().time() > Duration::ZERO);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_check_passes_a_sound_database_and_names_each_mistake_in_ci() {
    let check = |mistake| {
        let open = |place: &mut Place| {
            place.0.borrow_mut().mistake = mistake;
            place.open()
        };
        check_database(open, |random| random.below(9) as u8, 0..1)
    };
    check(None).unwrap();
    for (mistake, rule) in [
        (Mistake::Autocommit, "in one transaction"),
        (Mistake::Unpinned, "must pin"),
        (Mistake::KeepsRows, "leaves old rows"),
        (Mistake::UsesAddress, "on two hosts"),
    ] {
        let failure = check(Some(mistake)).unwrap_err();
        assert!(failure.explanation.contains(rule), "{mistake:?}: {failure}");
    }
}

/// The same files behind the `Storage` trait.
struct Saving(List);

impl StateMachine for Saving {
    type Command = u8;
    type Answer = usize;

    fn apply(&mut self, row: u8, at: &At) -> usize {
        self.0.apply(row, at).unwrap()
    }
}

impl Storage for Saving {
    fn image(&self) -> io::Result<WriteImage> {
        self.0.export()
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        self.0.rows.clear();
        image.read_to_end(&mut self.0.rows).map(drop)
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        self.0.commit(&[(0, Some(progress.to_vec()))].into())?;
        Ok(true)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.progress()?.remove(&0))
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        self.0.holds_data()
    }
}

#[test]
fn a_database_takes_over_the_files_of_a_storage_implementation_but_not_the_reverse() {
    for count in [3, MANY] {
        let places = initial_places();
        let open = |node: NodeId| Saving(places[node.0 as usize].open());
        let mut before = Cluster::new(&setup(), 7, open, None).unwrap();
        for _ in 0..count {
            before.call(A, &7, TIMEOUT).unwrap().unwrap();
        }
        before.run_for(SETTLE).unwrap();
        let mut test = Test::new(1);
        for node in VOTERS {
            test.hosts.swap_disk(node, before.wipe(node));
            // The last one must be rebuilt from its own snapshot, or from the stored initial state.
            let tables = (node != C).then(|| places[node.0 as usize].get());
            test.restart_with(node, tables.unwrap_or_default());
        }
        test.insert(B, 1);
        VOTERS
            .into_iter()
            .for_each(|voter| test.expect_rows(voter, count + 1));
        test.hosts.run_for(SETTLE).unwrap();
        assert_eq!(test.exports(), 0);
        assert!(
            !VOTERS
                .iter()
                .any(|voter| test.has_snapshot_with_data(*voter))
        );
        let refused = Replica::open(Saving(test.place(A).open())).err().unwrap();
        assert!(refused.to_string().contains("OnDisk"), "{refused}");
    }
}
