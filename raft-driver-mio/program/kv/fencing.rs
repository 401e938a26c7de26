//! Keeps terms and fencing tokens from falling when a backup is restored on a new cluster.

use std::time::{Duration, Instant, UNIX_EPOCH};

use raft_driver_mio::raft_core::Term;
use raft_driver_mio::raft_replica::term_after_loss;

use super::client::Client;
use crate::ask::{Failure, NO_ANSWER};

/// How long the members of a new cluster may take to agree on their version, and to elect a leader in the higher term.
const AGREEMENT: Duration = Duration::from_secs(5);
const ELECTION: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_millis(50);

/// The term for a backup. An older release tells none.
pub(super) fn term(client: &mut Client) -> Result<Option<u64>, Failure> {
    field(client, "fencing_term:")
}

/// Returns once the cluster has a term above that of the lost one, or with `false` if some member is too old for that.
pub(super) fn raise(client: &mut Client, known: Option<u64>) -> Result<bool, Failure> {
    let began = Instant::now();
    loop {
        match field(client, "store_version:")? {
            Some(2..) => break,
            Some(_) if began.elapsed() < AGREEMENT => std::thread::sleep(PAUSE),
            _ => return Ok(false),
        }
    }
    let unix = UNIX_EPOCH.elapsed().unwrap_or_default();
    let Term(least) = term_after_loss(Term(known.unwrap_or(0)), unix);
    while began.elapsed() < ELECTION {
        let answer = client.ask(&["RAFT", "RAISE", &least.to_string()])?.concat();
        if String::from_utf8_lossy(&answer)
            .parse()
            .is_ok_and(|term: u64| term >= least)
        {
            return Ok(true);
        }
        std::thread::sleep(PAUSE);
    }
    Err(Failure(
        format!("{}: the term has not risen to {least}", client.address),
        NO_ANSWER,
    ))
}

fn field(client: &mut Client, name: &str) -> Result<Option<u64>, Failure> {
    let text = client.ask(&["INFO", "server"])?.concat();
    let text = String::from_utf8_lossy(&text);
    Ok(text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.parse().ok()))
}
