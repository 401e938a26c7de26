//! Translates a lock script into ordinary commands.
//!
//! A lock script compares a key with a token, and then deletes the key or extends its expiry. A
//! table can therefore describe the script completely: one effect, and one return value for each
//! state of the lock.

use crate::bytes::Key;
use crate::call::{Call, Parsed};
use crate::command::{Expiry, Only, Read, Returns, Set, When, Write};
use crate::reply::Reply;

use super::counter;
use super::recognise::evaluate;
use super::tokens::{Token, tokens};
use super::value::{Effect, Input, Recognised, Roles, Situation, State, Time};

const NO_LOCK: &str = "it does not compare a key with a token, and then delete or extend it";

#[derive(Debug)]
pub(super) struct Lock {
    key: Input,
    token: Input,
    positive: Option<Input>,
    table: Table,
    /// The table that applies instead if the given input equals the given text.
    switched: Option<(Input, String, Table)>,
}

#[derive(Debug)]
struct Table {
    effect: Effect,
    only: Only,
    returns: Returns,
}

impl Table {
    fn of(tokens: &[Token], is_switched: bool, roles: &mut Roles) -> Recognised<Table> {
        let mut row = |state| -> Recognised<_> {
            let mut situation = Situation {
                state,
                is_switched,
                roles,
                effect: None,
            };
            let reply = evaluate(tokens, &mut situation)?.reply()?;
            Ok((reply, situation.effect))
        };
        let missing = row(State::Missing)?;
        let foreign = row(State::Foreign)?;
        let held = row(State::Held)?;
        let for_ever = row(State::HeldForEver)?;
        let (effect, only) = match (held.1, for_ever.1) {
            (Some(effect), Some(same)) if effect == same => (effect, Only::Always),
            (Some(effect @ (Effect::Expire(_) | Effect::Prolong(_))), None) => (effect, Only::With),
            _ => return Err(NO_LOCK.into()),
        };
        let returns = Returns::Lock([missing.0, foreign.0, held.0, for_ever.0].into());
        Ok(Table {
            effect,
            only,
            returns,
        })
    }
}

impl Lock {
    pub(super) fn recognise(script: &[u8]) -> Recognised<Lock> {
        let tokens = tokens(script)
            .ok_or("it has tables, escapes or other syntax that lock scripts do not need")?;
        let mut roles = Roles::default();
        let table = Table::of(&tokens, false, &mut roles)?;
        let switched = match roles.switch.clone() {
            Some((input, text)) => Some((input, text, Table::of(&tokens, true, &mut roles)?)),
            None => None,
        };
        let (key, token) = roles.key.zip(roles.token).ok_or(NO_LOCK)?;
        Ok(Lock {
            key,
            token,
            positive: roles.positive,
            table,
            switched,
        })
    }

    /// Builds a transaction from commands that every store version supports. The first two report
    /// the state of the lock to [`translate`].
    pub(super) fn write(&self, call: &Call) -> Parsed<Write> {
        let key: Key = call.key(position(self.key, call)?);
        let value = call.bytes(position(self.token, call)?);
        millis(Time(1, self.positive), 1, call)?;
        let has = |input, text: &str| {
            position(input, call).is_ok_and(|at| call.arguments.at(at) == text.as_bytes())
        };
        let table = match &self.switched {
            Some((input, text, table)) if has(*input, text) => table,
            _ => &self.table,
        };
        let when = When::Equal(value.clone());
        let expire = |expiry, only, get| Write::Expire {
            key: key.clone(),
            expiry,
            when: when.clone(),
            only,
            get,
        };
        // An expiry is never earlier than itself, so this changes nothing and only compares the
        // token.
        let is_held = expire(Expiry::Keep, Only::Earlier, true);
        let change = match table.effect {
            Effect::Delete => Write::Delete {
                keys: vec![key.clone()],
                when,
            },
            Effect::Expire(time) => expire(
                call.expiry(millis(time, i64::MIN, call)?, "PX")?,
                table.only,
                false,
            ),
            Effect::Prolong(time) => {
                let millis = millis(time, 0, call)?;
                call.expiry(millis, "PX")?;
                expire(Expiry::Later(millis as u64), table.only, false)
            }
            Effect::Renew(time) => Write::Set(Set {
                key: key.clone(),
                value,
                expiry: call.expiry(millis(time, 1, call)?, "PX")?,
                when,
                get: false,
            }),
        };
        let left = Write::Read(Read::Expiry {
            key,
            in_seconds: false,
            since_1970: false,
        });
        Ok(Write::Transaction {
            watched: Vec::new(),
            steps: vec![left, is_held, change],
            script: Some(table.returns.clone()),
        })
    }
}

/// The position of an input among the arguments of `EVAL`.
pub(super) fn position(input: Input, call: &Call) -> Parsed<usize> {
    let keys = usize::try_from(call.integer(2)?);
    let keys = keys.map_err(|_| Reply::error("ERR Number of keys can't be negative"))?;
    let inputs = call.len() - 3;
    match input {
        _ if keys > inputs => Err(Reply::error(
            "ERR Number of keys can't be greater than number of args",
        )),
        Input::Key(index) if index < keys => Ok(3 + index),
        Input::Argument(index) if index < inputs - keys => Ok(3 + keys + index),
        _ => Err(Reply::error("ERR the script needs more keys or arguments")),
    }
}

fn millis(Time(factor, input): Time, least: i64, call: &Call) -> Parsed<i64> {
    let number = input.map_or(Ok(1), |input| call.integer(position(input, call)?))?;
    let millis = number.checked_mul(factor).filter(|millis| *millis >= least);
    millis.ok_or_else(|| call.invalid_time())
}

/// Replaces the replies of the commands that implement a script with the script's return value.
pub(crate) fn translate(write: &Write, reply: &mut Reply) {
    match (write, &mut *reply) {
        (Write::Once { write, .. }, _) => translate(write, reply),
        (
            Write::Transaction {
                script: Some(Returns::Lock(returns)),
                ..
            },
            Reply::Array(replies),
        ) => {
            let of = |state: State| &returns[state as usize];
            *reply = match &replies[..] {
                [.., error @ Reply::Error(_)] => error,
                [Reply::Integer(-2), ..] => of(State::Missing),
                [Reply::Integer(-1), Reply::Bytes(_), _] => of(State::HeldForEver),
                [_, Reply::Bytes(_), _] => of(State::Held),
                _ => of(State::Foreign),
            }
            .clone();
        }
        (
            Write::Transaction {
                script: Some(Returns::Counter),
                ..
            },
            Reply::Array(replies),
        ) => *reply = counter::result(replies),
        (Write::Transaction { steps, .. }, Reply::Array(replies)) => {
            steps
                .iter()
                .zip(replies)
                .for_each(|(step, reply)| translate(step, reply));
        }
        _ => {}
    }
}
