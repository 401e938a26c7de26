//! The allocations of commands, changes and images.

use allocation_counter::measure;
use raft_kv::Store;
use raft_replica::Replica;

use super::member::{Member, bulk};

#[test]
fn an_image_is_checked_without_a_second_state() {
    let mut member = Member::new();
    let mut image = Vec::new();
    for key in 0..200 {
        member.ask(
            &mut member.connect(),
            &["SET", &key.to_string(), &"v".repeat(20_000)],
        );
    }
    member.replica.image().unwrap()(&mut image).unwrap();
    let used = measure(|| Replica::<Store>::check_image(&image[..]).unwrap());
    assert!(used.bytes_max < image.len() as u64 / 10, "{used:?}");
    assert!(Replica::<Store>::check_image(&image[..image.len() - 100]).is_err());
}

#[test]
fn a_pipeline_of_reads_allocates_only_its_buffers() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.ask(&mut connection, &["SET", "key", &"v".repeat(100)]);
    let reads = bulk(&["GET", "key"]).repeat(200);
    let used = measure(|| drop(member.send(&mut connection, &reads)));
    assert!(used.count_total < 30, "{used:?}");
}

#[test]
fn a_recent_change_takes_little_more_than_its_key() {
    let mut member = Member::new();
    member.set_many(1_000);
    let used = measure(|| (0..10).for_each(|_| member.set_many(1_000)));
    assert!(used.bytes_current < 10_000 * 16, "{used:?}");
}

#[test]
fn a_value_that_an_image_shares_is_not_overwritten() {
    let mut member = Member::new();
    let mut image = Vec::new();
    let mut connection = member.connect();
    let old = "a".repeat(100);
    member.ask(&mut connection, &["SET", "key", &old]);
    let write = member.replica.image().unwrap();
    member.ask(&mut connection, &["SET", "key", &"b".repeat(100)]);
    write(&mut image).unwrap();
    member.replica.restore(&image[..]).unwrap();
    assert!(member.ask(&mut connection, &["GET", "key"]).ends_with(&old));
}

#[test]
fn a_few_entries_free_the_flushed_keys_without_further_writes() {
    let mut member = Member::new();
    let filled = measure(|| member.set_many(60_000)).bytes_current;
    assert_eq!(member.replica.state().cleanup(), None);
    member.ask(&mut member.connect(), &["FLUSHALL"]);
    let before = member.proposals;
    let freed = -measure(|| {
        while let Some(command) = member.replica.state().cleanup() {
            member.propose(command);
        }
    })
    .bytes_current;
    assert!(freed > filled / 2, "{freed} of {filled}");
    assert!((2..=4).contains(&(member.proposals - before)));
}
