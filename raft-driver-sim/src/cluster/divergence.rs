//! A planted divergence, and the check that members report no other.
//!
//! [`Write::diverge`](super::Write::diverge) stores another value on one machine than on the rest,
//! like an `apply` that was edited there. Snapshots can spread that value, so the checks cannot
//! know who has it. But every ledger knows whether such a command is in effect, and puts that into
//! the lowest bit of its fingerprint. A difference between fingerprints without this bit is a false
//! report.

use raft_core::NodeId;
use raft_replica::custom_encoding::Hashing;
use raft_replica::member::{Compared, LogStatus};
use raft_replica::{Capture, Fingerprinter};

use super::ledger::Ledger;

pub(super) fn pin_fingerprint(ledger: &Ledger, hashing: Hashing) -> Fingerprinter {
    let may_differ = u64::from(ledger.divergence().is_some());
    let hash = ledger.pin(hashing);
    // Whatever the ledger holds, members that hash in different ways cause a false report.
    Box::new(move || Ok((hash()? ^ hashing as u64) << 1 | may_differ))
}

pub(super) fn check_report(node: NodeId, log: &LogStatus) -> Result<(), String> {
    let Some(comparison) = &log.comparison else {
        return Ok(());
    };
    for member in &comparison.members {
        if member.result == Compared::Differs
            && member
                .fingerprint
                .is_none_or(|fingerprint| fingerprint & 1 == 0)
        {
            return Err(format!("node {node} has a false report: {comparison:?}"));
        }
        let is_member = log.members.iter().any(|status| status.id == member.id);
        if member.result == Compared::Differs && is_member && !log.differing.contains(&member.id) {
            return Err(format!("node {node} does not report {comparison:?}"));
        }
    }
    Ok(())
}
