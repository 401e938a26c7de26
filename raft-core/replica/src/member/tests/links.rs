//! Which connections stay open.

use super::*;

const REPLICAS: [u64; 2] = [4, 5];

/// The connections from and to read replicas, once the cluster has been idle for a while.
fn lasting_links(hosts: &mut Hosts) -> BTreeSet<(u64, u64)> {
    hosts.pass(T * (times::UNUSED_LINK_TIMEOUTS + 4));
    let all = hosts.all.iter();
    all.flat_map(|(from, host)| host.connected.iter().map(|to| (*from, to.0)))
        .filter(|(from, to)| REPLICAS.contains(from) || REPLICAS.contains(to))
        .collect()
}

#[test]
fn idle_read_replicas_stay_connected_only_to_the_current_leader() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    for id in REPLICAS {
        hosts.start(Memory::default(), settings(id, &[1, 2, 3], Start::Join));
        // Until it is added, it asks everyone for addresses.
        hosts.pass(2 * T);
        hosts.until(|hosts| {
            hosts.ask(
                1,
                Admin::ChangeMembers(MemberChange::AddLearner(NodeId(id), id.to_string())),
            );
            hosts.log(id).is_ready(NodeId(id))
        });
    }
    assert!(hosts.host(2).connected.contains(&NodeId(5)));
    let star = |leader| [(leader, 4), (leader, 5), (4, leader), (5, leader)].into();
    assert_eq!(lasting_links(&mut hosts), star(1));
    hosts.ask(1, Admin::Transfer(Some(NodeId(2))));
    assert_eq!(lasting_links(&mut hosts), star(2));
    hosts.write(4, "second");
}
