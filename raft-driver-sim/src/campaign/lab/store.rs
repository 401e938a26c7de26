//! The key/value store of Lab 4, and its sequential model for the linearizability checker.

use std::collections::BTreeMap;

use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

use crate::linearizable::{Operation, linearizable};

/// The values of all keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Store(BTreeMap<String, String>);

/// An operation on one key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Command {
    pub(super) key: String,
    pub(super) what: What,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum What {
    Get,
    Put(String),
    Append(String),
}

impl Command {
    pub(super) fn get(key: impl ToString) -> Self {
        let key = key.to_string();
        Command {
            key,
            what: What::Get,
        }
    }

    pub(super) fn put(key: impl ToString, value: impl ToString) -> Self {
        let key = key.to_string();
        let what = What::Put(value.to_string());
        Command { key, what }
    }

    pub(super) fn append(key: impl ToString, value: impl ToString) -> Self {
        let key = key.to_string();
        let what = What::Append(value.to_string());
        Command { key, what }
    }
}

impl What {
    /// Changes the value of a key. Returns it for `Get`.
    fn run(self, value: &mut String) -> String {
        match self {
            What::Get => return value.clone(),
            What::Put(new) => *value = new,
            What::Append(more) => value.push_str(&more),
        }
        String::new()
    }
}

impl StateMachine for Store {
    type Command = Command;
    type Answer = String;

    fn apply(&mut self, command: Command, _: &At) -> String {
        command.what.run(self.0.entry(command.key).or_default())
    }
}

/// Checks that the history is linearizable. Keys are independent, so each is checked separately.
pub(super) fn check(history: Vec<Operation<Command, String>>) -> Result<(), String> {
    let mut by_key: BTreeMap<String, Vec<Operation<What, String>>> = BTreeMap::new();
    for operation in history {
        let Command { key, what } = operation.input;
        by_key.entry(key).or_default().push(Operation {
            input: what,
            called: operation.called,
            answer: operation.answer,
        });
    }
    let step = |value: &String, what: &What, answer: Option<&String>| {
        let mut value = value.clone();
        let output = what.clone().run(&mut value);
        answer
            .is_none_or(|answer| *answer == output)
            .then_some(value)
    };
    for (key, operations) in by_key {
        linearizable(String::new(), &operations, step)
            .map_err(|error| format!("the history of key {key} is not linearizable: {error}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Time;

    #[test]
    fn an_append_that_ran_twice_or_was_lost_is_found() {
        let history = |read: &str| {
            let commands = [
                (Command::append("k", "a"), ""),
                (Command::put("other", "b"), ""),
                (Command::get("k"), read),
            ];
            let operation = |(at, (input, answer)): (u64, (Command, &str))| Operation {
                input,
                called: Time::from_nanos(10 * at),
                answer: Some((answer.to_owned(), Time::from_nanos(10 * at + 5))),
            };
            (0..).zip(commands).map(operation).collect()
        };
        assert_eq!(check(history("a")), Ok(()));
        for wrong in ["", "aa", "b"] {
            assert!(check(history(wrong)).is_err(), "{wrong}");
        }
    }
}
