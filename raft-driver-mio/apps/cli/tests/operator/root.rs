//! Commands that root runs on the files of a service's user. These tests need root.
#![cfg(target_os = "linux")]

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::QUICK;
use crate::common::hosts::{Hosts, Node, raft, said};
use crate::common::skip::skip;

const SERVICE: u32 = 65_532;
const AS_SERVICE: &str = "--reuid=65532 --regid=65532 --clear-groups";
/// Root in a container that has dropped all capabilities.
const POWERLESS: &str = "--bounding-set=-all";
/// Root that can use all files, but not give them away.
const WITHOUT_CHOWN: &str = "--bounding-set=-chown";

/// One host, on which the directory `home` belongs to the service.
struct Host(Hosts);

impl Host {
    fn new() -> Option<Host> {
        let host = Host(Hosts::new(1));
        set_mode(host.0.dir.path(), 0o755);
        fs::create_dir(host.home()).expect("a directory");
        let works = |options: &str| {
            let mut command = Command::new("setpriv");
            let status = command.args(options.split(' ')).arg("true").status();
            status.is_ok_and(|status| status.success())
        };
        let given = chown(host.home(), Some(SERVICE), Some(SERVICE));
        if given.is_err() || !works(AS_SERVICE) || !works(POWERLESS) {
            skip("root");
            return None;
        }
        Some(host)
    }

    fn home(&self) -> PathBuf {
        self.0.dir.path().join("home")
    }

    /// `raft` in `home`, with the privileges of these options of setpriv.
    fn command(&self, privileges: &str, words: &str) -> Command {
        let binary = Path::new(env!("CARGO_BIN_EXE_raft"));
        let mut command = Command::new("setpriv");
        // The service may be unable to reach the binary by its path.
        let opened = fs::File::open(binary).expect("the binary");
        command.args(privileges.split_whitespace());
        command.arg("/proc/self/fd/1").stdout(opened);
        command.args(words.split(' ')).current_dir(self.home());
        command
    }

    fn run(&self, privileges: &str, words: &str) -> (Option<i32>, String) {
        let output = self.command(privileges, words).output().expect("setpriv");
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.code(), error)
    }

    /// Runs a node until it has increased a counter to `count`, and kills it.
    fn serve(&self, privileges: &str, more: &str, count: u8) -> String {
        let address = self.0.address(1);
        let store = format!("--kv={address} --insecure");
        let words = format!("node --auto --alone --id=1 --listen={address} {store} {QUICK} {more}");
        let mut node = Node::spawn(self.command(privileges, &words), 1, "");
        node.line(&["kv_ready"]);
        let kv = |words: &[&str]| said(raft(["kv", "--kv", &address]).args(words));
        let before = kv(&["get", "count"]).1.trim().parse().unwrap_or(0);
        assert_eq!(before + 1, count);
        assert_eq!(kv(&["set", "count", &count.to_string()]).0, Some(0));
        node.kill();
        node.log()
    }
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("a mode");
}

#[track_caller]
fn assert_owner(path: &Path, user: u32) {
    let owner = path.symlink_metadata().expect("a file").uid();
    assert_eq!(owner, user, "{}", path.display());
    for entry in path.read_dir().into_iter().flatten().flatten() {
        assert_owner(&entry.path(), user);
    }
}

#[test]
fn what_root_creates_belongs_to_the_service() {
    let Some(host) = Host::new() else { return };
    let options = "--state-dir=new/data --key-file=key --trace=trace";
    assert_eq!(host.run("", "keygen key").0, Some(0));
    host.serve("", options, 1);
    assert_owner(&host.home(), SERVICE);
    host.serve(AS_SERVICE, options, 2);

    // As with DynamicUser: a link leads through a directory that only root can enter.
    let [private, link] = ["private", "link"].map(|name| host.0.dir.path().join(name));
    fs::create_dir(&private).expect("a directory");
    set_mode(&private, 0o700);
    let (data, hidden) = (host.home().join("new/data"), private.join("data"));
    fs::rename(&data, &hidden).expect("a directory");
    symlink("private/data", &link).expect("a link");
    fs::remove_file(link.join("lock")).expect("a file");
    for words in ["verify", "recover --yes"] {
        let (status, error) = host.run("", &format!("{words} --state-dir=../link"));
        assert_eq!(status, Some(0), "{error}");
    }
    assert_owner(&hidden, SERVICE);
    fs::rename(hidden, data).expect("a directory");
    host.serve(AS_SERVICE, options, 3);
}

