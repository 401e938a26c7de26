use std::net::UdpSocket;
use std::path::Path;

use raft_driver_mio::{NodeId, Settings, Start, replicate};

fn three_nodes(dir: &Path) -> [Replicated<Shop>; 3] {
    // Bind all sockets first, so that each node can be told the ports of the others.
    let nodes = [1, 2, 3].map(|id| (NodeId(id), UdpSocket::bind("127.0.0.1:0").unwrap()));
    let addresses = nodes
        .each_ref()
        .map(|(id, socket)| (*id, socket.local_addr().unwrap()));
    nodes.map(|(id, socket)| {
        let mut settings =
            Settings::new("test", id, socket, dir.join(id.to_string())).with_start(Start::Auto);
        let peers = addresses.iter().filter(|(peer, _)| *peer != id);
        settings.peers = peers
            .map(|&(peer, address)| (peer, address.into()))
            .collect();
        replicate(settings, Shop::default()).unwrap()
    })
}

#[test]
fn an_order_survives_the_loss_of_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, third] = three_nodes(dir.path());
    let order = |customer: &str| Command::Order {
        customer: customer.to_owned(),
    };
    // No sleep is needed: these calls wait for a leader, and for each node to catch up.
    assert_eq!(first.propose(order("a@example.com")), Ok(1));
    for node in [&second, &third] {
        assert_eq!(node.read(|shop| shop.orders), Ok(1));
    }
    first.abort();
    assert_eq!(second.propose(order("b@example.com")), Ok(2));
    // Stop the nodes before their directory is deleted.
    for node in [first, second, third] {
        node.abort();
        node.join().unwrap();
    }
}
