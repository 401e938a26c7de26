//! Keeps the program of `raft exec` [stopped](raft_kv::restore) while `raft restore` writes the
//! keys.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use raft_kv::restore::{MARK, Outcome, Request};

use super::client::Client;
use super::fencing;
use crate::ask::{Failure, UNREACHABLE};
use crate::output::print_error;

/// A longer wait is explained.
const REPORT_DELAY: Duration = Duration::from_secs(10);

/// A permanent mark in the store.
pub(super) struct Mark(Request);

impl Mark {
    /// Stops the program, and raises the term above `known`.
    pub(super) fn set(client: &mut Client, known: Option<u64>) -> Result<Mark, Failure> {
        let random = || RandomState::new().hash_one(());
        // The election would kill a program that still runs, so stop it in an orderly way first.
        finish(client, &mut Request::temporary(random()))?;
        // Only warn: the keys matter more.
        if !fencing::raise(client, known)? {
            print_error(
                "restore",
                "terms and fencing tokens were not raised, because a member has never started: start all \
                 members, and restore again before clients take locks",
            );
        }
        let mut request = Request::permanent(random());
        let cause = match finish(client, &mut request)? {
            Outcome::Ignored => "the leader is not a raft binary".to_owned(),
            Outcome::StoppedExcept(ids) => {
                format!("some voters do not respond (ids: {ids})")
            }
            Outcome::Stopped | Outcome::Displaced | Outcome::TimedOut => return Ok(Mark(request)),
        };
        print_error(
            "restore",
            format!(
                "warning: {cause}, so a program of raft exec may run during this restore, and overwrite its keys: if you have one, start \
             all members, or run them with raft node, and restore again"
            ),
        );
        Ok(Mark(request))
    }

    /// Fails if the program may have started again. Otherwise the next transaction runs only if
    /// that stays so.
    pub(super) fn watch(&self, client: &mut Client) -> Result<(), Failure> {
        client.ask(&["WATCH", MARK])?;
        let is_intact = client.ask(&["GET", MARK])?.concat() == self.0.mark().as_bytes();
        is_intact.then_some(()).ok_or_else(displaced)
    }

    pub(super) fn release(self, client: &mut Client) -> Result<(), Failure> {
        let was_intact = client.ask(&self.0.release())?.concat() == b"1";
        was_intact.then_some(()).ok_or_else(displaced)
    }
}

fn finish(client: &mut Client, request: &mut Request) -> Result<Outcome, Failure> {
    let mut report_at = Some(Instant::now() + REPORT_DELAY);
    loop {
        let (pause, command) = request.command();
        std::thread::sleep(pause);
        client.send(&command);
        match request.replied(client.text()?.as_deref()) {
            Some(Outcome::Displaced) => return Err(displaced()),
            Some(Outcome::TimedOut) => return Err(timed_out(client)),
            Some(outcome) => return Ok(outcome),
            None => {}
        }
        if report_at.take_if(|at| *at <= Instant::now()).is_some() {
            print_error(
                "restore",
                "waiting for the leader to confirm that no program runs",
            );
        }
    }
}

fn timed_out(client: &mut Client) -> Failure {
    let earlier = match client.ask(&["GET", MARK]) {
        Ok(mark) if !mark.is_empty() => {
            "; an earlier restore is unfinished, so no new instance starts"
        }
        _ => "",
    };
    let error = format!(
        "timed out waiting for the leader to confirm that no program runs{earlier}: kill the program on the node for which raft members \
         reports it"
    );
    Failure::new(error, UNREACHABLE)
}

pub(super) fn displaced() -> Failure {
    let error = format!("another restore has begun, or a client has deleted the key {MARK}");
    Failure::new(error, UNREACHABLE)
}
