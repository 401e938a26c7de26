//! Follows the procedure for a command that stops every member, on real processes. It runs the
//! listings of `docs/reference/replay.md`.

// These are never compiled as modules. Declaring them makes `cargo fmt` check the guide's code.
#[cfg(any())]
mod back_up;
#[cfg(any())]
mod find;
#[cfg(any())]
mod list;

use std::assert_matches;
use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::process::Stdio;
use std::{env, fs, thread};

use raft_driver_mio::recovery::ReplayWarning;
use raft_driver_mio::{NodeId, Settings, Start, StateMachine, replicate, restore};
use testkit::{Lines, Process, child_test, wait_until};

include!("list.rs");
include!("find.rs");
include!("back_up.rs");

/// A node id, or `find`.
const ROLE: &str = "TEST_REPLAY_ROLE";

/// A list of texts. Its `apply` calls [`fail_on`] after it has added one.
pub trait Texts: 'static {
    type State: Storage<Command: Debug + Send, Answer: Send + Sync> + Send + Sync + 'static;

    /// The name of the test that calls [`process`].
    const PROCESS: &str;

    fn open(dir: &Path) -> Self::State;
    fn add(text: String) -> <Self::State as StateMachine>::Command;
    fn texts(state: &Self::State) -> Vec<String>;
    /// For a state that has another way than `restore` to start from a backup.
    fn check_backup(_backup: &Path, _texts: &[String]) {}
}

pub fn fail_on(text: &str) {
    let fail: fn() = match text {
        "panic" => || panic!("a planted bug"),
        "abort" => || std::process::abort(),
        "loop" => || loop {
            thread::park();
        },
        _ => return,
    };
    println!("failing");
    fail();
}

pub fn process<S: Texts>() {
    let Ok(role) = env::var(ROLE) else { return };
    // The test harness may have left a line unfinished.
    println!();
    let dir = Path::new("raft");
    let state = S::open(Path::new("db"));
    let Ok(id) = role.parse() else {
        list::<S::State>(dir).unwrap();
        return find_bad_entry(dir, state).unwrap();
    };
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    println!("address {}", socket.local_addr().unwrap());
    let mut orders = std::io::stdin().lines().map(Result::unwrap);
    let mut settings = Settings::new("old", NodeId(id), socket, dir).with_start(Start::Found);
    for peer in 1..=3 {
        let address: SocketAddr = orders.next().unwrap().parse().unwrap();
        settings
            .peers
            .extend((peer != id).then(|| (NodeId(peer), address.into())));
    }
    let node = replicate(settings, state).unwrap();
    let client = node.clone();
    thread::spawn(move || {
        for text in (0..u64::MAX).map(|number| format!("{id}-{number}")) {
            match client.propose(S::add(text.clone())) {
                Ok(_) => println!("acknowledged {text}"),
                Err(_) => return,
            }
        }
    });
    for order in orders {
        match order.as_str() {
            "compact" => println!("compacted {}", node.compact().unwrap()),
            _ => drop(node.propose(S::add(order))),
        }
    }
}

struct Member {
    process: Process,
    output: Lines,
}

impl Member {
    fn spawn<S: Texts>(role: &str, dir: &Path) -> Member {
        fs::create_dir_all(dir).unwrap();
        let mut command = child_test(S::PROCESS);
        command.env(ROLE, role).current_dir(dir);
        let (process, output) = Process::interactive(command.stderr(Stdio::null()));
        Member { process, output }
    }

    /// Returns the rest of the next line with this beginning.
    fn expect(&self, prefix: &str) -> String {
        let mut lines = std::iter::from_fn(|| self.output.next());
        let rest = lines.find_map(|line| Some(line.strip_prefix(prefix)?.to_owned()));
        rest.expect(prefix)
    }

    /// Kills it, and returns the rests of all its lines with this beginning.
    fn finish(mut self, prefix: &str) -> Vec<String> {
        self.process.kill();
        self.output.wait_for_end();
        let rest = |line: &str| Some(line.strip_prefix(prefix)?.to_owned());
        self.output.text().lines().filter_map(rest).collect()
    }
}

pub fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &to.join(entry.file_name()));
        } else {
            _ = fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

/// Sends the bad command while a client writes on each member. Returns the acknowledged texts.
fn run_into<S: Texts>(bad: &str, root: &Path) -> Vec<String> {
    let members = ["1", "2", "3"].map(|id| Member::spawn::<S>(id, &root.join(id)));
    for address in members.each_ref().map(|member| member.expect("address ")) {
        members
            .iter()
            .for_each(|member| member.process.tell(&address));
    }
    for member in &members {
        member.expect("acknowledged ");
        member.process.tell("compact");
        member.expect("compacted ");
        (0..5).for_each(|_| drop(member.expect("acknowledged ")));
    }
    members[0].process.tell(bad);
    // The last member may never learn that the entry is committed.
    let has_failed = |member: &&Member| member.output.text().lines().any(|line| line == "failing");
    wait_until("a majority has failed", || {
        members.iter().filter(has_failed).count() >= 2
    });
    members
        .map(|member| member.finish("acknowledged "))
        .concat()
}

pub fn assert_nothing_is_lost<S: Texts>(bad: &str) {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    let acknowledged = run_into::<S>(bad, root.path());

    let last = |id: &&str| History::open(path(id).join("raft")).unwrap().last();
    let longest = ["1", "2", "3"].into_iter().max_by_key(last).unwrap();
    copy_folder(&path(longest), &path("copy"));
    let search = Member::spawn::<S>("find", &path("copy"));
    search.expect("failing");
    let listed = search.output.take(&[&format!("{bad:?}")]);
    let index = LogIndex(search.finish("applying ").pop().unwrap().parse().unwrap());
    assert!(listed.starts_with(&format!("{index} ")), "{listed}");

    let (copy, state) = (path("copy/raft"), || S::open(&path("copy/db")));
    back_up_before(index, &copy, state(), &path("backup")).unwrap();
    let replay = History::open(&copy)
        .unwrap()
        .replay(state(), index)
        .unwrap();
    let warnings = replay.backup(path("second")).unwrap();
    assert_matches!(
        warnings[..],
        [] | [ReplayWarning::Unconfirmed(_)],
        "{warnings:?}"
    );

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut settings = Settings::new("new", NodeId(1), socket, path("new-raft"));
    settings.alone = true;
    let node = restore(settings, S::open(&path("new-db")), path("backup")).unwrap();
    node.propose(S::add("afterwards".to_owned())).unwrap();
    let texts = node.read(S::texts).unwrap();
    node.abort();
    node.join().unwrap();
    let distinct: BTreeSet<_> = texts.iter().map(String::as_str).collect();
    assert_eq!(distinct.len(), texts.len(), "a command has run twice");
    assert!(distinct.contains("afterwards") && !distinct.contains(bad));
    let lost: Vec<_> = acknowledged
        .iter()
        .filter(|key| !distinct.contains(key.as_str()))
        .collect();
    assert!(lost.is_empty(), "{lost:?}");
    S::check_backup(&path("backup"), &texts[..texts.len() - 1]);
}
