//! A log that is long, cut short or damaged.

use super::*;
use crate::member::jobs::{ApplyTask, LogTask, Task};
use crate::member::wire::frames::{ControlMessage, Frame, bulk_header};
use crate::member::wire::header::Header;

const FIRST: &str = "log/0000000001";

fn is_lost(files: BTreeMap<String, Vec<u8>>) -> bool {
    let opened = open_in(&Memory::with(files), settings(1, &[1], Start::Restart), T);
    matches!(opened, Err(OpenError::Store(error)) if error.is_lost())
}

/// Changes the command "first" in a file.
fn damage(memory: &Memory, name: &str) {
    let offset = memory.files()[name]
        .windows(5)
        .position(|window| window == b"first");
    let file = memory.dir().open(name).unwrap();
    file.write_at(offset.unwrap() as u64, b"w").unwrap();
    file.sync().unwrap();
}

fn is_aside(hosts: &mut Hosts) -> bool {
    let files = hosts.host(1).memory.durable();
    files.iter().any(|(name, bytes)| {
        name.starts_with("aside/") && bytes.windows(5).any(|window| window == b"wirst")
    })
}

#[test]
fn half_a_log_is_no_torn_write_after_a_stop_or_a_second() {
    for (stops, writes) in [(true, false), (false, false), (false, true)] {
        let mut hosts = Hosts::bootstrap(&[1]);
        hosts.pass(3 * T);
        let older = hosts.host(1).memory.durable()[FIRST].clone();
        hosts.write(1, "second");
        if stops {
            hosts.ask(1, Admin::ShutDown(Work::Ended));
        }
        for _ in 0..if stops { 1 } else { 5 } {
            hosts.pass(T / 2);
            if writes {
                hosts.write(1, "more");
            }
        }
        let mut files = hosts.host(1).memory.durable();
        assert!(!is_lost(files.clone()));
        let mut zeroed = files[FIRST].clone();
        let cut = zeroed
            .windows(6)
            .position(|window| window == b"second")
            .unwrap();
        zeroed[cut..].fill(0);
        for log in [zeroed[..cut].to_vec(), zeroed, older] {
            files.insert(FIRST.to_owned(), log);
            assert!(is_lost(files.clone()), "{stops} {writes}");
        }
    }
}

#[test]
fn a_stop_does_not_record_an_uncommitted_entry_as_committed() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let text = hosts.text(1).to_owned();
    hosts.cut.insert(1);
    hosts.propose(1, "uncommitted");
    hosts.pass(T / 2);
    assert!(hosts.log(1).last > hosts.log(1).commit);
    hosts.ask(1, Admin::Abort);
    hosts.until(|hosts| hosts.host(1).end.is_some());
    let memory = hosts.host(1).memory.clone();
    hosts.start(memory, settings(1, &[1, 2, 3], Start::Restart));
    hosts.pass(T);
    assert_eq!(hosts.text(1), text);
}

#[test]
fn a_full_follower_keeps_its_state_if_its_log_reaches_the_offered_snapshot() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3, 4, 5]);
    hosts.write(1, &"x".repeat(5_000));
    hosts.pass(8 * T);
    hosts.without_entries.extend([3, 4, 5]);
    hosts.propose(1, "uncommitted");
    hosts.pass(T / 2);
    let position = hosts.member(2).state().last_log();
    assert!(position.index > hosts.log(2).commit);

    hosts.host(2).memory.content().free_space = Some(500);
    let header = Header {
        process: None,
        cluster_id: hosts.member(2).identity().unwrap(),
        from: 0,
        to: 0,
    };
    let control = |control| {
        Packet::Frame(vec![
            header
                .before(&Frame::Control(control).encode().concat())
                .into(),
        ])
    };
    // The download runs out of space, and the leader repeats its offer.
    for packet in [
        control(ControlMessage::HaveSnapshot { position }),
        Packet::BulkBegan(header.before(&bulk_header(position, 0)).into()),
        Packet::Bulk(vec![0; 1_000].into()),
        control(ControlMessage::SnapshotSize {
            position,
            bytes: 1_000,
        }),
        control(ControlMessage::HaveSnapshot { position }),
    ] {
        hosts.deliver(NodeId(1), NodeId(2), packet);
        hosts.pass(T);
    }
    let memory = Memory::with(hosts.host(2).memory.durable());
    let text = hosts.text(2).to_owned();
    hosts.cut.insert(2);
    hosts.start(memory, settings(2, &[1, 2, 3, 4, 5], Start::Restart));
    hosts.pass(T);
    assert_eq!(hosts.text(2), text);
}

