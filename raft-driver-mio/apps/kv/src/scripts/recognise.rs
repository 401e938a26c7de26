//! Evaluates a script symbolically for one state of the lock.
//!
//! The supported subset of Lua has conditions, local variables and a few calls. It has no loops,
//! tables or functions, so each token is read only once.

use super::tokens::Token;
use super::value::{Input, Recognised, Situation, Value};

/// The maximum nesting depth of blocks and expressions, and the maximum number of local variables.
const MAX_DEPTH: usize = 32;

/// The binary operators, from the lowest precedence to the highest.
const OPERATORS: [&[&str]; 5] = [
    &["or"],
    &["and"],
    &["==", "~=", "<", ">", "<=", ">="],
    &["+"],
    &["*"],
];

const COMMANDS: [&str; 11] = [
    "get", "exists", "ttl", "pttl", "del", "unlink", "expire", "pexpire", "set", "setex", "psetex",
];

/// Returns the result of the script, and records its effect in `situation`.
pub(super) fn evaluate<'a>(
    tokens: &'a [Token<'a>],
    situation: &mut Situation,
) -> Recognised<Value<'a>> {
    let mut reader = Reader {
        tokens,
        situation,
        locals: Vec::new(),
        result: None,
        depth: 0,
    };
    reader.block(true)?;
    match reader.tokens {
        [] => Ok(reader.result.unwrap_or(Value::Nil)),
        _ => Err(reader.unexpected()),
    }
}

/// A recursive-descent evaluator. The `runs` parameter of its methods is false inside a branch that
/// is parsed but not taken.
struct Reader<'a, 's, 'r> {
    tokens: &'a [Token<'a>],
    situation: &'s mut Situation<'r>,
    locals: Vec<(&'a str, Value<'a>)>,
    result: Option<Value<'a>>,
    depth: usize,
}

impl<'a> Reader<'a, '_, '_> {
    fn sees(&self, word: &str) -> bool {
        matches!(self.tokens.first(), Some(Token::Word(next)) if next.eq_ignore_ascii_case(word))
    }

    fn skips(&mut self, word: &str) -> bool {
        self.sees(word) && self.tokens.split_off_first().is_some()
    }

    fn expect(&mut self, word: &str) -> Recognised<()> {
        self.skips(word)
            .then_some(())
            .ok_or_else(|| self.unexpected())
    }

    fn unexpected(&self) -> String {
        match self.tokens.first() {
            Some(Token::Word(word)) => format!("it has `{word:.32}`"),
            Some(_) => "it has a misplaced constant".into(),
            None => "it is incomplete".into(),
        }
    }

    fn descend(&mut self) -> Recognised<()> {
        self.depth += 1;
        match self.depth.max(self.locals.len()) {
            ..=MAX_DEPTH => Ok(()),
            _ => Err("it is too complex".into()),
        }
    }

    fn local(&self, name: &str) -> Option<usize> {
        self.locals.iter().rposition(|(local, _)| *local == name)
    }

    fn ends_block(&self) -> bool {
        self.tokens.is_empty()
            || ["end", "else", "elseif"]
                .iter()
                .any(|keyword| self.sees(keyword))
    }

    fn block(&mut self, runs: bool) -> Recognised<()> {
        self.descend()?;
        let outer = self.locals.len();
        while !self.ends_block() {
            let runs = runs && self.result.is_none();
            if self.skips("return") {
                let is_empty = self.ends_block() || self.sees(";");
                let value = if is_empty {
                    Value::Nil
                } else {
                    self.expression(0, runs)?
                };
                self.result = self.result.or(runs.then_some(value));
                self.skips(";");
                break;
            }
            self.statement(runs)?;
            self.skips(";");
        }
        self.locals.truncate(outer);
        self.depth -= 1;
        Ok(())
    }

    fn statement(&mut self, runs: bool) -> Recognised<()> {
        if self.skips("if") {
            return self.branches(runs);
        }
        let is_new = self.skips("local");
        match self.tokens {
            [Token::Word(name), Token::Word("="), rest @ ..]
                if is_new || self.local(name).is_some() =>
            {
                self.tokens = rest;
                let value = self.expression(0, runs)?;
                match self.local(name).filter(|_| !is_new) {
                    None => self.locals.push((name, value)),
                    Some(position) if runs => self.locals[position].1 = value,
                    Some(_) => {}
                }
                Ok(())
            }
            [_, Token::Word("."), ..] if !is_new => {
                self.expression(OPERATORS.len(), runs).map(drop)
            }
            _ => Err(self.unexpected()),
        }
    }

    fn branches(&mut self, mut runs: bool) -> Recognised<()> {
        loop {
            let holds = truth(self.expression(0, runs)?, runs)?;
            self.expect("then")?;
            self.block(runs && holds)?;
            runs &= !holds;
            if !self.skips("elseif") {
                break;
            }
        }
        if self.skips("else") {
            self.block(runs)?;
        }
        self.expect("end")
    }

