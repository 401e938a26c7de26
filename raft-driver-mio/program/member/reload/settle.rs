//! Decides when changed files are complete. It uses no clock and no file.
//!
//! Parsing cannot tell, because half a secret is often a valid one: the first of two keys, the start of a password, a chain without its
//! intermediate certificate. So a change is applied only if the files have stopped changing, no process is still writing them, and they
//! do not look as if their writer had died halfway.

use std::time::Duration;

use zeroize::Zeroizing;

/// How long files must stay the same before they are read.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// A file at one moment. The default stands for a pipe or a missing file.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Sample {
    /// The device and the inode. They stay the same if the file is edited in place.
    pub(super) identity: Option<(u64, u64)>,
    /// The ctime, which also reveals a rewrite with the same text, and a new mode.
    pub(super) changed: (i64, i64),
    pub(super) text: Zeroizing<String>,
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

/// A secret, as far as it can show that its file was cut short.
pub(super) enum Shape<'a> {
    /// The ids, starting with the key that encrypts.
    Keys(Vec<u8>),
    Password(&'a str),
    /// The number of certificates.
    Chain(usize),
}

/// Says why the new version of a file looks truncated. A file that was replaced, by a rename or a link, never does: its writer has
/// declared it complete.
pub(super) fn truncation(old: (&Sample, Shape), new: (&Sample, Shape)) -> Option<&'static str> {
    if old.0.identity != new.0.identity {
        return None;
    }
    let ends_line = |file: &Sample| file.text.ends_with('\n');
    match (old.1, new.1) {
        // A rotation removes a key only after another has taken over.
        (Shape::Keys(old), Shape::Keys(new))
            if new.iter().all(|id| old.contains(id))
                && old.first().is_some_and(|id| !new.contains(id)) =>
        {
            Some("it lacks the key that this node encrypts with")
        }
        (Shape::Password(before), Shape::Password(now)) if before != now && !ends_line(new.0) => {
            match ends_line(old.0) {
                true => Some("it has lost its final line break"),
                false => before
                    .starts_with(now)
                    .then_some("it holds only the start of the password"),
            }
        }
        (Shape::Chain(old), Shape::Chain(new)) if new < old => {
            Some("it holds fewer certificates than before")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(inode: u64, text: &str) -> Sample {
        Sample {
            identity: Some((0, inode)),
            text: text.to_owned().into(),
            ..Sample::default()
        }
    }

    /// Polls once a second. Each word is one second, with one letter for the content of each file. Returns the seconds of the reports.
    fn reports(history: &str) -> Vec<u64> {
        let mut settle = Settle::default();
        let settled = (0..).zip(history.split(' ')).filter(|(second, word)| {
            let files: Vec<_> = word.chars().map(|it| file(1, &it.to_string())).collect();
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
        let (mut settle, files) = (Settle::default(), [file(1, "a")]);
        let first = (0..).find(|ms| settle.has_settled(Duration::from_millis(*ms), &files));
        assert_eq!(first, Some(2000));
    }

    #[test]
    fn only_the_steps_of_a_rotation_may_remove_keys_in_place() {
        let is_cut = |old: &[u8], new: &[u8], inode| {
            let (old, new) = (Shape::Keys(old.to_vec()), Shape::Keys(new.to_vec()));
            truncation((&file(1, ""), old), (&file(inode, ""), new)).is_some()
        };
        let steps: [&[u8]; 5] = [&[1], &[1, 2], &[2, 1], &[2], &[3]];
        for pair in steps.windows(2) {
            assert!(!is_cut(pair[0], pair[1], 1), "{pair:?}");
        }
        assert!(is_cut(&[1, 2], &[2], 1), "half of the second step");
        assert!(!is_cut(&[1, 2], &[2], 2));
    }

    #[test]
    fn no_part_of_a_password_line_is_taken_for_the_whole() {
        let is_cut = |old: &str, new: &str, inode| {
            let shapes = [old, new].map(|text| Shape::Password(text.trim_end()));
            let [before, now] = shapes;
            truncation((&file(1, old), before), (&file(inode, new), now)).is_some()
        };
        let line = "second\n";
        for length in 1..=line.len() {
            assert_eq!(is_cut("first\n", &line[..length], 1), length < line.len());
            assert!(!is_cut("first\n", &line[..length], 2));
        }
        assert!(is_cut("first", "fir", 1));
        assert!(!is_cut("first", "second", 1) && !is_cut("first", "fir\n", 1));
        assert!(!is_cut("first\n", "first", 1), "the same password");
    }

    #[test]
    fn a_chain_gets_shorter_only_if_its_file_is_replaced() {
        let is_cut = |new, inode| {
            let old = (&file(1, ""), Shape::Chain(2));
            truncation(old, (&file(inode, ""), Shape::Chain(new))).is_some()
        };
        assert!(is_cut(1, 1));
        assert!(!is_cut(1, 2) && !is_cut(2, 1) && !is_cut(3, 1));
    }
}
