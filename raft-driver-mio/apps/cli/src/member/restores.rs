//! Watches the store for the [mark of a restore](raft_kv::restore), and responds to it while this
//! member leads.
//!
//! Every member does this, because one without a program or without `--kv` may lead too. It has a
//! thread of its own, so that the supervisor never waits for the state machine.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{io, thread};

use raft_core::{LogIndex, NodeId, Term};
use raft_driver_mio::driver::Instant;
use raft_driver_mio::status::{Condition, Member};
use raft_driver_mio::{Replicated, Status};
use raft_kv::Store;
use raft_kv::restore::ProgramGate;
use raft_replica::Refusal;

use crate::ask::survey::Survey;

/// The mark is polled, because waking up for each entry would slow a busy store down.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The longest wait for the read on which the program's start depends. An applied entry ends it
/// earlier.
const READ_INTERVAL: Duration = Duration::from_millis(10);
/// How long a response may take to commit before it is repeated.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Restores {
    gate: Mutex<ProgramGate>,
    /// Is called when the program may have to start or stop.
    pub(crate) on_change: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

type Read = Pin<Box<dyn Future<Output = Result<LogIndex, Refusal>>>>;

impl Restores {
    pub(super) fn start(
        store: Replicated<Store>,
        state_dir: PathBuf,
        kill_delay: Duration,
        election_timeout: Duration,
    ) -> io::Result<Arc<Restores>> {
        let restores = Arc::<Restores>::default();
        restores.gate().allow_for(kill_delay);
        let shared = Arc::clone(&restores);
        let thread = thread::Builder::new().name("raft-restores".to_owned());
        thread.spawn(move || shared.watch(&store, &state_dir, election_timeout))?;
        Ok(restores)
    }

    pub(crate) fn gate(&self) -> MutexGuard<'_, ProgramGate> {
        self.gate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn watch(&self, store: &Replicated<Store>, state_dir: &Path, election_timeout: Duration) {
        let mut changes = store.subscribe();
        let mut read: Option<(Term, Read)> = None;
        let mut current_in = None;
        while !store.latest().stopped {
            let leadership = store.leadership();
            let term = leadership.map(|leadership| leadership.term);
            let applied = store.applied();
            read.take_if(|(begun, _)| Some(*begun) != term);
            // A read that began before the first lease would wait for the next heartbeat, and the
            // program with it.
            let has_lease = leadership.is_some_and(|leadership| leadership.confirmed);
            if let Some(term) = term.filter(|term| has_lease && current_in != Some(*term)) {
                let (_, pending) = read.get_or_insert_with(|| (term, Box::pin(store.catch_up())));
                if let Poll::Ready(result) = pending
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                {
                    // A member with a wrong state leads only as a last resort, and must then run
                    // the program.
                    let has_caught_up = matches!(result, Ok(_) | Err(Refusal::WrongState));
                    read = None;
                    current_in = has_caught_up.then_some(term);
                }
            }
            if store.try_peek(|store| self.gate().observe(store, current_in)) == Ok(true) {
                let is_closed = self.gate().is_closed();
                store.set_restoring(is_closed);
                self.on_change.get().inspect(|notify| notify());
            }
            let took_over = store.leadership().filter(|leadership| {
                leadership.may_start <= Instant::now() && !knows_of_survivor(&store.latest())
            });
            let response = term.and_then(|_| {
                self.gate()
                    .response(took_over.map(|leadership| leadership.term))
            });
            if let Some(response) = response {
                let mut survey = None;
                let command = response.command(|| {
                    survey = Survey::take(state_dir, None).ok();
                    survey
                        .iter()
                        .flat_map(|survey| doubtful_voters(&survey.status))
                        .collect()
                });
                // The survey waits for silent nodes, so one may have returned meanwhile with an
                // instance that it could not kill.
                let may_have_survivor = survey.is_some_and(|survey| {
                    let unfit = unfit_peers(&survey.status);
                    let now = Instant::now().since_start();
                    self.gate().awaits_conditions(unfit, now, election_timeout)
                        || knows_of_survivor(&survey.status)
                });
                let command = if may_have_survivor {
                    self.gate()
                        .response(None)
                        .map(|response| response.command(Vec::new))
                } else {
                    Some(command)
                };
                let _ = command.map(|command| store.proposal(command).wait(RESPONSE_TIMEOUT));
            }
            match read {
                Some(_) => _ = store.wait(applied, READ_INTERVAL),
                None => _ = changes.wait_changed(POLL_INTERVAL),
            }
        }
    }
}

/// Whether a member reports an instance that has outlived its kill. No wait proves that this one is
/// dead.
fn knows_of_survivor(status: &Status) -> bool {
    let mut members = status.log.iter().flat_map(|log| &log.members);
    members.any(|status| status.conditions.contains(&Condition::ProgramSurvived))
}

fn unfit_peers(status: &Status) -> impl Iterator<Item = NodeId> {
    let peers = status.peers.iter();
    peers.filter_map(|peer| (!peer.reported.as_ref()?.fit).then_some(peer.id))
}

/// The voters that may run the program during a restore, judging by the status that a survey has
/// returned.
fn doubtful_voters(own: &Status) -> Vec<NodeId> {
    let has_program = own.program.is_some() || own.conditions.contains(&Condition::NoProgram);
    let is_doubtful = |member: &&Member| {
        let peer = own.peers.iter().find(|peer| peer.id == member.id);
        match peer.and_then(|peer| peer.reported.as_ref()) {
            Some(report) if report.witness => false,
            // An unfit node has a condition that says why. Without one, its handshakes are being
            // lost.
            Some(report) => !report.fit && member.conditions.is_empty(),
            // A node that this one has never heard may be the only one with a program.
            None => has_program || peer.is_none_or(|peer| peer.last_received_seconds.is_none()),
        }
    };
    let members = own.log.iter().flat_map(|log| &log.members);
    members
        .filter(|status| !status.learner && status.id != own.node_id)
        .filter(is_doubtful)
        .map(|status| status.id)
        .collect()
}

#[cfg(test)]
mod tests {
    use raft_driver_mio::status::{LogStatus, PeerStatus};
    use serde_json::{from_value, json};

    use super::*;

    /// Whether a leader without a program doubts node 2, which is a healthy voter before the
    /// change.
    fn doubts(change: impl FnOnce(&mut PeerStatus, &mut Member)) -> bool {
        let mut report = Status::default();
        report.fit = true;
        let mut peer: PeerStatus = from_value(json!({"id": 2, "name": "two"})).unwrap();
        peer.last_received_seconds = Some(1.0);
        peer.reported = Some(report);
        let mut member = from_value(json!({"id": 2, "votes": true})).unwrap();
        change(&mut peer, &mut member);
        let mut own = Status::default();
        let mut log = LogStatus::default();
        log.members = vec![member];
        own.peers = vec![peer];
        own.log = Some(log);
        doubtful_voters(&own) == [NodeId(2)]
    }

    #[test]
    fn a_silent_voter_is_doubtful_unless_it_is_known_to_have_no_program() {
        assert!(!doubts(|_, _| {}));
        assert!(!doubts(|peer, _| peer.reported = None));
        assert!(doubts(|peer, _| {
            peer.reported = None;
            peer.last_received_seconds = None;
        }));
    }

    #[test]
    fn an_unfit_voter_is_doubtful_until_its_conditions_are_known() {
        assert!(doubts(|peer, _| peer.reported.as_mut().unwrap().fit = false));
        assert!(!doubts(|peer, member| {
            peer.reported.as_mut().unwrap().fit = false;
            member.conditions.insert(Condition::ProgramDown);
        }));
    }
}
