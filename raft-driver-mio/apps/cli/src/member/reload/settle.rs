//! Decides when changed files are complete. It uses no clock and no file.
//!
//! Parsing cannot tell, because half a secret is often a valid one: the first of two keys, the
//! start of a password, a chain without its intermediate certificate. So a change is applied only
//! if the files have stopped changing, and no process is still writing them.

use std::time::Duration;

use zeroize::Zeroizing;

/// How long files must stay the same before they are read.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// A file at one moment. The default stands for a pipe or a missing file.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Sample {
    /// The ctime, which also reveals a rewrite with the same text, and a new mode.
    pub(super) changed: (i64, i64),
    pub(super) content: Zeroizing<Vec<u8>>,
    /// Whether a process has written to the file, and has not closed it yet.
    pub(super) is_being_written: bool,
}

/// Reports each state of a secret's files once, when it has lasted for [`SETTLE_TIME`].
#[derive(Default)]
pub(super) enum Settle {
    #[default]
    Unseen,
    Since(Duration, Vec<Sample>),
    Reported(Vec<Sample>),
}

impl Settle {
    pub(super) fn has_settled(&mut self, now: Duration, files: &[Sample]) -> bool {
        match self {
            Settle::Reported(seen) if seen == files => {}
            Settle::Since(since, seen) if seen == files => {
                if now >= *since + SETTLE_TIME {
                    *self = Settle::Reported(files.to_vec());
                    return true;
                }
            }
            _ => *self = Settle::Since(now, files.to_vec()),
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(content: u8) -> Sample {
        Sample {
            content: vec![content].into(),
            ..Sample::default()
        }
    }

    /// Polls once a second. Each word is one second, with one letter for the content of each file.
    /// Returns the seconds of the reports.
    fn reports(history: &str) -> Vec<u64> {
        let mut settle = Settle::default();
        let settled = (0..).zip(history.split(' ')).filter(|(second, word)| {
            let files: Vec<_> = word.bytes().map(file).collect();
            settle.has_settled(Duration::from_secs(*second), &files)
        });
        settled.map(|(second, _)| second).collect()
    }

    #[test]
    fn each_state_is_reported_once_after_two_seconds() {
        assert_eq!(reports("a a a a a b b b b b a a a"), [2, 7, 12]);
    }

    #[test]
    fn a_state_that_passes_is_never_reported() {
        assert_eq!(reports("a a a b b c c d d e e e"), [2, 11]);
        assert_eq!(reports("a a b a a b a"), [0; 0]);
    }

    #[test]
    fn a_certificate_waits_for_its_key() {
        assert_eq!(reports("aa aa aa ba ba bb bb bb"), [2, 7]);
    }

    #[test]
    fn frequent_polls_do_not_shorten_the_wait() {
        let mut settle = Settle::default();
        let files = [file(b'a')];
        let first = (0..).find(|ms| settle.has_settled(Duration::from_millis(*ms), &files));
        assert_eq!(first, Some(2000));
    }
}
