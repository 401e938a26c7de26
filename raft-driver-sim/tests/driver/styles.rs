//! A correct driver passes however it schedules its work.

use std::time::Duration;

use raft_core::state::State;
use raft_core::{NodeId, Packet};
use raft_driver_sim::driver::{Bounds, Dir, Driver, Error, Job, Output, Request, SimDir, Start};
use raft_driver_sim::{check_driver, replay_driver, search_driver};

use super::files::Files;

/// Uses the disk when it is dropped, and expects that to work.
struct Flusher(SimDir);

impl Drop for Flusher {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.0.sync("").unwrap();
        }
    }
}

/// Handles each packet only after two jobs, and these own something that flushes.
struct Roundabout {
    inner: Files,
    disk: SimDir,
    jobs: Vec<Job<Self>>,
}

impl Driver for Roundabout {
    fn initial_state() -> Vec<u8> {
        Files::initial_state()
    }

    fn start(start: Start) -> Result<Self, Error> {
        let disk = start.disk.clone();
        Ok(Roundabout {
            inner: Files::start(start)?,
            disk,
            jobs: Vec::new(),
        })
    }

    fn receive(&mut self, from: NodeId, packet: Packet) {
        let flusher = Flusher(self.disk.clone());
        let receive = move |driver: &mut Self, _: Flusher| driver.inner.receive(from, packet);
        let second = Job::new(|| Ok(flusher), receive);
        self.jobs.push(Job::new(
            || Ok(()),
            |driver: &mut Self, ()| driver.jobs.push(second),
        ));
    }

    fn request(&mut self, id: u64, request: Request) {
        self.inner.request(id, request);
    }

    fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error> {
        if !self.jobs.is_empty() {
            return Ok(Some(Output::Spawn(self.jobs.remove(0))));
        }
        Ok(self.inner.poll(now)?.map(|output| match output {
            Output::Send(address, packet) => Output::Send(address, packet),
            Output::Reply(id, reply) => Output::Reply(id, reply),
            Output::Wait(time) => Output::Wait(time),
            Output::Spawn(_) => unreachable!("`Files` syncs on its loop"),
        }))
    }

    fn state(&self) -> &State {
        self.inner.state()
    }

    fn exports(&self) -> bool {
        true
    }

    fn export(&mut self, state: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.inner.export(state)
    }

    fn receive_export(
        &mut self,
        from: NodeId,
        packet: Packet,
        export: Vec<u8>,
    ) -> Result<(), Error> {
        self.inner.receive_export(from, packet, export)
    }
}

/// Seed 1 has the drill with slow syncs.
#[test]
fn jobs_may_follow_each_other_and_flush_when_a_crash_drops_them() {
    assert!(check_driver::<Roundabout>(1..2).unwrap().crashes > 0);
}

#[test]
fn the_search_stretches_its_schedule_for_a_slow_driver() {
    let totals = search_driver::<Roundabout>(Bounds::departures(0))
        .unwrap()
        .totals;
    assert_eq!([totals.changes, totals.writes, totals.reads], [1, 5, 9]);
}

#[test]
fn the_time_for_the_recovery_begins_when_the_faults_end() {
    let steps = "(
        setup: (seed: 0, nodes: 3, voters: 3, packet_bytes: 64, snapshot_bytes: 64, timeout_ms: 500, leases: On),
        steps: [(2, Partition(side: Node(0), ms: 61000)), (2, Freeze(node: All, ms: 45000)), (2, Append(All))],
    )";
    replay_driver::<Files>(steps).unwrap();
}
