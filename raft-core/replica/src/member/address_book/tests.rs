use super::*;

fn entry_of(addresses: &Addresses, removed: Option<NodeId>) -> Bytes {
    Update {
        addresses: addresses.clone(),
        removed,
        incarnations: None,
    }
    .encode()
}

fn at(address: &str) -> Addresses {
    [(NodeId(1), address.to_owned())].into()
}

/// These bytes are released.
#[test]
fn golden_bytes() {
    assert_eq!(
        *entry_of(&at("a:1"), Some(NodeId(2))),
        *b"\xc1\x01\x01\x03a:1\x01\x02"
    );
    let mut book = AddressBook::default();
    // 0.1.0 wrote no removed ids.
    book.load(b"\x02\x01\x02\x01\x01\x03a:1", None);
    assert_eq!(book.initial_members(), [NodeId(1), NodeId(2)]);
    assert_eq!(book.latest().addresses, at("a:1"));
    book.write(
        LogIndex(0),
        &[Some(Bytes::from_static(b"\xc1\x01\x01\x03b:1"))],
    );
    assert_eq!(book.latest().addresses, at("b:1"));
    book.write(LogIndex(1), &[Some(entry_of(&at("c:1"), Some(NodeId(2))))]);
    book.commit(LogIndex(2));
    assert_eq!(book.store(), b"\x02\x01\x02\x01\x01\x03c:1\x01\x02");
}

#[test]
fn a_truncation_restores_addresses_and_a_snapshot_has_those_of_its_position() {
    let mut book = AddressBook::default();
    let entries = [
        entry_of(&at("old"), None),
        entry_of(&at("new"), Some(NodeId(7))),
    ];
    book.write(LogIndex(0), &entries.map(Some));
    book.commit(LogIndex(1));
    assert_eq!(book.latest().addresses, at("new"));
    let old = Record {
        addresses: at("old"),
        ..Record::default()
    };
    assert_eq!(read(&book.store()), Some(old.clone()));
    book.write(LogIndex(1), &[None]);
    assert_eq!(*book.latest(), old);
}

#[test]
fn a_truncation_takes_back_every_record_after_it() {
    let entries = ["a", "b", "c"].map(|address| Some(entry_of(&at(address), None)));
    for (kept, address) in [(0, None), (1, Some("a")), (2, Some("b"))] {
        let mut book = AddressBook::default();
        book.write(LogIndex(0), &entries);
        book.write(LogIndex(kept), [&None]);
        assert_eq!(book.stored(NodeId(1)).map(String::as_str), address);
    }
}

/// Releases before 0.1.2 stop reading where the marks begin.
#[test]
fn marks_follow_the_released_bytes_of_the_incarnations() {
    let mut incarnations = Incarnations {
        cluster_id: 7,
        bootstrap: Default::default(),
        all: Default::default(),
        marks: Default::default(),
    };
    let released = b"\xc1\x00\x00\x01\x07\x00\x00";
    for (purpose, marks) in [
        (Purpose::ReadReplica, &[1, 4][..]),
        (Purpose::Extra, &[0, 1, 4]),
        (Purpose::Permanent, &[0, 0, 1, 4]),
        (Purpose::Voter, &[]),
    ] {
        incarnations = incarnations.with(NodeId(4), None, purpose);
        let update = Update {
            incarnations: Some(incarnations.clone()),
            ..Update::default()
        };
        assert_eq!(update.encode(), [released, marks].concat());
        let decoded = Update::decode(&update.encode()).unwrap();
        assert_eq!(decoded.incarnations, update.incarnations);
    }
}
