//! Starts from old, torn and refused directories.

use raft_core::{HardState, Membership, Term};

use super::*;
use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::files::tests::at;
use crate::files::{Identity, StateFile};

/// Node 1 of the cluster `raft`, which has voted for node 2 in term 1, as the first release wrote
/// it.
pub(super) const FIRST_RELEASE: &[u8] = b"raftstat\x01\0\0\0?\0\0\0\x04\0raft\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0e\xcd\x1d\xd4\xa2\x10\x1c";

fn upgraded(voters: &[u64], start: Start) -> Settings {
    Settings {
        cluster: "raft".to_owned(),
        ..settings(1, voters, start)
    }
}

fn refusal(memory: &Memory, settings: Settings) -> String {
    let before = memory.files();
    let error = open_in(memory, settings, Duration::ZERO).err().unwrap();
    assert_eq!(memory.files(), before, "{error}");
    error.to_string()
}

#[test]
fn a_directory_of_the_first_release_keeps_its_term_and_vote() {
    // The migration is killed at each of its syncs in turn.
    for syncs in 0..14 {
        let memory = Memory::with([("state".to_owned(), FIRST_RELEASE.to_vec())].into());
        memory
            .dir()
            .open("state")
            .unwrap()
            .sync()
            .and(memory.dir().sync(""))
            .unwrap();
        memory.content().syncs_left = Some(syncs);
        let is_done = open_in(
            &memory,
            upgraded(&[1, 2, 3], Start::Restart),
            Duration::ZERO,
        )
        .is_ok();
        assert!(is_done || syncs < 13);
        for files in [memory.files(), memory.durable()] {
            let peers: &[u64] = if is_done { &[] } else { &[1, 2, 3] };
            let member = open_in(
                &Memory::with(files),
                upgraded(peers, Start::Restart),
                Duration::ZERO,
            )
            .unwrap();
            let state = member.member().state();
            assert_eq!(
                (state.current_term(), state.voted_for()),
                (Term(1), Some(NodeId(2)))
            );
            assert!(state.membership().voters().eq([1, 2, 3].map(NodeId)));
        }
    }
}

#[test]
fn a_refused_directory_stays_unchanged() {
    let old = Memory::with([("state".to_owned(), FIRST_RELEASE.to_vec())].into());
    assert!(refusal(&old, upgraded(&[1], Start::Restart)).contains("stored no voters"));
    assert!(refusal(&old, upgraded(&[1, 2, 3], Start::Found)).contains("there is state already"));
    assert!(refusal(&old, upgraded(&[1, 2, 3], Start::Join)).contains("there is state already"));

    let mut hosts = Hosts::bootstrap(&[1]);
    hosts.compact(1);
    let mut files = hosts.host(1).memory.files();
    files
        .iter_mut()
        .rfind(|(name, _)| name.starts_with("log/"))
        .unwrap()
        .1
        .extend(b"torn");
    files.extend(
        ["log/new.tmp", "snapshots/99-1.tmp", ".state-a.tmp"]
            .map(|name| (name.to_owned(), vec![1])),
    );
    let snapshot = files
        .keys()
        .find(|name| name.starts_with("snapshots/"))
        .unwrap()
        .clone();
    for (missing, start, reason) in [
        (&*snapshot, Start::Restart, "snapshot is missing"),
        ("state", Start::Found, "state already"),
    ] {
        let memory = Memory::with(files.clone());
        memory.dir().remove(missing).unwrap();
        assert!(refusal(&memory, settings(1, &[1], start)).contains(reason));
    }
    let memory = Memory::with(files);
    hosts.start(memory.clone(), settings(1, &[1], Start::Restart));
    assert!(
        memory
            .files()
            .iter()
            .all(|(name, bytes)| !name.ends_with(".tmp") && !bytes.ends_with(b"torn"))
    );
}

/// A killed process or a copy has synced nothing, and the next process acts on all that it finds.
#[test]
fn a_start_makes_all_that_it_finds_or_creates_durable() {
    for start in [Start::Found, Start::Join] {
        let memory = Memory::default();
        open_in(&memory, settings(1, &[1, 2], start), Duration::ZERO).unwrap();
        assert_eq!(memory.durable(), memory.files());
    }
    let mut hosts = Hosts::bootstrap(&[1]);
    // Some tools leave an empty folder out.
    let mut early = hosts.host(1).memory.files();
    early.remove("snapshots").unwrap();
    hosts.compact(1);
    for copy in [early, hosts.host(1).memory.files()].map(Memory::with) {
        hosts.start(copy.clone(), settings(1, &[1], Start::Restart));
        // Nothing depends on the content of the spare files.
        let [durable, cached] = [copy.durable(), copy.files()].map(|mut files| {
            files.retain(|name, _| !name.starts_with("reserve/"));
            files
        });
        assert_eq!(durable, cached);
    }

    let memory = Memory::default();
    let identity = Identity::new("test", NodeId(1), Membership::new(&[NodeId(1)]).unwrap());
    StateFile::create(memory.dir(), identity.clone())
        .unwrap()
        .persist(&HardState::first_boot())
        .unwrap();
    let copy = Memory::with(memory.durable());
    StateFile::open(copy.dir(), identity)
        .unwrap()
        .accept()
        .unwrap();
    assert_eq!(copy.durable(), memory.files());
}

