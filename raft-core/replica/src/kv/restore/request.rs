//! The restore's side, as a client of the store.

use std::time::Duration;

use super::MARK;

/// For how many milliseconds the program stays stopped if a restore is interrupted before its first key.
const LIFETIME_MILLIS: &str = "15000";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// After this many polls without a response, the leader does not know the mark. Each poll commits an entry, as a response would, so neither
/// an election nor a slow disk uses them up.
const MAX_UNANSWERED_POLLS: u32 = 100;

/// Has the program stopped. Send each [command](Request::command), and pass on its [reply](Request::replied) until there is an outcome.
#[derive(Debug)]
pub struct Request {
    random: u64,
    attempt: u64,
    unanswered_polls: u32,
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
}

impl Request {
    /// A request whose mark expires soon after the outcome. No other request may have the same `random` number.
    pub fn temporary(random: u64) -> Request {
        Request {
            random,
            attempt: 0,
            unanswered_polls: 0,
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
        format!("{phase} {:x}-{}", self.random, self.attempt)
    }

    /// The value of the mark while the keys are written.
    pub fn mark(&self) -> String {
        self.value("restoring")
    }

    /// The command that lets the program start again. It replies with 1 if the mark has lasted until then.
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
            Step::Read => words(&["GET", MARK]),
            Step::Persist(value, _) => words(&["SET", MARK, &self.mark(), "IFEQ", value]),
        };
        (Duration::ZERO, command)
    }

    /// Takes the text of a reply that is no error, or `None` for nil.
    pub fn replied(&mut self, reply: Option<&str>) -> Option<Outcome> {
        self.step = match (&self.step, reply) {
            (Step::Replace, None) => Step::Create,
            (Step::Replace | Step::Create, Some(_)) => Step::Renew,
            (Step::Renew, _) | (Step::Persist(..), None) => Step::Read,
            (Step::Persist(_, outcome), Some(_)) => return Some(outcome.clone()),
            (Step::Read, Some(value)) if value != self.value("stopping") => {
                match self.outcome(value) {
                    None => Step::Renew,
                    Some(outcome) if self.is_permanent && outcome != Outcome::Displaced => {
                        Step::Persist(value.to_owned(), outcome)
                    }
                    outcome => return outcome,
                }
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
    words.iter().map(|it| (*it).to_owned()).collect()
}
