//! UDP and TCP, whose sockets behave differently on each system.

use std::net::{SocketAddr, UdpSocket};

use raft_driver_mio::status::Carrier;
use raft_driver_mio::{NodeId, Settings, Start};

use super::*;
use crate::common::skip::skip;
use crate::common::{Ports, directory};

/// Two members replicate commands that are larger than a read. The third is down, so what they send
/// to it bounces.
fn replicate_large_commands(first_host: &str) {
    for carrier in [Carrier::Udp, Carrier::Tcp] {
        let ports = Ports::claim();
        let dir = directory();
        let address = |host: &str, id: u16| -> SocketAddr {
            format!("{host}:{}", ports.base() + id)
                .parse()
                .expect("an address")
        };
        let key = dir.path().join("key");
        raft_driver_mio::Keyring::write_new(&key).expect("a key");
        let hosts = [(first_host, 1), ("127.0.0.1", 2), ("127.0.0.1", 3)];
        let [members @ .., third] = hosts.map(|(host, id): (_, u16)| {
            let dir = dir.path().join(id.to_string());
            let mut settings = Settings::new("test", NodeId(id.into()), address(host, id), dir);
            let peer = |id: u16| (NodeId(id.into()), address("127.0.0.1", id).into());
            settings.peers = (1..=3).map(peer).collect();
            settings.options = crate::common::options();
            settings.tcp = carrier == Carrier::Tcp;
            settings.keys = raft_driver_mio::Keyring::read(&key).ok();
            replicate(settings.with_start(Start::Found), Visits::default()).expect("a member")
        });
        members[0].read(|_| ()).expect("a leader");
        members[1].read(|_| ()).expect("a leader");
        third.abort();
        third.join().expect("an orderly end");
        wait_until("both use the carrier", || {
            members.iter().all(|member| {
                let peers = member.latest().peers;
                peers
                    .iter()
                    .any(|peer| peer.id != NodeId(3) && peer.carrier == carrier)
            })
        });
        for (count, member) in (1..=4).zip(members.iter().cycle()) {
            assert_eq!(member.propose("x".repeat(200_000)), Ok(count));
        }
    }
}

#[test]
fn large_commands_pass_while_a_member_is_down() {
    replicate_large_commands("127.0.0.1");
}

#[test]
fn a_member_on_all_ipv6_addresses_serves_ipv4_peers() {
    match UdpSocket::bind("[::]:0") {
        Ok(_) => replicate_large_commands("[::]"),
        Err(_) => skip("IPv6"),
    }
}
