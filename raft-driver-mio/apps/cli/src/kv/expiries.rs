//! Tells the operator what a member's wall clock does to a restore.
//!
//! A backup holds absolute expiry times, which the member converts with its own clock. If that is
//! ahead, keys expire early or at once. This host's clock may be the wrong one, or the same one, so
//! a restore corrects nothing. It reports, and can be run again.

use std::time::{Duration, Instant, UNIX_EPOCH};

use jiff::Timestamp;

use super::client::Client;
use crate::ask::Failure;

/// A larger difference between the two clocks is reported. This is the resolution of `EXPIREAT`.
const MAX_SKEW: Duration = Duration::from_secs(1);

/// All times are since the Unix epoch.
pub(super) struct Expiries {
    /// The member's clock at the start of the restore.
    member: Duration,
    began: Instant,
    /// How much that differs from this host's clock, at least.
    skew: Duration,
    expiring: u64,
    expired: u64,
}

impl Expiries {
    pub(super) fn ask(client: &mut Client) -> Result<Expiries, Failure> {
        let now = || UNIX_EPOCH.elapsed().unwrap_or_default();
        let before = now();
        let time = client.ask(&["TIME"])?;
        let after = now();
        let number = |index: usize| str::from_utf8(time.get(index)?).ok()?.parse().ok();
        let member = Duration::from_secs(number(0).unwrap_or(0))
            .saturating_add(Duration::from_micros(number(1).unwrap_or(0)));
        Ok(Expiries::new(before, member, after))
    }

    /// The member has read its clock between the local times `before` and `after`.
    fn new(before: Duration, member: Duration, after: Duration) -> Expiries {
        Expiries {
            member,
            began: Instant::now(),
            skew: member
                .saturating_sub(after)
                .max(before.saturating_sub(member)),
            expiring: 0,
            expired: 0,
        }
    }

    /// Whether this time has passed by the member's clock.
    pub(super) fn has_passed(&self, millis: u64) -> bool {
        Duration::from_millis(millis) <= self.member.saturating_add(self.began.elapsed())
    }

    pub(super) fn count(&mut self, expires_millis: u64) {
        self.expiring += 1;
        self.expired += u64::from(self.has_passed(expires_millis));
    }

    pub(super) fn warning(&self) -> Option<String> {
        let expired = self.expired;
        let expiring = self.expiring;
        let skew = if self.skew > MAX_SKEW && expiring > 0 {
            format!(
                ", and differs from this host's by {} s",
                self.skew.as_secs()
            )
        } else if expired > 0 {
            String::new()
        } else {
            return None;
        };
        let time = Timestamp::UNIX_EPOCH.checked_add(self.member);
        let time = time.unwrap_or(Timestamp::MAX);
        let deleted = match expired {
            0 => String::new(),
            _ => format!(
                "{expired} of {expiring} keys with an expiry had expired, and were left out: "
            ),
        };
        Some(format!(
            "{deleted}the member's clock showed {time:.0}{skew}: if that time is wrong, correct it and restore again with --overwrite-expiring"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skewed_clock_is_reported_if_any_key_has_an_expiry() {
        let warning = |member, expires: Option<u64>| {
            let [before, member, after] = [10_000, member, 10_005].map(Duration::from_secs);
            let mut expiries = Expiries::new(before, member, after);
            expires
                .into_iter()
                .for_each(|seconds| expiries.count(seconds * 1_000));
            expiries.warning().unwrap_or_default()
        };
        assert_eq!(warning(10_003, Some(13_600)), "");
        assert_eq!(warning(17_205, None), "");
        let ahead = warning(17_205, Some(13_600));
        assert!(
            ahead.starts_with("1 of 1 ") && ahead.contains("by 7200 s"),
            "{ahead}"
        );
        let behind = warning(2_800, Some(13_600));
        assert!(
            behind.starts_with("the member's clock") && behind.contains("by 7200 s"),
            "{behind}"
        );
    }
}
