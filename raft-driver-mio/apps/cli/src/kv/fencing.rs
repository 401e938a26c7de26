//! Keeps terms and fencing tokens from decreasing when a backup is restored into a new cluster.

use std::time::{Duration, Instant, UNIX_EPOCH};

use raft_driver_mio::raft_core::Term;
use raft_driver_mio::raft_replica::term_after_loss;

use super::client::Client;
use crate::ask::{Failure, UNREACHABLE};
use crate::polling::Polling;

/// How long the members of a new cluster may take to agree on their store version. That takes
/// several syncs, which may be slow.
const VERSION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long they may take to elect a leader in the higher term.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The term to record in a backup. Older releases do not report one.
pub(super) fn term(client: &mut Client) -> Result<Option<u64>, Failure> {
    field(client, "fencing_term:")
}

/// Raises the term above any that the lost cluster can have reached. Returns false if a member's
/// release is too old to support that.
pub(super) fn raise(client: &mut Client, known: Option<u64>) -> Result<bool, Failure> {
    let began = Instant::now();
    let polling = Polling::begin();
    loop {
        match field(client, "store_version:")? {
            Some(2..) => break,
            Some(_) if began.elapsed() < VERSION_TIMEOUT => polling.sleep(),
            _ => return Ok(false),
        }
    }
    let unix = UNIX_EPOCH.elapsed().unwrap_or_default();
    let Term(least) = term_after_loss(Term(known.unwrap_or(0)), unix);
    while began.elapsed() < ELECTION_TIMEOUT {
        let response = client.ask(&["RAFT", "RAISE", &least.to_string()])?.concat();
        if String::from_utf8_lossy(&response)
            .parse()
            .is_ok_and(|term: u64| term >= least)
        {
            return Ok(true);
        }
        polling.sleep();
    }
    Err(Failure::new(
        format!("{}: timed out raising the term to {least}", client.address),
        UNREACHABLE,
    ))
}

/// A number in `INFO server`, unless the release does not have it.
pub(super) fn field(client: &mut Client, name: &str) -> Result<Option<u64>, Failure> {
    let text = client.ask(&["INFO", "server"])?.concat();
    let text = String::from_utf8_lossy(&text);
    Ok(text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.parse().ok()))
}
