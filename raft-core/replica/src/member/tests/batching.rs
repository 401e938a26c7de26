//! In a busy cluster, work that no client waits for is batched, but only for one batch delay.

use std::assert_matches;

use super::*;

const BATCH_DELAY: Duration = Duration::from_millis(5);

/// Serves all hosts while no time passes.
fn settle(hosts: &mut Hosts) {
    [1, 2, 3]
        .repeat(4)
        .into_iter()
        .for_each(|id| hosts.poll(id));
}

fn is_written_at_once(hosts: &mut Hosts, id: u64) -> bool {
    hosts.propose(id, "x");
    settle(hosts);
    hosts.host(id).member.next_answer().is_some()
}

/// Lets a host sleep as long as it asks for.
fn pause(hosts: &mut Hosts, id: u64) {
    let now = hosts.now;
    assert_matches!(
        hosts.host(id).member.next(|| now),
        Output::Wait(BATCH_DELAY)
    );
    hosts.now += BATCH_DELAY;
    settle(hosts);
}

fn busy() -> Hosts {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    settle(&mut hosts);
    assert!(is_written_at_once(&mut hosts, 1));
    // After a quiet time nothing waits.
    assert_eq!([hosts.text(2), hosts.text(3)], ["firstx"; 2]);
    hosts.host(1).outputs.clear();
    (0..4).for_each(|_| assert!(is_written_at_once(&mut hosts, 1)));
    hosts
}

#[test]
fn a_write_takes_one_frame_and_all_followers_have_it_after_two_pauses() {
    let mut hosts = busy();
    let frames = |hosts: &Hosts| hosts.sent(1, |packet| matches!(packet, Packet::Frame(_)));
    assert_eq!(frames(&hosts), 4);
    pause(&mut hosts, 1);
    assert_eq!(frames(&hosts), 6);
    assert_eq!(hosts.log(3).last, hosts.log(1).last);
    pause(&mut hosts, 1);
    assert_eq!([hosts.text(2), hosts.text(3)], [hosts.text(1); 2]);
}

#[test]
fn the_loss_of_the_quick_follower_costs_one_pause() {
    let mut hosts = busy();
    hosts.cut.insert(2);
    assert!(!is_written_at_once(&mut hosts, 1));
    pause(&mut hosts, 1);
    assert!(hosts.host(1).member.next_answer().is_some());
    assert!(is_written_at_once(&mut hosts, 1));
}

#[test]
fn writes_and_reads_on_a_follower_wait_for_no_pause() {
    for id in [2, 3] {
        assert!(is_written_at_once(&mut busy(), id));
        let mut hosts = busy();
        let now = hosts.now;
        let read = hosts.host(id).member.begin_read(now);
        settle(&mut hosts);
        assert_eq!(
            hosts.host(id).member.read(read).unwrap().unwrap().0,
            "firstxxxxx"
        );
    }
}

#[test]
fn an_urgent_job_follows_after_a_pause_or_for_a_reader() {
    for reads in [false, true] {
        let mut hosts = busy();
        hosts.host(2).held = Some(Lane::Apply);
        assert!(is_written_at_once(&mut hosts, 1));
        assert_matches!(&*hosts.host(2).jobs, [job] if !job.is_urgent());
        hosts.cut.insert(2);
        if reads {
            hosts.host(2).member.handle(Input::Read(Token(1)));
        } else {
            pause(&mut hosts, 2);
        }
        hosts.poll(2);
        assert!(hosts.host(2).jobs[1].is_urgent());
    }
}

#[test]
fn members_write_their_snapshots_at_different_entries() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.compact(1);
    let [first, second, third] = [1, 2, 3].map(|id| hosts.log(id).snapshot.0);
    assert!(first > second && second > third && third >= first * 3 / 4);
}