#[test]
fn neither_a_running_member_nor_a_start_holds_the_log_in_memory() {
    let mut hosts = Hosts::bootstrap(&[1]);
    hosts.host(1).held = Some(Lane::Image);
    (0..60).for_each(|_| hosts.write(1, &"x".repeat(1_000)));
    assert!(hosts.member(1).memory() < 4_000);
    let text = hosts.text(1).to_owned();
    let memory = hosts.host(1).memory.clone();
    let mut settings = settings(1, &[1], Start::Restart);
    settings.limits.backlog = 4_000;
    hosts.start(memory, settings);
    hosts.host(1).held = Some(Lane::Apply);
    hosts.pass(4 * T);
    assert!(hosts.member(1).memory() < 8_000);
    let entries = |job: &Job| match &job.0 {
        Task::Apply(ApplyTask::Entries(committed)) => {
            committed.entries.iter().map(|entry| entry.1.len()).sum()
        }
        _ => 0,
    };
    assert!((1..8_000).contains(&hosts.host(1).jobs.iter().map(entries).sum::<usize>()));
    hosts.host(1).held = None;
    hosts.until(|hosts| hosts.text(1) == text);
}

#[test]
fn deletions_do_not_queue_up_on_a_slow_disk() {
    let is_deletion = |job: &Job| {
        matches!(
            job.0,
            Task::Log {
                task: LogTask::Delete { .. },
                ..
            }
        )
    };
    let mut hosts = Hosts::bootstrap(&[1]);
    hosts.host(1).held = Some(Lane::Image);
    (0..12).for_each(|_| hosts.write(1, &"x".repeat(1_000)));
    // Each snapshot allows a deletion: the held one, the next that is due, and a requested one.
    hosts.host(1).held = Some(Lane::Log);
    hosts.pass(3 * T);
    hosts.ask(1, Admin::Compact);
    hosts.pass(T);

    let mut deletions = 0;
    for _ in 0..20 {
        let host = hosts.host(1);
        for job in std::mem::take(&mut host.jobs) {
            deletions += usize::from(is_deletion(&job));
            _ = host.member.run(job);
        }
        hosts.pass(STEP);
    }
    assert_eq!(deletions, 1);
}

#[test]
fn damage_that_the_snapshot_covers_stops_neither_a_start_nor_a_recovery() {
    for recovers in [false, true] {
        let mut hosts = Hosts::bootstrap(&[1]);
        // The tail keeps the first segment.
        hosts.write(1, &"x".repeat(4_000));
        hosts.write(1, "later");
        let text = hosts.text(1).to_owned();
        let memory = hosts.host(1).memory.clone();
        damage(&memory, FIRST);
        if recovers {
            assert!(
                recover(memory.dir(), Box::new(split_mix::SplitMix64(1)), T, |_| {
                    true
                })
                .unwrap()
            );
        }
        hosts.start(memory, settings(1, &[1], Start::Restart));
        hosts.until(|hosts| hosts.text(1) == text);
        hosts.compact(1);
        assert!(is_aside(&mut hosts));
    }
}

#[test]
fn a_follower_gets_a_snapshot_in_place_of_damaged_entries() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.cut.insert(3);
    (0..3).for_each(|_| hosts.write(1, &"x".repeat(800)));
    damage(&hosts.host(1).memory, FIRST);
    hosts.cut.clear();
    hosts.until(|hosts| hosts.text(3) == hosts.text(1));
    assert!(is_aside(&mut hosts));
}

#[test]
fn damage_to_entries_that_wait_for_the_state_machine_stops_the_member() {
    let mut hosts = Hosts::bootstrap(&[1]);
    let memory = hosts.host(1).memory.clone();
    hosts.start(memory.clone(), settings(1, &[1], Start::Restart));
    damage(&memory, FIRST);
    hosts.until(|hosts| matches!(hosts.host(1).end, Some(Err(Failure::Lost(_)))));
}

#[test]
fn a_damaged_snapshot_is_set_aside() {
    for has_later_entries in [false, true] {
        let mut hosts = Hosts::with_one_far_behind();
        if has_later_entries {
            hosts.write(1, "later");
        }
        let memory = &hosts.host(1).memory;
        damage(
            memory,
            &format!("snapshots/{}", memory.dir().list("snapshots").unwrap()[0]),
        );
        hosts.cut.clear();
        hosts.until(|hosts| hosts.text(3) == hosts.text(1) && is_aside(hosts));
    }
}
