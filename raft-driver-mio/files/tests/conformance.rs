//! `check_dir` accepts real files, and names the rule that each mistake breaks.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

use raft_files::StateDir;
use raft_replica::files::{Dir, File, check_dir};

use Mistake::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    OpenHidesKind,
    RemoveHidesKind,
    NoFreeSpace,
    CreateKeepsContent,
    WritesPart,
    Appends,
    ReadsFromStart,
    ListsPaths,
    ListsOnlyFiles,
    ListsOnePage,
    RenameRefuses,
    ReopensByName,
}

#[derive(Clone, Debug)]
struct Wrong(Arc<dyn Dir>, Mistake);

#[derive(Debug)]
struct WrongFile(Box<dyn File>, Wrong, String);

impl Dir for Wrong {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        match self.0.open(name) {
            Err(error) if self.1 == OpenHidesKind => Err(io::Error::other(error)),
            file => Ok(Box::new(WrongFile(file?, self.clone(), name.to_owned()))),
        }
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        if self.1 != CreateKeepsContent || !self.path(name).exists() {
            self.0.create(name)?;
        }
        self.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        match self.1 {
            RenameRefuses if self.path(to).exists() => Err(ErrorKind::AlreadyExists.into()),
            _ => self.0.rename(from, to),
        }
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match self.1 {
            RemoveHidesKind => self.0.remove(name).map_err(io::Error::other),
            _ => self.0.remove(name),
        }
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let names = self.0.list(folder)?.into_iter();
        Ok(match self.1 {
            ListsPaths => names.map(|name| format!("{folder}/{name}")).collect(),
            ListsOnlyFiles => names
                .filter(|name| self.path(folder).join(name).is_file())
                .collect(),
            ListsOnePage => names.take(1_000).collect(),
            _ => names.collect(),
        })
    }

    fn create_folder(&self, folder: &str) -> io::Result<()> {
        self.0.create_folder(folder)
    }

    fn sync(&self, folder: &str) -> io::Result<()> {
        self.0.sync(folder)
    }

    fn free(&self) -> io::Result<u64> {
        Ok(if self.1 == NoFreeSpace { 0 } else { u64::MAX })
    }
}

impl File for WrongFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let WrongFile(file, Wrong(dir, mistake), name) = self;
        match mistake {
            ReopensByName => dir.open(name)?.read_at(offset, buffer),
            ReadsFromStart => file.read_at(0, buffer),
            _ => file.read_at(offset, buffer),
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let WrongFile(file, Wrong(_, mistake), _) = self;
        match mistake {
            Appends => file.write_at(file.length()?, bytes),
            WritesPart => file.write_at(offset, &bytes[..bytes.len().min(2 << 20)]),
            _ => file.write_at(offset, bytes),
        }
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.truncate(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.0.drop_cache()
    }
}

#[test]
fn real_files_pass_the_check_repeatedly() {
    let folder = tempfile::tempdir().unwrap();
    let dir = StateDir::create(folder.path()).unwrap();
    check_dir(&*dir).unwrap();
    check_dir(&*dir).unwrap();
}

#[test]
fn each_mistake_is_reported_with_its_rule() {
    for (mistake, rule) in [
        (OpenHidesKind, "`open` fails"),
        (RemoveHidesKind, "`remove` fails"),
        (NoFreeSpace, "`free`"),
        (CreateKeepsContent, "`create`"),
        (WritesPart, "writes all bytes"),
        (Appends, "overwrites"),
        (ReadsFromStart, "`read_at`"),
        (ListsPaths, "bare names"),
        (ListsOnlyFiles, "files and folders"),
        (ListsOnePage, "large folder"),
        (RenameRefuses, "`rename` replaces"),
        (ReopensByName, "stays usable"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let dir = Wrong(StateDir::create(folder.path()).unwrap(), mistake);
        let error = check_dir(&dir).unwrap_err().to_string();
        assert!(error.contains(rule), "{mistake:?}: {error}");
    }
}
