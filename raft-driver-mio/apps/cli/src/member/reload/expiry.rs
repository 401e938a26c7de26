//! Warns before the store's certificate expires, and keeps one that clients would reject from
//! replacing it.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raft_driver_mio::Handle;
use raft_driver_mio::status::Condition;
use raft_kv::Access;
use tracing::{error, warn};

const DAY: Duration = Duration::from_hours(24);
/// Tools usually renew a certificate 30 days before it expires, so they have had two weeks to try.
const WARNING_PERIOD: Duration = DAY.saturating_mul(14);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Expiring,
    Expired,
}

fn stage(expiry: SystemTime, now: SystemTime) -> Option<Stage> {
    match expiry.duration_since(now) {
        Ok(left) => (left <= WARNING_PERIOD).then_some(Stage::Expiring),
        Err(_) => Some(Stage::Expired),
    }
}

/// Warns when a certificate enters a stage, and then once a day.
#[derive(Default)]
pub(super) struct Reminder {
    /// The expiry date and stage of the last warning, and its time.
    last: Option<((SystemTime, Stage), SystemTime)>,
}

impl Reminder {
    pub(super) fn report(&mut self, node: &Handle, expiry: Option<SystemTime>, now: SystemTime) {
        let stage = expiry.and_then(|expiry| stage(expiry, now));
        node.set_condition(
            Condition::CertificateExpiring,
            stage == Some(Stage::Expiring),
        );
        node.set_condition(Condition::CertificateExpired, stage == Some(Stage::Expired));
        let Some(expiry) = expiry else { return };
        let node = node.id().0;
        let remedy = "renew the certificate in --kv-tls-cert-file";
        match self.due(expiry, now) {
            Some(Stage::Expiring) => warn!(
                event = "certificate_expiring",
                node,
                expiry = date(expiry),
                remedy
            ),
            Some(Stage::Expired) => error!(
                event = "certificate_expired",
                node,
                expiry = date(expiry),
                remedy
            ),
            None => {}
        }
    }

    fn due(&mut self, expiry: SystemTime, now: SystemTime) -> Option<Stage> {
        let stage = stage(expiry, now)?;
        let is_recent = |at| now.duration_since(at).is_ok_and(|age| age < DAY);
        if self
            .last
            .is_some_and(|(about, at)| about == (expiry, stage) && is_recent(at))
        {
            return None;
        }
        self.last = Some(((expiry, stage), now));
        Some(stage)
    }
}

/// A certificate that clients would reject, with its position in the chain.
pub(super) enum Unusable {
    Expired(usize, SystemTime),
    NotYetValid(usize, SystemTime),
}

impl Unusable {
    pub(super) fn valid_from(&self) -> Option<SystemTime> {
        match self {
            Unusable::Expired(..) => None,
            Unusable::NotYetValid(_, from) => Some(*from),
        }
    }
}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unusable::Expired(number, at) => write!(
                f,
                "certificate {number} expired at {}: renew it, or check this host's clock",
                date(*at)
            ),
            Unusable::NotYetValid(number, at) => write!(
                f,
                "certificate {number} is not valid before {}: wait until the node loads it then, or check this host's clock",
                date(*at)
            ),
        }
    }
}

/// Checks the dates of the certificates that `new` adds. One that is already in use makes nothing
/// worse, and must not block a renewal.
pub(super) fn check_renewal(old: &Access, new: &Access, now: SystemTime) -> Result<(), Unusable> {
    for (number, (certificate, validity)) in (1..).zip(new.chain().iter().zip(new.validity())) {
        match validity {
            _ if old.chain().contains(certificate) => {}
            Some(dates) if *dates.end() < now => {
                return Err(Unusable::Expired(number, *dates.end()));
            }
            Some(dates) if now < *dates.start() => {
                return Err(Unusable::NotYetValid(number, *dates.start()));
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn date(time: SystemTime) -> String {
    // A certificate that never expires has the last second of the year 9999, which is beyond jiff's
    // timestamps.
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let epoch = jiff::civil::date(1970, 1, 1).at(0, 0, 0, 0);
    format!("{:.0}Z", epoch.saturating_add(since_epoch))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(3600 * number)
    }

    #[test]
    fn warnings_come_daily_for_two_weeks_and_at_the_expiry() {
        let mut reminder = Reminder::default();
        let due = (0..1030).filter_map(|now| Some((now, reminder.due(hour(1000), hour(now))?)));
        let before = (664..=1000).step_by(24).map(|now| (now, Stage::Expiring));
        let after = [1001, 1025].map(|now| (now, Stage::Expired));
        assert_eq!(
            due.collect::<Vec<_>>(),
            before.chain(after).collect::<Vec<_>>()
        );
    }

    #[test]
    fn a_renewal_ends_the_warnings_unless_it_is_short_too() {
        let mut reminder = Reminder::default();
        let due = [10, 10, 20, 1000].map(|expiry| reminder.due(hour(expiry), hour(0)).is_some());
        assert_eq!(due, [true, false, true, false]);
    }
}
