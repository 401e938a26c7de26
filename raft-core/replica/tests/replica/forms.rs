//! The two forms of a state in an image: their bytes, and the memory that they take.

use allocation_counter::measure;

use super::*;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Files {
    files: Vec<Vec<u8>>,
    /// `Some(None)` needs the tree form.
    quota: Option<Option<Quota>>,
    defaults: Vec<Quota>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Quota {
    Off,
    Host(std::net::Ipv4Addr),
    Range(i8, u128),
    Share { of: char },
}

impl StateMachine for Files {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &At) {}
}

fn sample(quota: Option<Option<Quota>>) -> Files {
    let host = Quota::Host([192, 0, 2, 1].into());
    Files {
        files: vec![vec![1, 200]],
        quota,
        defaults: vec![
            Quota::Off,
            host,
            Quota::Range(-1, 7),
            Quota::Share { of: 'a' },
        ],
    }
}

/// The images of [`sample`] as 0.1.5 writes them.
const PLAIN: &[u8] = b"\x83\xa5files\x91\x92\x01\xcc\xc8\xa5quota\xc0\xa8defaults\x94\xa3Off\x81\xa4Host\x94\xcc\xc0\x00\x02\
    \x01\x81\xa5Range\x92\xff\xc4\x10\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x07\x81\
    \xa5Share\x81\xa2of\xa1a";
const TREE: &[u8] = b"\xc1\x81\xa3Map\x93\x92\x81\xa4Text\xa5files\x81\xa4List\x91\x81\xa4List\x92\x81\xa3U64\x01\x81\xa3U64\
    \xcc\xc8\x92\x81\xa4Text\xa5quota\x81\xa4Some\xa4None\x92\x81\xa4Text\xa8defaults\x81\xa4List\x94\x81\
    \xa4Text\xa3Off\x81\xa3Map\x91\x92\x81\xa4Text\xa4Host\x81\xa4Text\xa9192.0.2.1\x81\xa3Map\x91\x92\x81\
    \xa4Text\xa5Range\x81\xa4List\x92\x81\xa3I64\xff\x81\xa3U64\x07\x81\xa3Map\x91\x92\x81\xa4Text\xa5Share\
    \x81\xa3Map\x91\x92\x81\xa4Text\xa2of\x81\xa4Text\xa1a";

#[test]
fn golden_forms_of_a_state() {
    for (quota, released) in [(None, PLAIN), (Some(None), TREE)] {
        let state = sample(quota);
        let mut written = Vec::new();
        let mut stored = Vec::new();
        state.image().unwrap()(&mut written).unwrap();
        raft_replica::Capture::verified_image(&state, &[]).unwrap()(&mut stored).unwrap();
        assert_eq!([written, stored], [released; 2]);
        assert_eq!(Files::decoder().unwrap()(&mut &*released).unwrap(), state);
    }
}

/// A `Storage` may consist of several states, and concatenate their images.
#[test]
fn restore_and_check_do_not_read_ahead() {
    let images = [PLAIN, TREE, PLAIN, TREE, b"rest"].concat();
    let mut rest = &images[..];
    let mut state = Files::default();
    for quota in [None, Some(None)] {
        state.restore(&mut rest).unwrap();
        assert_eq!(state, sample(quota));
    }
    (0..2).for_each(|_| Files::check(&mut rest).unwrap());
    assert_eq!(rest, b"rest");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn neither_form_takes_more_memory_than_the_copies_of_the_state_in_ci() {
    const SIZE: usize = 500_000;
    const BUFFERS: usize = 100_000;
    for quota in [None, Some(None)] {
        let files = vec![vec![200; 1_000]; SIZE / 1_000];
        let mut replica = Replica::open(Files {
            files,
            ..sample(quota)
        })
        .unwrap();
        let mut file = Vec::with_capacity(10 * SIZE);
        let stored = measure(|| replica.backup(None).unwrap()(&mut file).unwrap());
        assert!(
            stored.bytes_max as usize <= 2 * (SIZE + BUFFERS),
            "{stored:?}"
        );
        let loaded = measure(|| replica.restore(&*file).unwrap());
        assert!(loaded.bytes_max as usize <= SIZE + BUFFERS, "{loaded:?}");
    }
}

#[test]
fn saving_a_state_in_memory_serializes_nothing() {
    let mut replica = Replica::open(Files::default()).unwrap();
    assert_eq!(measure(|| assert!(!replica.save().unwrap())).count_total, 0);
}
