//! All members start from the same initial state, and agree on one version.

use std::net::UdpSocket;

use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::{Settings, Start, restore};

use super::*;

/// A job list in version `V` of an application. The result is the version under which the job was
/// added.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Jobs<const V: u32>(Vec<u32>);

impl<const V: u32> StateMachine for Jobs<V> {
    type Command = u32;
    type Answer = u32;
    const VERSION: u32 = V;

    fn apply(&mut self, job: u32, at: &At) -> u32 {
        self.0.push(job * at.version);
        at.version
    }
}

/// Member 3 is a witness.
fn start<const V: u32>(member: &Member, first_start: bool, jobs: &[u32]) -> Replicated<Jobs<V>> {
    when_free(|| {
        let mut settings = member.settings(first_start);
        settings.options.witness = member.id == NodeId(3);
        replicate(settings, Jobs(jobs.to_vec()))
    })
}

fn jobs<const V: u32>(member: &Replicated<Jobs<V>>) -> Vec<u32> {
    member.read(|jobs| jobs.0.clone()).expect("a leader")
}

fn stop<const V: u32>(member: &Replicated<Jobs<V>>) {
    member.abort();
    member.join().expect("an orderly end");
}

#[test]
fn a_restart_and_a_new_member_continue_from_the_initial_state() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let host = &cluster.members[0];
    let initial = start::<1>(host, true, &[1, 2]);
    assert_eq!(initial.propose(3), Ok(1));
    stop(&initial);
    let initial = start::<1>(host, false, &[]);
    assert_eq!(jobs(&initial), [1, 2, 3]);

    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let address = socket.local_addr().expect("an address").into();
    let mut settings = Settings::new(
        "test",
        NodeId(2),
        socket,
        host.state_dir.with_file_name("2"),
    )
    .with_start(Start::Join);
    let like = host.settings(false);
    settings.keys = like.keys;
    settings.options = like.options;
    settings.peers = vec![(
        host.id,
        host.socket.local_addr().expect("an address").into(),
    )];
    let joined = replicate(settings, Jobs::<1>::default()).expect("a member");
    assert_eq!(initial.add_voter(NodeId(2), address).wait(PATIENCE), Ok(()));
    assert_eq!(jobs(&joined), [1, 2, 3]);
}

#[test]
fn a_missing_initial_state_is_stored_and_a_corrupt_one_is_rejected() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let host = &cluster.members[0];
    let file = host.state_dir.join("founding");
    stop(&start::<1>(host, true, &[1]));
    std::fs::remove_file(&file).expect("a file");
    stop(&start::<1>(host, false, &[1]));
    let member = start::<1>(host, false, &[]);
    assert_eq!(member.peek(|jobs| jobs.0.clone()), [1]);
    stop(&member);
    std::fs::write(&file, "raftimg1").expect("a file");
    wait_until("the lock is free, and the error names the file", || {
        let error = replicate(host.settings(false), Jobs::<1>::default()).expect_err("damage");
        error.to_string().contains("founding")
    });
}

#[test]
fn two_empty_initial_members_do_not_outvote_the_one_with_the_data() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let empty = [0, 1].map(|index| start::<1>(&cluster.members[index], true, &[]));
    let other = start::<1>(&cluster.members[2], true, &[1, 2]);
    for member in empty.iter().chain([&other]) {
        wait_until("it names the node that differs", || {
            member
                .diagnosis()
                .contains("the initial state of node 3 differs")
        });
        assert_eq!(member.latest().leader, None);
    }
}

#[test]
fn the_version_rises_without_a_command_when_the_last_member_is_upgraded() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let [first, second] = [0, 1].map(|index| start::<2>(&cluster.members[index], true, &[]));
    let old = start::<1>(&cluster.members[2], true, &[]);
    assert_eq!((first.propose(1), old.propose(3)), (Ok(1), Ok(1)));
    stop(&old);
    let new = start::<2>(&cluster.members[2], false, &[]);
    wait_until("version 2", || {
        [&first, &second, &new]
            .iter()
            .all(|node| node.version() == 2)
    });
    assert_eq!(second.propose(5), Ok(2));
    assert_eq!(jobs(&new), [1, 3, 10], "the replay keeps the old meaning");
    stop(&new);
    let downgraded = start::<1>(&cluster.members[2], false, &[]);
    let error = downgraded.join().expect_err("it is too old").to_string();
    assert!(error.contains("upgrade it"), "{error}");
}

#[test]
fn a_backup_keeps_time_and_version_and_is_rejected_by_older_code() {
    let [old, new] = [1, 2].map(|size| Cluster::bind(size, "127.0.0.1").expect("the loopback"));
    let path = old.members[0].state_dir.with_file_name("backup");
    let member = start::<2>(&old.members[0], true, &[7]);
    wait_until("version 2", || member.version() == 2);
    member.backup(&path).expect("a backup");
    let settings = || new.members[0].settings(true);
    let error = restore(settings(), Jobs::<1>::default(), &path).expect_err("too old");
    assert!(error.to_string().contains("upgrade it"), "{error}");
    // Without a majority, the version and the time can only have come from the backup.
    let alone = restore(settings(), Jobs::<2>::default(), &path).expect("a member");
    assert_eq!(alone.version(), 2);
    assert!(alone.time() > Duration::ZERO);
}
