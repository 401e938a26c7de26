//! Symbolic values: what a script's expressions evaluate to for one state of the lock, while its
//! keys and arguments are unknown.

use crate::reply::Reply;

/// The error is the reason for rejecting the script.
pub(super) type Recognised<T> = Result<T, String>;

/// The states of a lock that a lock script can distinguish.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum State {
    Missing,
    Foreign,
    Held,
    HeldForEver,
}

/// `KEYS[n]` or `ARGV[n]`
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Input {
    Key(usize),
    Argument(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Value<'a> {
    Nil,
    Bool(bool),
    Number(i64),
    Text(&'a str),
    Status(&'a str),
    Error(&'a str),
    Input(Input),
    /// An input as a number, times a factor.
    Scaled(Input, i64),
    /// The value of the lock.
    Stored,
    /// The lock's remaining time to live, in units of this many milliseconds.
    Left(i64),
    /// The remaining time to live in milliseconds, plus an input.
    Prolonged(Input),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Effect {
    Delete,
    Expire(Time),
    Prolong(Time),
    /// Sets the same value again, with an expiry.
    Renew(Time),
}

/// A duration in milliseconds: a constant, multiplied by an input if there is one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Time(pub(super) i64, pub(super) Option<Input>);

/// What a script uses its inputs for. This must be the same in all situations.
#[derive(Debug, Default)]
pub(super) struct Roles {
    pub(super) key: Option<Input>,
    pub(super) token: Option<Input>,
    /// An input that selects a branch when it equals this text.
    pub(super) switch: Option<(Input, String)>,
    /// An input that the script compares with 0. A call is rejected unless the input is positive.
    pub(super) positive: Option<Input>,
}

pub(super) struct Situation<'r> {
    pub(super) state: State,
    pub(super) is_switched: bool,
    pub(super) roles: &'r mut Roles,
    pub(super) effect: Option<Effect>,
}

impl Value<'_> {
    pub(super) fn is_true(self) -> bool {
        !matches!(self, Value::Nil | Value::Bool(false))
    }

    pub(super) fn reply(self) -> Recognised<Reply> {
        Ok(match self {
            Value::Nil | Value::Bool(false) => Reply::Nil,
            Value::Bool(true) => Reply::Integer(1),
            Value::Number(number) => Reply::Integer(number),
            // Constants do not count towards the reply size limit, so they must be short.
            Value::Text(text) | Value::Status(text) | Value::Error(text) if text.len() > 128 => {
                return Err("it returns a long text".into());
            }
            Value::Text(text) => Reply::text(text),
            Value::Status(text) => Reply::Status(text.to_owned().into()),
            Value::Error(text) if text.contains(' ') => Reply::Error(text.to_owned().into()),
            Value::Error(text) => Reply::Error(format!("ERR {text}").into()),
            _ => return Err("it returns something other than a constant".into()),
        })
    }

    fn time(self, unit: i64) -> Recognised<Time> {
        let (number, input) = match self {
            Value::Number(number) => (Some(number), None),
            Value::Text(text) => (crate::request::integer(text.as_bytes()), None),
            Value::Input(input) => (Some(1), Some(input)),
            Value::Scaled(input, factor) => (Some(factor), Some(input)),
            _ => (None, None),
        };
        let millis = number.and_then(|number| number.checked_mul(unit));
        Ok(Time(
            millis.ok_or("its expiry is neither a number nor an argument")?,
            input,
        ))
    }
}

impl Situation<'_> {
    fn is_held(&self) -> bool {
        matches!(self.state, State::Held | State::HeldForEver)
    }

    pub(super) fn operate<'a>(
        &mut self,
        left: Value<'a>,
        sign: &str,
        right: Value<'a>,
    ) -> Recognised<Value<'a>> {
        use Value::{Bool, Input, Left, Number, Prolonged, Scaled};
        Ok(match (left, sign, right) {
            (_, "==", _) => Bool(self.is_equal(left, right)?),
            (_, "~=", _) => Bool(!self.is_equal(left, right)?),
            (_, ">", _) => self.operate(right, "<", left)?,
            (_, ">=", _) => Bool(!self.operate(left, "<", right)?.is_true()),
            (_, "<=", _) => Bool(!self.operate(right, "<", left)?.is_true()),
            (Number(left), "<", Number(right)) => Bool(left < right),
            (Number(0), "<", Scaled(input, 1..) | Prolonged(input)) => {
                assign(&mut self.roles.positive, input, "time")?;
                Bool(true)
            }
            (Left(_), "<", Number(..=0)) => Bool(false),
            (Number(..0), "<", Left(_)) => Bool(true),
            (Input(input) | Scaled(input, 1), "*", Number(factor))
            | (Number(factor), "*", Input(input) | Scaled(input, 1)) => Scaled(input, factor),
            (Input(input) | Scaled(input, 1), "+", Left(1))
            | (Left(1), "+", Input(input) | Scaled(input, 1)) => Prolonged(input),
            _ => return Err(format!("it computes with `{sign}`")),
        })
    }

    fn is_equal<'a>(&mut self, left: Value<'a>, right: Value<'a>) -> Recognised<bool> {
        use Value::{Bool, Input, Left, Nil, Number, Stored, Text};
        match (left, right) {
            (Stored, Input(token)) | (Input(token), Stored) => {
                assign(&mut self.roles.token, token, "token")?;
                Ok(self.is_held())
            }
            (Input(input), Text(text)) | (Text(text), Input(input)) => {
                assign(&mut self.roles.switch, (input, text.into()), "option")?;
                Ok(self.is_switched)
            }
            (Input(_) | Value::Scaled(..), Nil) | (Nil, Input(_) | Value::Scaled(..)) => {
                Err("it has optional arguments".into())
            }
            (Left(_), Number(..0)) | (Number(..0), Left(_)) => Ok(false),
            (Nil | Bool(_), _) | (_, Nil | Bool(_)) | (Number(_), Number(_)) => Ok(left == right),
            _ => Err("it compares something other than the lock and its token".into()),
        }
    }

    /// `redis.call(command, ...)`
    pub(super) fn call<'a>(
        &mut self,
        command: &str,
        arguments: &[Value<'a>],
    ) -> Recognised<Value<'a>> {
        let [Value::Input(key), rest @ ..] = arguments else {
            return Err("its key does not come from KEYS or ARGV".into());
        };
        assign(&mut self.roles.key, *key, "key")?;
        if self.effect.is_some() {
            return Err("it calls another command after changing the lock".into());
        }
        let unit = |name: &str| {
            if name.starts_with(['p', 'P']) {
                1
            } else {
                1_000
            }
        };
        let is_token = |value: Value| {
            value == Value::Stored || Some(value) == self.roles.token.map(Value::Input)
        };
        let is = |word: &str, name| word.eq_ignore_ascii_case(name);
        let effect = match (command, rest, self.state) {
            ("get", [], State::Missing) => return Ok(Value::Bool(false)),
            ("get", [], _) => return Ok(Value::Stored),
            ("exists", [], state) => return Ok(Value::Number((state != State::Missing).into())),
            _ if !self.is_held() => {
                return Err(format!(
                    "it calls `{command}` on a lock that it does not hold"
                ));
            }
            ("ttl" | "pttl", [], State::Held) => return Ok(Value::Left(unit(command))),
            ("ttl" | "pttl", [], _) => return Ok(Value::Number(-1)),
            ("del" | "unlink", [], _) => Effect::Delete,
            ("pexpire", [Value::Prolonged(input)], _) => Effect::Prolong(Time(1, Some(*input))),
            ("expire" | "pexpire", [time], _) => Effect::Expire(time.time(unit(command))?),
            ("setex" | "psetex", [time, value], _) if is_token(*value) => {
                Effect::Renew(time.time(unit(command))?)
            }
            ("set", [value, options @ ..], _) if is_token(*value) => {
                let mut options = options.to_vec();
                options.retain(|value| !matches!(value, Value::Text(word) if is(word, "xx")));
                match options[..] {
                    [Value::Text(word), time] if is(word, "px") || is(word, "ex") => {
                        Effect::Renew(time.time(unit(word))?)
                    }
                    _ => return Err("it calls `set` without a plain expiry".into()),
                }
            }
            _ => return Err(format!("it calls `{command}` with other arguments")),
        };
        self.effect = Some(effect);
        Ok(match effect {
            Effect::Renew(_) => Value::Status("OK"),
            _ => Value::Number(1),
        })
    }
}

fn assign<T: PartialEq>(role: &mut Option<T>, input: T, name: &str) -> Recognised<()> {
    if role.as_ref().is_some_and(|known| *known != input) {
        return Err(format!("it has more than one {name}"));
    }
    *role = Some(input);
    Ok(())
}
