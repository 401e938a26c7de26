//! Real files against what a kernel may do: transfer only some of the bytes, interrupt a call, or
//! fail it.
//!
//! The simulator replaces this crate, so it cannot notice a result that is dropped here.
#![cfg(target_os = "linux")]

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, fs, thread};

use raft_core::{Config, NodeId, Options};
use raft_files::StateDir;
use raft_replica::files::{Dir, File};
use raft_replica::member::{Inline, Output, Settings, Start, Token};
use raft_replica::{At, StateMachine};
use rustix::io::Errno;

/// Names the operation that a child process performs.
const OPERATION: &str = "KERNEL_TEST_OPERATION";
const CONTENT: &[u8] = &[7; 20_000];

/// Each operation, the path that it uses, and its system calls. With `?`, strace accepts a call
/// that this architecture lacks.
const CALLS: [(&str, &str, &str); 16] = [
    ("lock", "lock", "flock"),
    ("open", "file", "?open,openat"),
    ("create", "new", "?open,openat"),
    ("rename", "file", "?rename,?renameat,renameat2"),
    ("remove", "file", "?unlink,unlinkat"),
    ("list", "", "getdents64"),
    ("create folder", "new", "?mkdir,mkdirat"),
    ("sync folder", "", "fsync"),
    ("free", "", "%%statfs"),
    ("read", "file", "pread64"),
    ("write", "file", "pwrite64"),
    ("length", "file", "%%stat"),
    ("truncate", "file", "/^ftruncate"),
    ("sync", "file", "fdatasync"),
    ("drop cache", "file", "/fadvise"),
    ("allocate", "file", "fallocate"),
];

/// The operations that wait for a disk, and whose failure stops a member. It repeats an interrupted
/// read itself.
const REPEATED: [&str; 8] = [
    "free",
    "allocate",
    "open",
    "create",
    "sync folder",
    "write",
    "truncate",
    "sync",
];

fn perform(operation: &str) -> io::Result<()> {
    let dir = StateDir::create(&env::current_dir()?).map_err(io::Error::other)?;
    match operation {
        "lock" => Ok(()),
        "open" => dir.open("file").map(drop),
        "create" => dir.create("new").map(drop),
        "rename" => dir.rename("file", "new"),
        "remove" => dir.remove("file"),
        "list" => dir.list("").map(drop),
        "create folder" => dir.create_folder("new"),
        "sync folder" => dir.sync(""),
        "free" => dir.free().map(drop),
        "read" => dir.open("file")?.read_at(0, &mut [0]).map(drop),
        "write" => dir.open("file")?.write_at(0, CONTENT),
        "length" => dir.open("file")?.length().map(drop),
        "truncate" => dir.open("file")?.truncate(0),
        "sync" => dir.open("file")?.sync(),
        "drop cache" => dir.open("file")?.drop_cache(),
        "allocate" => dir.open("file")?.allocate(1),
        _ => unreachable!("{operation}"),
    }
}

/// Faults apply to a whole process, so each test runs itself in another one. In that, this performs
/// the operation and returns true.
fn is_child() -> bool {
    let Ok(operation) = env::var(OPERATION) else {
        return false;
    };
    let error = perform(&operation).err().map(|error| error.to_string());
    println!("\nerror: {}", error.unwrap_or_default());
    true
}

#[derive(Debug)]
struct Outcome {
    /// Empty after a success.
    error: String,
    content: Vec<u8>,
    trace: String,
}

