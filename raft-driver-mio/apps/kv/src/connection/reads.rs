//! Runs commands that read this member's state. Long commands pause, so that they do not starve
//! other clients.

use std::sync::Arc;
use std::task::Poll;

use crate::budget::Budget;
use crate::command::Read;
use crate::limits::MAX_REPLY_BYTES;
use crate::now::Now;
use crate::reply::Reply;
use crate::shared::Shared;
use crate::store::{Store, micros};

use super::client::Client;
use super::scan::Search;
use super::steps::Work;

/// Returns `Pending` for a write, and for a command that pauses or blocks. Adds the work done to
/// `steps`.
pub(super) fn read(
    work: &mut Work,
    client: &mut Client,
    store: &Store,
    shared: &Arc<Shared>,
    now: &Now,
    steps: &mut u64,
) -> Poll<Reply> {
    let limits = *client.limits();
    Poll::Ready(match work {
        Work::Write(_) => return Poll::Pending,
        Work::Done(reply) => std::mem::replace(reply, Reply::Nil),
        Work::Read(Read::Info(sections)) => store.info(sections, &shared.info(store, &limits, now)),
        Work::Read(Read::Keys(pattern)) => {
            *work = Work::Search(Box::new(Search::new(pattern.clone())));
            return read(work, client, store, shared, now, steps);
        }
        Work::Read(read) => {
            let mut budget = Budget::default();
            let reply = store.read(read, micros(now.cluster), &mut budget);
            *steps += budget.steps;
            reply
        }
        Work::Watch(keys) => client
            .watched
            .add(std::mem::take(keys), store, limits.request),
        Work::Subscribe {
            names,
            are_patterns,
        } => client
            .subscriptions
            .add(std::mem::take(names), *are_patterns, store),
        Work::Scan(scan) => scan
            .read(&mut client.copy, store, shared, now)
            .unwrap_or_else(|error| error),
        Work::Search(search) => return search.resume(store, shared),
        Work::Follow(follow) => {
            // One change may wake every client, and all their replies must fit into memory
            // together.
            let share = limits.clients / 4 / shared.counters.connected.get().max(1) as usize;
            return follow.resume(
                store,
                shared.time(now),
                share.min(MAX_REPLY_BYTES),
                client.version,
            );
        }
    })
}