/// Entries that this node has confirmed are missing in an old copy.
#[test]
fn a_log_that_ends_too_early_is_refused() {
    let mut hosts = Hosts::bootstrap(&[1, 2]);
    let mut old = hosts.host(1).memory.files();
    let last = hosts.log(1).last;
    hosts.write(1, "second");
    hosts.ask(1, Admin::Transfer(None));
    hosts.pass(2 * T);
    old.insert(
        "state".to_owned(),
        hosts.host(1).memory.files()["state"].clone(),
    );
    assert!(
        refusal(&Memory::with(old), settings(1, &[1, 2], Start::Restart))
            .contains(&format!("ends at entry {last}"))
    );
}

/// A leader may replace entries by those of an earlier term. The log is then no old copy.
#[test]
fn the_state_file_is_written_before_the_log_gets_an_earlier_end() {
    let mut hosts = Hosts::default();
    hosts.start(
        provisional(1, &[1, 2, 3]),
        settings(1, &[1, 2, 3], Start::Restart),
    );
    let append = |hosts: &mut Hosts, leader, term, entry_term, count| {
        // This handshake names no disk of the cluster, so the frame needs no header.
        let handshake = Handshake::without_process(DiskIdentity::new(DiskStatus::Empty, leader));
        let from = NodeId(leader);
        let packet = Packet::Hello(handshake.encode());
        hosts.host(1).member.handle(Input::Packet { from, packet });
        // Term, round, lease, entry before, term and number of entries, change, commit, compacted,
        // sizes.
        let mut frame = vec![0, term, 1, 0, 0, 0, entry_term, count, 0, 0, 0, count];
        frame.resize(frame.len() + usize::from(count), 0);
        hosts.host(1).member.handle(Input::Packet {
            from: NodeId(leader),
            packet: Packet::Frame(vec![frame.into()]),
        });
        hosts.pass(STEP);
    };
    append(&mut hosts, 2, 2, 2, 1);
    append(&mut hosts, 3, 3, 0, 0);
    hosts.host(1).held = Some(Lane::State);
    append(&mut hosts, 3, 3, 1, 2);
    for last in [at(2, 1), at(1, 2)] {
        let found = open_in(
            &Memory::with(hosts.host(1).memory.durable()),
            settings(1, &[], Start::Restart),
            T,
        );
        assert_eq!(found.unwrap().member().state().last_log(), last);
        hosts.host(1).held = None;
        hosts.pass(STEP);
    }
}

/// An older release named a snapshot before it found it unreadable, and then kept the log.
#[test]
fn an_unreadable_snapshot_blocks_no_start_while_the_log_has_its_entries() {
    let mut hosts = Hosts::bootstrap(&[1]);
    let state = hosts.member(1).state().clone();
    let memory = hosts.host(1).memory.clone();
    let snapshot = crate::files::snapshots::Snapshot {
        position: state.last_log(),
        members: state.membership().clone(),
        addresses: Vec::new(),
        length: 0,
        awaits: None,
        kind: Default::default(),
    };
    crate::files::snapshots::Snapshots(memory.dir())
        .write(snapshot, crate::medium::empty(), 0)
        .unwrap();
    hosts.start(memory, settings(1, &[1], Start::Restart));
    hosts.write(1, "second");
    assert_eq!(hosts.text(1), "firstsecond");
}

#[test]
fn initial_members_that_restart_before_the_bootstrap_keep_their_backup() {
    let mut backup = Vec::new();
    let mut old = Hosts::bootstrap(&[1]);
    let image = old.host(1).member.machine().replica().image().unwrap();
    image(&mut backup).unwrap();
    let mut hosts = Hosts::default();
    for id in [1, 2] {
        let memory = Memory::default();
        let settings = settings(id, &[1, 2], Start::Auto);
        let state = Text::default();
        let random = Box::new(split_mix::SplitMix64(id));
        let backup = Some((&mut &backup[..] as &mut dyn std::io::Read, T));
        let parts = open_with_backup(settings.clone(), memory.dir(), state, backup, random, T);
        Inline::new(parts.unwrap()).unwrap();
        hosts.start(Memory::with(memory.durable()), settings);
    }
    hosts.write(1, "second");
    assert_eq!(hosts.text(1), "firstsecond");
}
