//! Nodes that were given no key. The tests of the `raft` binary cover where its file is, because
//! that depends on the environment of the process.

use raft_driver_mio::{Replicated, Settings, replicate};

use super::replicated::Visits;
use crate::common::cluster::Cluster;
use crate::common::{wait_for, wait_until};

fn start(settings: Settings) -> Replicated<Visits> {
    replicate(settings, Visits::default()).expect("a member")
}

fn without_key(cluster: &Cluster, index: usize) -> Settings {
    let mut settings = cluster.members[index].settings(true);
    settings.keys = None;
    settings
}

#[test]
fn the_nodes_of_one_user_form_a_cluster_that_survives_its_leader() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let mut members = Vec::from([0, 1, 2].map(|index| start(without_key(&cluster, index))));
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    for member in &members {
        assert_eq!(member.read(|visits| visits.0["home"]), Ok(1));
    }
    let leader = wait_for("a leader", || {
        members.iter().position(|member| member.lease().is_some())
    });
    members.remove(leader).abort();
    assert_eq!(members[0].propose("home".to_owned()), Ok(2));
    assert!(!members[0].diagnosis().contains("raft-key"));
}

#[test]
fn a_peer_with_another_key_or_none_is_refused_and_the_diagnosis_names_the_file() {
    for (has_key, reason) in [(true, "unauthentic"), (false, "unsealed")] {
        let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
        let member = start(without_key(&cluster, 0));
        let mut settings = cluster.members[1].settings(true);
        settings.keys.take_if(|_| !has_key);
        settings.insecure = !has_key;
        let stranger = start(settings);
        wait_until("the diagnosis names the file", || {
            member.diagnosis().contains("raft-key")
        });
        let status = member.status().expect("a running node");
        assert!(status.dropped.contains_key(reason), "{status:?}");
        assert_eq!(status.peers[0].last_received_seconds, None);
        assert!(!stranger.diagnosis().contains("raft-key"));
    }
}
