//! The restore's side, as a client of the store.

use std::time::Duration;

use super::{ACCEPTS_SECONDS, MARK};

/// For how many milliseconds the program stays stopped if a restore is interrupted before its first
/// key.
const LIFETIME_MILLIS: &str = "15000";
/// Each poll is a write, and their number measures the time. A restore waits twice, for a fraction
/// of a second.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// After this many polls without a response, the leader does not know the mark. Each poll commits
/// an entry, as a response would, so neither an election nor a slow disk uses them up.
const MAX_UNANSWERED_POLLS: u32 = 100;
/// How much longer than the leader's stop time a request waits.
const PATIENCE: Duration = Duration::from_secs(30);

/// Has the program stopped. Send each [command](Request::command), and pass on its
/// [reply](Request::replied) until there is an outcome.
#[derive(Debug)]
pub struct Request {
    random: u64,
    attempt: u64,
    unanswered_polls: u32,
    /// The sum of the pauses between polls, and the longest stop time of any leader.
    waited: Duration,
    stop_time: Duration,
    is_permanent: bool,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// Take over an existing mark. One that an interrupted restore has left stays permanent.
    Replace,
    Create,
    Renew,
    Read,
    /// Make the mark permanent, if it still has this value.
    Persist(String, Outcome),
    /// Delete the mark, unless it is the permanent one of an unfinished restore.
    Withdraw,
}

/// How a [`Request`] has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No instance of the program runs.
    Stopped,
    /// The same, but these voters may start one if they become the leader.
    StoppedExcept(String),
    /// The leader ignores the mark.
    Ignored,
    /// Another restore has taken over.
    Displaced,
    /// An instance may still run.
    TimedOut,
}

impl Request {
    /// A request whose mark expires soon after the outcome. No other request may have the same
    /// `random` number.
    pub fn temporary(random: u64) -> Request {
        Request {
            random,
            attempt: 0,
            unanswered_polls: 0,
            waited: Duration::ZERO,
            stop_time: Duration::ZERO,
            is_permanent: false,
            step: Step::Replace,
        }
    }

    /// A request whose mark stays until it is [released](Request::release).
    pub fn permanent(random: u64) -> Request {
        Request {
            is_permanent: true,
            ..Request::temporary(random)
        }
    }

    fn value(&self, phase: &str) -> String {
        format!(
            "{phase} {:x}-{}{ACCEPTS_SECONDS}",
            self.random, self.attempt
        )
    }

    /// The value of the mark while the keys are written.
    pub fn mark(&self) -> String {
        self.value("restoring")
    }

    /// The command that lets the program start again. It replies with 1 if the mark has lasted
    /// until then.
    pub fn release(&self) -> Vec<String> {
        words(&["DELEX", MARK, "IFEQ", &self.mark()])
    }

    /// How long to wait, and the command to send then.
    pub fn command(&self) -> (Duration, Vec<String>) {
        let request = &self.value("requested");
        let command = match &self.step {
            Step::Replace => words(&["SET", MARK, request, "XX", "KEEPTTL"]),
            Step::Create => words(&["SET", MARK, request, "NX", "PX", LIFETIME_MILLIS]),
            Step::Renew => {
                return (
                    POLL_INTERVAL,
                    words(&["PEXPIRE", MARK, LIFETIME_MILLIS, "XX"]),
                );
            }
            Step::Withdraw => words(&["PEXPIRE", MARK, "0", "XX"]),
            Step::Read => words(&["GET", MARK]),
            Step::Persist(value, _) => words(&["SET", MARK, &self.mark(), "IFEQ", value]),
        };
        (Duration::ZERO, command)
    }

    /// Takes the text of a reply that is no error, or `None` for nil.
    pub fn replied(&mut self, reply: Option<&str>) -> Option<Outcome> {
        let stop_time = reply.and_then(|reply| self.stop_time_in(reply));
        self.stop_time = self.stop_time.max(stop_time.unwrap_or_default());
        self.step = match (&self.step, reply) {
            (Step::Withdraw, _) => return Some(Outcome::TimedOut),
            (Step::Replace, None) => Step::Create,
            (Step::Replace | Step::Create, Some(_)) => Step::Renew,
            (Step::Renew, _) => {
                self.waited += POLL_INTERVAL;
                Step::Read
            }
            (Step::Persist(..), None) => Step::Read,
            (Step::Persist(_, outcome), Some(_)) => return Some(outcome.clone()),
            (Step::Read, Some(value)) if stop_time.is_none() => match self.outcome(value) {
                None => Step::Renew,
                Some(outcome) if self.is_permanent && outcome != Outcome::Displaced => {
                    Step::Persist(value.to_owned(), outcome)
                }
                outcome => return outcome,
            },
            (Step::Read, _) if self.waited > self.stop_time.saturating_add(PATIENCE) => {
                Step::Withdraw
            }
            // The next leader may be one that ignores the mark, and only a new request shows that.
            (Step::Read, _) | (Step::Create, None) => {
                self.attempt += 1;
                self.unanswered_polls = 0;
                Step::Replace
            }
        };
        None
    }

    /// `None` unless this value says that an instance may still run.
    fn stop_time_in(&self, value: &str) -> Option<Duration> {
        let seconds = value.strip_prefix(&self.value("stopping"))?.trim();
        Some(Duration::from_secs(seconds.parse().unwrap_or_default()))
    }

    fn outcome(&mut self, value: &str) -> Option<Outcome> {
        if value == self.value("requested") {
            self.unanswered_polls += 1;
            return (self.unanswered_polls >= MAX_UNANSWERED_POLLS).then_some(Outcome::Ignored);
        }
        Some(match value.strip_prefix(&(self.value("stopped") + " ")) {
            Some("") => Outcome::Stopped,
            Some(nodes) => Outcome::StoppedExcept(nodes.to_owned()),
            None => Outcome::Displaced,
        })
    }
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}
