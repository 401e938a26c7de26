//! The outcome of one run of a test, printed in the lab's format.

use core::fmt;
use core::time::Duration;

use serde::{Serialize, Serializer};

use super::Test;

/// The outcome of a test.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Outcome {
    /// The test.
    pub test: Test,
    /// The seed.
    pub seed: u64,
    /// Why the test failed, or `None` if it passed.
    pub failure: Option<String>,
    /// The simulated duration.
    #[serde(rename = "seconds", serialize_with = "seconds")]
    pub time: Duration,
    /// The number of servers.
    pub peers: usize,
    /// The number of sent requests.
    pub rpcs: u64,
    /// The bytes of sent requests and of delivered responses.
    pub bytes: u64,
    /// The number of committed commands. Always zero in Lab 3A.
    pub commits: u64,
    /// The highest term.
    pub terms: u64,
    /// The number of disconnected leaders.
    pub leaders_lost: u64,
    /// The number of terms beyond the minimum, which is one plus one for each lost leader. Split
    /// votes and spurious elections add to it.
    pub excess_terms: u64,
    /// How long each election took, measured from the moment at which a majority could communicate.
    #[serde(rename = "seconds_to_leader", serialize_with = "all_seconds")]
    pub to_leader: Vec<Duration>,
}

impl Outcome {
    /// Whether it passed.
    pub fn passed(&self) -> bool {
        self.failure.is_none()
    }
}

/// The two lines that the lab prints.
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Test ({}): {} ...", self.test.part(), self.test.title())?;
        match &self.failure {
            None => write!(
                f,
                "  ... Passed --  {:4.1}  {} {:4} {:7} {:4}",
                self.time.as_secs_f64(),
                self.peers,
                self.rpcs,
                self.bytes,
                self.commits
            ),
            Some(failure) => write!(f, "  ... FAILED -- {failure}"),
        }
    }
}

fn seconds<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(duration.as_secs_f64())
}

fn all_seconds<S: Serializer>(durations: &[Duration], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(durations.iter().map(Duration::as_secs_f64))
}