    /// Evaluates an expression whose operators have precedence `level` or higher.
    fn expression(&mut self, level: usize, runs: bool) -> Recognised<Value<'a>> {
        let Some(signs) = OPERATORS.get(level) else {
            self.descend()?;
            let value = self.operand(runs);
            self.depth -= 1;
            return value;
        };
        let mut left = self.expression(level + 1, runs)?;
        while let Some(&sign) = signs.iter().find(|sign| self.skips(sign)) {
            let is_logic = matches!(sign, "and" | "or");
            let runs = runs && (!is_logic || truth(left, runs)? == (sign == "and"));
            let right = self.expression(level + 1, runs)?;
            left = match (runs, is_logic) {
                (false, _) => left,
                (true, true) => right,
                (true, false) => self.situation.operate(left, sign, right)?,
            };
        }
        Ok(left)
    }

    fn operand(&mut self, runs: bool) -> Recognised<Value<'a>> {
        let word = match self.tokens.split_off_first().ok_or("it is incomplete")? {
            Token::Number(number) => return Ok(Value::Number(*number)),
            Token::Text(text) => return Ok(Value::Text(text)),
            Token::Word(word) => word,
        };
        if let Some(position) = self.local(word) {
            return Ok(self.locals[position].1);
        }
        Ok(match word.to_ascii_lowercase().as_str() {
            "nil" => Value::Nil,
            "true" => Value::Bool(true),
            "false" => Value::Bool(false),
            "not" => Value::Bool(!truth(self.expression(OPERATORS.len(), runs)?, runs)?),
            "-" => Value::Number(-self.number()?),
            "keys" => Value::Input(Input::Key(self.index()?)),
            "argv" => Value::Input(Input::Argument(self.index()?)),
            "(" => {
                let value = self.expression(0, runs)?;
                self.expect(")")?;
                value
            }
            "redis" | "server" => self.call(runs)?,
            name @ ("tonumber" | "tostring") => match (name, &self.arguments(runs)?[..]) {
                ("tonumber", [Value::Input(input)]) => Value::Scaled(*input, 1),
                (
                    "tonumber",
                    [
                        number @ (Value::Number(_)
                        | Value::Scaled(..)
                        | Value::Left(_)
                        | Value::Prolonged(_)),
                    ],
                ) => *number,
                _ if !runs => Value::Nil,
                ("tostring", [input @ Value::Input(_)]) => *input,
                _ => {
                    return Err(format!(
                        "it calls `{name}` on something other than an argument"
                    ));
                }
            },
            _ => return Err(format!("it has `{word:.32}`")),
        })
    }

    fn number(&mut self) -> Recognised<i64> {
        let [Token::Number(number), rest @ ..] = self.tokens else {
            return Err(self.unexpected());
        };
        self.tokens = rest;
        Ok(*number)
    }

    fn index(&mut self) -> Recognised<usize> {
        self.expect("[")?;
        let index = usize::try_from(self.number()? - 1);
        self.expect("]")?;
        index.map_err(|_| "it has the index 0".into())
    }

    fn arguments(&mut self, runs: bool) -> Recognised<Vec<Value<'a>>> {
        self.expect("(")?;
        let mut arguments = vec![self.expression(0, runs)?];
        while self.skips(",") {
            arguments.push(self.expression(0, runs)?);
        }
        self.expect(")")?;
        Ok(arguments)
    }

    fn call(&mut self, runs: bool) -> Recognised<Value<'a>> {
        self.expect(".")?;
        let mut functions = ["call", "pcall", "status_reply", "error_reply"].into_iter();
        let function = functions
            .find(|function| self.skips(function))
            .ok_or_else(|| self.unexpected())?;
        match (function, &self.arguments(runs)?[..]) {
            ("status_reply", [Value::Text(text)]) => Ok(Value::Status(text)),
            ("error_reply", [Value::Text(text)]) => Ok(Value::Error(text)),
            ("call" | "pcall", [Value::Text(name), arguments @ ..]) => {
                match COMMANDS
                    .iter()
                    .find(|command| command.eq_ignore_ascii_case(name))
                {
                    Some(command) if runs => self.situation.call(command, arguments),
                    Some(_) => Ok(Value::Nil),
                    None => Err(format!("it calls `{name:.32}`")),
                }
            }
            _ => Err(format!("it has `{function}` without a constant")),
        }
    }
}

/// The truth value of a condition. Testing an input is rejected: it is false only if the caller
/// omits it, which no situation models.
fn truth(value: Value, runs: bool) -> Recognised<bool> {
    match value {
        Value::Input(_) | Value::Scaled(..) if runs => Err("it has optional arguments".into()),
        value => Ok(value.is_true()),
    }
}
