//! The state machine of the README up to 0.1.6: a newtype, with a `String` as its command.
#![cfg(feature = "replication")]

use std::collections::BTreeMap;
use std::net::UdpSocket;

use raft_driver_mio::{At, NodeId, Settings, Start, StateMachine, Work, replicate};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Visits(BTreeMap<String, u64>);

impl StateMachine for Visits {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, page: String, _: &At) -> u64 {
        let count = self.0.entry(page).or_default();
        *count += 1;
        *count
    }
}

#[test]
fn it_restarts_from_its_log_and_its_snapshot() {
    let dir = crate::common::directory();
    for round in 1..=3 {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut settings = Settings::new("visits", NodeId(1), socket, dir.path());
        settings.alone = true;
        let visits = replicate(settings.with_start(Start::Auto), Visits::default()).unwrap();
        assert_eq!(visits.propose("home".to_owned()), Ok(round));
        if round == 2 {
            visits.compact().unwrap();
        }
        visits.shutdown(Work::Ended);
        visits.join().unwrap();
    }
}
