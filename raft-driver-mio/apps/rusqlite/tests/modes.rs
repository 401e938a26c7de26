//! Only its owner can read the files of a member, even in a directory that others can enter.

use std::os::unix::fs::PermissionsExt;
use std::{fs, io, io::Read, path::Path};

use raft_driver_mio::Database;
use raft_rusqlite::{At, Connection, Db, Error, Procedure};

use crate::cluster::{Cluster, stop, until};
use crate::damage::zero;
use crate::member::Member;

const SCHEMA: &str = "CREATE TABLE t(v); INSERT INTO t VALUES('secret')";

fn mode(file: &Path) -> u32 {
    file.metadata().unwrap().permissions().mode() & 0o777
}

#[track_caller]
fn assert_private(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap() {
        let entry = entry.unwrap();
        // SQLite may just have deleted it.
        if let Ok(metadata) = entry.metadata() {
            assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{entry:?}");
        }
    }
}

/// Looks at the files whenever a connection opens, which includes the copies of an existing file.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Watchful;

impl Procedure for Watchful {
    type Output = ();

    fn run(&self, _: &Connection, _: &At) -> Result<(), Error> {
        Ok(())
    }

    fn connect(db: &Connection) -> rusqlite::Result<()> {
        if let Some(path) = db.path().filter(|path| path.contains("/db/")) {
            assert_private(Path::new(path).parent().unwrap());
        }
        Ok(())
    }
}

#[test]
fn a_new_database_an_adopted_one_and_their_backups_are_private() {
    let cluster = Cluster::new();
    let [public, backup, image] = ["app.db", "backup", "image"].map(|name| cluster.path(name));
    let old = Connection::open(&public).unwrap();
    old.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE old(v)")
        .unwrap();
    let start = |name: &str, file: Option<&Path>| {
        let dir = cluster.path(name).join("db");
        fs::create_dir_all(&dir).unwrap();
        let db = Db::<Watchful>::with_procedures(cluster.alone(name), file).unwrap();
        db.migrate(&[SCHEMA]).unwrap();
        assert!(dir.join("0.sqlite-wal").exists());
        assert_private(&dir);
        db
    };
    let db = start("new", None);
    db.backup(&backup).unwrap();
    db.member().backup(&image).unwrap();
    assert_eq!([mode(&backup), mode(&image)], [0o600; 2]);
    stop(db);
    stop(start("new", None));
    stop(start("adopted", Some(&public)));
    stop(start("restored", Some(&image)));
}

#[test]
fn an_import_and_the_mark_of_damage_are_private() {
    struct Inspect<'a>(&'a Path);

    impl Read for Inspect<'_> {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            assert_private(self.0);
            Ok(0)
        }
    }

    let mut member = Member::new(SCHEMA);
    let dir = member.dir.path().to_owned();
    let mut export = Vec::new();
    member.db.export().unwrap()(&mut export).unwrap();
    let mut export = export.as_slice().chain(Inspect(&dir));
    member.db.import(&mut export, &Default::default()).unwrap();
    zero(&dir.join("1.sqlite"), "t");
    member.db.fingerprint().unwrap_err();
    until(|| dir.join("1.sqlite-damaged").exists());
    assert_private(&dir);
}

#[test]
fn an_existing_database_keeps_its_mode() {
    let member = Member::new(SCHEMA);
    let file = member.dir.path().join("0.sqlite");
    fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
    let _member = member.restart();
    assert_eq!(mode(&file), 0o640);
}
