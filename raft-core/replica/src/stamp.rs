//! The metadata that the leader adds to each entry. It gives all members the same time and random
//! numbers, which keeps `apply` deterministic.

use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::encoding::{decode, encode};

/// The entry metadata that a leader adds to a request when it proposes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The time of the cluster, from a [`Clock`].
    pub time: Duration,
    /// A random number.
    pub seed: u64,
    /// The highest version that all members support, from
    /// [`Replica::known_to`](crate::Replica::known_to).
    pub version: u32,
}

impl Stamp {
    /// Combines this metadata and a request into the content of a log entry.
    pub fn entry(&self, request: &[u8]) -> Vec<u8> {
        // `concat` allocates no spare capacity, which matters because the log keeps this buffer.
        [&encode(self), request].concat()
    }

    /// Decodes the stamp at the start of an entry, and advances past it.
    pub(crate) fn read(entry: &mut &[u8]) -> io::Result<Stamp> {
        Stamp::read_usual(entry).map_or_else(|| decode(entry), Ok)
    }

    /// A shortcut for the exact form that [`entry`](Self::entry) writes. It leaves any other form
    /// unread.
    fn read_usual(entry: &mut &[u8]) -> Option<Stamp> {
        let mut rest = *entry;
        let mut number_after = |name: &[u8]| {
            rest = rest.strip_prefix(name)?;
            rmp::decode::read_int::<u64, _>(&mut rest).ok()
        };
        let seconds = Duration::from_secs(number_after(b"\x83\xa4time\x82\xa4secs")?);
        let nanos = u32::try_from(number_after(b"\xa5nanos")?).ok()?;
        let stamp = Stamp {
            time: seconds.checked_add(Duration::from_nanos(nanos.into()))?,
            seed: number_after(b"\xa4seed")?,
            version: number_after(b"\xa7version")?.try_into().ok()?,
        };
        *entry = rest;
        Some(stamp)
    }
}

/// The leader's source of cluster time. It continues from the time in the log, at the rate of the
/// local monotonic clock. Create a new one whenever this node becomes leader.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    time: Duration,
    read: Duration,
}

impl Clock {
    /// Creates a clock that continues from the time of the last entry. `now` is the time of a
    /// monotonic clock.
    pub fn new(now: Duration) -> Self {
        Clock {
            time: Duration::ZERO,
            read: now,
        }
    }

    /// The time for the next entry. `applied` is the current
    /// [`Replica::time`](crate::Replica::time). It is needed on every call, because entries of
    /// earlier leaders may still be waiting to be applied.
    pub fn time(&mut self, applied: Duration, now: Duration) -> Duration {
        self.time = (self.time + now.saturating_sub(self.read)).max(applied);
        self.read = self.read.max(now);
        self.time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortcut_reads_what_serde_reads() {
        for number in [0, 127, 128, 1 << 16, 999_999_999, u64::MAX] {
            let stamp = Stamp {
                time: Duration::new(number, (number % 1_000_000_000) as u32),
                seed: number,
                version: number as u32,
            };
            let entry = stamp.entry(b"request");
            let mut rest = &entry[..];
            assert_eq!(Stamp::read_usual(&mut rest), Some(stamp));
            assert_eq!(rest, b"request");
            for (at, byte) in (0..entry.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte)))
            {
                let mut changed = entry.clone();
                changed[at] = byte;
                let mut ours = &changed[..];
                let mut serdes = &changed[..];
                assert_eq!(Stamp::read(&mut ours).ok(), decode(&mut serdes).ok());
                assert_eq!(ours, serdes);
            }
        }
    }
}
