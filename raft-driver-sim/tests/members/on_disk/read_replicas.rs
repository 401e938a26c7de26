//! Read replicas whose state machine is on disk, as a `Database` or as a `Storage` implementation.

use raft_driver_sim::cluster::address;
use raft_replica::member::Token;

use super::*;

const REPLICA: NodeId = NodeId(3);

struct Site<S: Storage> {
    hosts: Cluster<'static, S>,
    places: [Place; 4],
}

impl<S: Storage<Command = u8, Answer = usize> + 'static> Site<S> {
    /// Voters that have just started. The replica's machine is not started, and its database has
    /// other rows than theirs.
    fn new(voters: usize, wrap: fn(List) -> S) -> Self {
        let [a, b, c] = initial_places();
        let places = [a, b, c, Place::default()];
        places[3].replace(Tables {
            rows: vec![INITIAL_ROW; 2],
            ..Tables::default()
        });
        let own = places.clone();
        let mut setup = setup();
        setup.founders = voters;
        setup.spares = 4 - voters;
        let open = move |node: NodeId| wrap(own[node.0 as usize].open());
        let mut hosts = Cluster::new(&setup, 1, open, None).unwrap();
        let others = |node| (0..voters as u64).map(NodeId).filter(move |id| *id != node);
        for node in hosts.node_ids() {
            hosts.settings_mut(node).peers = others(node).map(|id| (id, address(id))).collect();
        }
        hosts.settings_mut(REPLICA).learners = [REPLICA].into();
        Site { hosts, places }
    }

    fn with_replica(voters: usize, wrap: fn(List) -> S) -> Self {
        let mut site = Site::new(voters, wrap);
        site.insert(A, 3);
        site.add_replica();
        site
    }

    fn add_replica(&mut self) {
        self.hosts.start(REPLICA);
        let member = self.hosts.member_mut(A).unwrap();
        member.add_learner(Token(1 << 32), REPLICA, address(REPLICA));
    }

    #[track_caller]
    fn insert(&mut self, node: NodeId, count: usize) {
        for _ in 0..count {
            self.hosts.call(node, &7, TIMEOUT).unwrap().unwrap();
        }
    }

    /// The node has the initial row and this many more, and only the replica is a learner.
    #[track_caller]
    fn expect_rows(&mut self, node: NodeId, count: usize) {
        assert_eq!(self.hosts.error(node), None);
        self.hosts.read(node, TIMEOUT).unwrap();
        // A `Storage` implementation saves once a second.
        self.hosts.run_for(SETTLE).unwrap();
        let rows = [vec![INITIAL_ROW], vec![7; count]].concat();
        assert_eq!(self.places[node.0 as usize].get().rows, rows);
        let status = self.hosts.member(node).unwrap().member().stats().log;
        let status = status.unwrap();
        assert!(status.is_ready(node), "{status:?}");
        let mut members = status.members.iter();
        assert!(members.all(
            |status| status.learner == (status.id == REPLICA) && status.votes != status.learner
        ));
    }

    fn delete_database(&mut self, node: NodeId) {
        self.hosts.crash(node, Crash::Kill);
        self.places[node.0 as usize].replace(Tables::default());
    }
}

fn survives_each_loss<S: Storage<Command = u8, Answer = usize> + 'static>(wrap: fn(List) -> S) {
    let mut site = Site::with_replica(3, wrap);
    site.expect_rows(REPLICA, 3);
    let losses = [(false, false), (true, false), (false, true), (true, true)];
    for (round, (loses_database, loses_directory)) in losses.into_iter().enumerate() {
        site.insert(REPLICA, 1);
        site.hosts.crash(REPLICA, Crash::PowerCut);
        if loses_database {
            site.delete_database(REPLICA);
        }
        if loses_directory {
            site.hosts.wipe(REPLICA);
        }
        site.insert(B, MANY);
        site.hosts.start(REPLICA);
        site.expect_rows(REPLICA, 3 + (round + 1) * (1 + MANY));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_replica_survives_the_loss_of_its_database_or_its_directory_in_ci() {
    survives_each_loss(OnDisk::new);
    survives_each_loss(Saving);
}

#[test]
fn voters_that_have_lost_their_databases_fetch_that_of_a_replica() {
    for voters in [3, 1] {
        let mut site = Site::with_replica(voters, OnDisk::new);
        site.expect_rows(REPLICA, 3);
        site.insert(A, MANY);
        site.expect_rows(REPLICA, 3 + MANY);
        // Only the logs of the voters have this row.
        site.hosts.crash(REPLICA, Crash::Kill);
        site.insert(A, 1);
        let voters = &VOTERS[..voters];
        voters.iter().for_each(|voter| site.delete_database(*voter));
        voters.iter().for_each(|voter| site.hosts.start(*voter));
        site.hosts.run_for(SETTLE).unwrap();
        assert_eq!(site.hosts.leader(), None);
        site.hosts.start(REPLICA);
        site.expect_rows(A, 4 + MANY);
        site.expect_rows(REPLICA, 4 + MANY);
    }
}

fn restores_a_backup<S: Storage<Command = u8, Answer = usize> + 'static>(wrap: fn(List) -> S) {
    let mut lost = Site::with_replica(3, wrap);
    lost.expect_rows(REPLICA, 3);
    let mut backup = Vec::new();
    lost.hosts.member_mut(REPLICA).unwrap().image().unwrap()(&mut backup).unwrap();
    lost.insert(A, MANY);
    lost.expect_rows(REPLICA, 3 + MANY);

    let mut site = Site::new(3, wrap);
    for node in VOTERS {
        site.delete_database(node);
        site.hosts.wipe(node);
        let parts = open_with_backup(
            site.hosts.settings_mut(node).clone(),
            Arc::new(site.hosts.disk(node).clone()),
            wrap(site.places[node.0 as usize].open()),
            Some((&mut &backup[..], Duration::ZERO)),
            Box::new(Random::new(node.0, Stream::Script)),
            Duration::ZERO,
        );
        parts.unwrap().files.accept().unwrap();
        site.hosts.start(node);
    }
    site.insert(A, 1);
    // The replica's directory is emptied, but its database is still ahead of the backup, and may be
    // the only copy of those rows.
    let former = lost.places[3].get();
    site.places[3].replace(former.clone());
    site.hosts
        .expect_error(REPLICA, "written in another cluster");
    site.hosts.start(REPLICA);
    site.hosts.run_for(SETTLE).unwrap();
    assert!(site.hosts.error(REPLICA).is_some());
    assert_eq!(site.places[3].get(), former);
    site.delete_database(REPLICA);
    site.add_replica();
    site.expect_rows(REPLICA, 4);
}

#[test]
fn a_backup_of_a_replica_bootstraps_a_cluster_which_that_replica_joins() {
    restores_a_backup(OnDisk::new);
    restores_a_backup(Saving);
}
