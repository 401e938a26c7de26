//! Runs the loop of `Node` that the documents show, on three threads.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use raft_core::{Config, Limits, Options};

include!("driver.rs");

impl Storage for Vec<Record> {
    fn append(&mut self, record: Record) -> io::Result<()> {
        self.push(record);
        Ok(())
    }

    fn replace(&mut self, record: Record) -> io::Result<()> {
        *self = vec![record];
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn the_readme_the_manual_and_the_crate_documentation_show_the_tested_loop() {
    let rustdoc = include_str!("../../src/lib.rs")
        .replace("//! ", "")
        .replace("//!", "");
    let manual = include_str!("../../../raft-driver-mio/docs/manual/core.md");
    for document in [include_str!("../../README.md"), manual, &rustdoc] {
        assert!(document.contains(include_str!("driver.rs")));
    }
}

#[test]
fn three_loops_agree_on_the_sum() {
    let voters = [0, 1, 2].map(|id| (NodeId(id), id.to_string()));
    let (senders, inboxes): (Vec<_>, Vec<_>) = voters.iter().map(|_| channel()).unzip();
    thread::scope(|scope| {
        // The loops exit when this is dropped.
        let network = Arc::new(senders);
        for (&(id, _), inbox) in voters.iter().zip(inboxes) {
            let network = Arc::downgrade(&network);
            let send = move |address: &str, packet| {
                if let Some(network) = network.upgrade() {
                    network[address.parse::<usize>().unwrap()]
                        .send(Input::Packet(id, packet))
                        .unwrap();
                }
            };
            let first = Record::bootstrap(id, &voters, vec![0; 8]).unwrap();
            let limits = Limits {
                snapshot_bytes: 1,
                ..Limits::default()
            };
            let node = Node::restore(
                Config::new(id, Options::default()).unwrap(),
                limits,
                0,
                [first],
            )
            .unwrap();
            scope.spawn(move || run(node, Vec::new(), inbox, send).unwrap());
        }
        let call = |node: usize, input: &dyn Fn(Ticket) -> Input| {
            let (ticket, reply) = channel();
            network[node % 3].send(input(ticket)).unwrap();
            reply.recv_timeout(Duration::from_secs(60)).unwrap()
        };
        // A read waits for a leader, but a proposal does not.
        let add = |node| {
            call(node, &Input::Read)
                .and_then(|_| call(node, &|ticket| Input::Add(7, ticket)))
                .ok()
        };
        let sum = (0..100).filter_map(add).nth(2).unwrap();
        assert!(sum >= 21 && sum % 7 == 0);
        assert!(
            (0..3).all(|node| (0..10).find_map(|_| call(node, &Input::Read).ok()) == Some(sum))
        );
    });
}
