//! The service in the chapter "Replicate SQLite".

use testkit::wait_for;

use crate::processes::{NODES, Service};

#[test]
fn a_note_is_found_on_the_other_members_after_a_crash() {
    let service = Service::new(env!("CARGO_BIN_EXE_notes-service"));
    // As in the manual, the members are given no key, and find their addresses among the peers.
    let start = |id| service.start(id, &[], &[("RAFT_KEY_FILE", ""), ("RAFT_LISTEN", "")]);
    let [first, _second, _third] = NODES.map(start);
    let call = |id, path, body| wait_for("a response", || service.call(id, path, body).ok());
    assert_eq!(call(1, "/notes", "green tea"), (200, "1".into()));
    for (id, path) in [(2, "/search/tea"), (3, "/search/%22Tea(%00")] {
        assert_eq!(call(id, path, ""), (200, r#"["green tea"]"#.into()));
    }
    drop(first);
    assert_eq!(call(2, "/notes", "green tea").0, 409);
}