#[test]
fn a_volume_that_belongs_to_root_keeps_the_owner_of_its_state() {
    let Some(host) = Host::new() else { return };
    chown(host.home(), Some(0), Some(SERVICE)).expect("a directory");
    set_mode(&host.home(), 0o3770);
    host.serve(AS_SERVICE, "--state-dir=.", 1);
    host.serve("", "--state-dir=.", 2);
    host.serve(AS_SERVICE, "--state-dir=.", 3);
}

#[test]
fn root_in_a_container_can_use_the_volume_of_another_user() {
    for first in [POWERLESS, WITHOUT_CHOWN, "--bounding-set=-dac_override"] {
        let Some(host) = Host::new() else { return };
        set_mode(&host.home(), 0o777);
        for (count, privileges) in (1..).zip([first, "", first]) {
            let log = host.serve(privileges, "--state-dir=.", count);
            assert!(!log.contains("owner_not_kept"), "{log}");
        }
        assert_owner(&host.home().join("log"), 0);
    }
}

#[test]
fn root_that_cannot_give_files_away_does_not_recover_and_warns_as_a_node() {
    let Some(host) = Host::new() else { return };
    host.serve(AS_SERVICE, "--state-dir=.", 1);
    let (status, error) = host.run(WITHOUT_CHOWN, "recover --yes --state-dir=.");
    assert_eq!(status, Some(1), "{error}");
    assert!(error.contains("run this command as that user"), "{error}");
    assert_owner(&host.home(), SERVICE);
    let log = host.serve(WITHOUT_CHOWN, "--state-dir=.", 2);
    assert!(log.contains("owner_not_kept"), "{log}");
}

#[test]
fn a_fence_that_root_has_used_still_admits_the_service() {
    let Some(host) = Host::new() else { return };
    let fence = |privileges, term: u8| {
        let words = format!("fence --state=fence --term={term} -- true");
        let (status, error) = host.run(privileges, &words);
        assert_eq!(status, Some(0), "{error}");
    };
    fence("", 1);
    set_mode(&host.home().join("fence"), 0o600);
    fence("", 2);
    assert_owner(&host.home(), SERVICE);
    // An earlier release has left this lock.
    chown(host.home().join("fence.lock"), Some(0), Some(0)).expect("a file");
    set_mode(&host.home().join("fence.lock"), 0o644);
    fence(AS_SERVICE, 3);
}

#[test]
fn a_link_does_not_make_root_give_away_its_own_files() {
    let Some(host) = Host::new() else { return };
    let data = host.home();
    let own = host.0.dir.path().join("own");
    fs::create_dir(&own).expect("a directory");
    for folder in [&data, &own] {
        fs::write(folder.join("file"), "").expect("a file");
    }
    symlink(&own, data.join("folder")).expect("a link");
    symlink(own.join("file"), data.join("soft")).expect("a link");
    let owner = raft_files::Owner::of(&data.join("state"));
    owner.give(&data.join("folder/file"));
    owner.give(&data.join("soft"));
    fs::hard_link(own.join("file"), data.join("hard")).expect("a link");
    owner.give(&data.join("hard"));
    owner.give(&data.join("file"));
    let user_of = |folder: &Path| folder.join("file").metadata().expect("a file").uid();
    assert_eq!([user_of(&data), user_of(&own)], [SERVICE, 0]);
}