impl Outcome {
    /// Performs an operation under the command that `wrapper` returns for a directory.
    fn of(operation: &str, wrapper: impl FnOnce(&Path) -> Command) -> Outcome {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().canonicalize().unwrap();
        fs::write(path.join("file"), []).unwrap();
        let mut child = wrapper(&path);
        child.arg(env::current_exe().unwrap()).current_dir(&path);
        child.args(["--nocapture", "--exact", thread::current().name().unwrap()]);
        let output = child.env(OPERATION, operation).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let error = text.lines().find_map(|line| line.strip_prefix("error: "));
        Outcome {
            error: error.unwrap_or_else(|| panic!("{output:?}")).to_owned(),
            content: fs::read(path.join("file")).unwrap_or_default(),
            trace: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// The first of these calls has no effect, and returns `result`.
    fn with_injected((operation, name, calls): (&str, &str, &str), result: &str) -> Outcome {
        Outcome::of(operation, |dir| {
            let mut strace = Command::new("strace");
            strace.args(["-f", "-e", &format!("inject={calls}:{result}:when=1")]);
            strace.arg("-P").arg(dir.join(name));
            strace
        })
    }

    fn is(&self, error: Errno) -> bool {
        self.error.contains(&error.to_string())
    }
}

/// Reports the test as skipped if strace is missing.
fn lacks_strace() -> bool {
    let output = Command::new("strace").args(["-f", "true"]).output();
    let is_missing = !output.is_ok_and(|output| output.status.success());
    if is_missing {
        testkit::skip::skip("strace");
    }
    is_missing
}

#[test]
fn a_write_of_which_only_a_part_fits_is_an_error() {
    if is_child() {
        return;
    }
    let outcome = Outcome::of("write", |_| {
        let mut shell = Command::new("sh");
        shell.args(["-c", "trap '' XFSZ; ulimit -f 8; exec \"$@\"", "sh"]);
        shell
    });
    assert!((1..CONTENT.len()).contains(&outcome.content.len()));
    assert!(outcome.is(Errno::FBIG), "{:?}", outcome.error);
}

#[test]
fn a_short_write_is_continued_where_it_has_ended() {
    if is_child() || lacks_strace() {
        return;
    }
    let outcome = Outcome::with_injected(("write", "file", "pwrite64"), "retval=3");
    assert_eq!(outcome.error, "");
    assert!(
        outcome.content == [&[0; 3], &CONTENT[3..]].concat(),
        "{}",
        outcome.trace
    );
}

#[test]
fn each_failed_call_is_reported_and_an_interrupted_write_is_repeated() {
    if is_child() || lacks_strace() {
        return;
    }
    for call @ (operation, ..) in CALLS {
        for error in [Errno::IO, Errno::NOSPC, Errno::INTR] {
            let outcome = Outcome::with_injected(call, &format!("error={}", error.raw_os_error()));
            let Some((_, later)) = outcome.trace.split_once("(INJECTED)") else {
                // On tmpfs, nothing is allocated.
                assert_eq!(
                    outcome.error,
                    ErrorKind::Unsupported.to_string(),
                    "{outcome:?}"
                );
                continue;
            };
            let failed = outcome
                .trace
                .lines()
                .find(|line| line.contains("(INJECTED)"));
            let name = failed.and_then(|line| line.split('(').next()?.rsplit(' ').next());
            let is_repeated = outcome.error.is_empty() && later.contains(name.unwrap());
            let is_right = match error {
                Errno::INTR if REPEATED.contains(&operation) => is_repeated,
                Errno::INTR => is_repeated || outcome.is(error),
                // A sync must not be repeated, because the second one may succeed although the data
                // is lost.
                _ => outcome.is(error),
            };
            assert!(is_right, "{operation}, {error}: {outcome:?}");
        }
    }
}

/// Its files interrupt every other read, and return only a few bytes for the rest. strace cannot
/// shorten a read.
#[derive(Debug)]
struct ShortReads(Arc<StateDir>);

#[derive(Debug)]
struct ShortReadsFile(Box<dyn File>, AtomicBool);

macro_rules! forward {
    ($($method:ident($($name:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $method(&self, $($name: $type),*) -> $result {
            self.0.$method($($name),*)
        }
    )*};
}

impl Dir for ShortReads {
    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(ShortReadsFile(self.0.open(name)?, true.into())))
    }

    forward! {
        path(name: &str) -> PathBuf;
        create(name: &str) -> io::Result<Box<dyn File>>;
        rename(from: &str, to: &str) -> io::Result<()>;
        remove(name: &str) -> io::Result<()>;
        list(folder: &str) -> io::Result<Vec<String>>;
        create_folder(folder: &str) -> io::Result<()>;
        sync(folder: &str) -> io::Result<()>;
        free() -> io::Result<u64>;
    }
}

impl File for ShortReadsFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(3);
        if self.1.fetch_not(Ordering::Relaxed) {
            Err(Errno::INTR.into())
        } else {
            self.0.read_at(offset, &mut buffer[..length])
        }
    }

    forward! {
        write_at(offset: u64, bytes: &[u8]) -> io::Result<()>;
        length() -> io::Result<u64>;
        truncate(length: u64) -> io::Result<()>;
        sync() -> io::Result<()>;
        drop_cache() -> io::Result<()>;
    }
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Count(u64);

impl StateMachine for Count {
    type Command = ();
    type Answer = u64;

    fn apply(&mut self, (): (), _: &At) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Runs a member for five seconds of simulated time.
fn run(member: &mut Inline<Count>, now: &mut Duration) {
    let end = *now + Duration::from_secs(5);
    while *now < end {
        match member.next(|| *now) {
            Output::Wait(time) => *now += time,
            Output::Stop(result) => panic!("{result:?}"),
            _ => {}
        }
    }
}

#[test]
fn a_member_restarts_from_its_snapshot_and_its_log_although_reads_are_short_or_interrupted() {
    let root = tempfile::tempdir().unwrap();
    let mut now = Duration::ZERO;
    for (count, start) in (1..).zip([Start::Found, Start::Restart, Start::Restart]) {
        let config = Config::new(NodeId(1), Options::default()).unwrap();
        let mut settings = Settings::new("count", config, start);
        settings.limits.log = 16 << 10;
        let dir = Arc::new(ShortReads(StateDir::create(root.path()).unwrap()));
        let rng = Box::new(rand_core::UnwrapErr(getrandom::SysRng));
        let mut member = Inline::open(settings, dir, Count(0), rng, now).unwrap();
        let ticket = member.propose(&(), now).unwrap();
        run(&mut member, &mut now);
        assert_eq!(member.take_answer(ticket), Some(Ok(count)));
        if count == 1 {
            member.compact(Token(1));
            run(&mut member, &mut now);
        }
        assert!(member.member().stats().log.unwrap().snapshot.0 > 0);
    }
}
