//! Glob patterns for keys and channels, such as `user:[0-9]*`.

use crate::budget::{Budget, TOO_MUCH_WORK};
use crate::reply::Refused;

/// Whether `pattern` matches `text`. The work can grow with the product of their lengths, so it is
/// limited. The limit is sufficient for any pattern and text of a kilobyte each.
pub(crate) fn matches(pattern: &[u8], text: &[u8], budget: &mut Budget) -> Result<bool, Refused> {
    let max_steps = if budget.is_limited() {
        2_000_000 + 16 * text.len() as u64
    } else {
        u64::MAX
    };
    let mut steps = 0;
    let is_match = compare(pattern, text, &mut steps, max_steps);
    budget.work(steps)?;
    is_match.ok_or_else(|| budget.refuse(TOO_MUCH_WORK))
}

/// Returns `None` if the comparison needs more than `max_steps`.
fn compare(pattern: &[u8], text: &[u8], steps: &mut u64, max_steps: u64) -> Option<bool> {
    let mut pattern = pattern;
    let mut text = text;
    // The backtracking point: the pattern after the last `*`, and the text that this `*` has not
    // consumed.
    let mut retry: Option<(&[u8], &[u8])> = None;
    while *steps < max_steps {
        *steps += 1;
        if let Some(rest) = pattern.strip_prefix(b"*") {
            if rest.is_empty() {
                return Some(true);
            }
            pattern = rest;
            retry = Some((rest, text));
            continue;
        }
        let Some((&byte, behind)) = text.split_first() else {
            return Some(pattern.is_empty());
        };
        if let Some(rest) = match_one(pattern, byte, steps) {
            pattern = rest;
            text = behind;
            continue;
        }
        // Backtrack, and let the `*` consume one more byte.
        let Some((rest, [_, left @ ..])) = retry else {
            return Some(false);
        };
        pattern = rest;
        text = left;
        retry = Some((rest, left));
    }
    None
}

/// Matches one byte. Returns the rest of the pattern.
fn match_one<'a>(pattern: &'a [u8], byte: u8, steps: &mut u64) -> Option<&'a [u8]> {
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', class @ ..] => {
            let (is_match, rest) = match_class(class, byte, steps);
            is_match.then_some(rest)
        }
        [b'\\', escaped, rest @ ..] => (*escaped == byte).then_some(rest),
        [plain, rest @ ..] => (*plain == byte).then_some(rest),
        [] => None,
    }
}

/// Matches a character class, whose opening bracket has been consumed. The closing bracket may be
/// missing. Also returns the rest of the pattern.
fn match_class<'a>(class: &'a [u8], byte: u8, steps: &mut u64) -> (bool, &'a [u8]) {
    let (is_negated, mut class) = match class.strip_prefix(b"^") {
        Some(rest) => (true, rest),
        None => (false, class),
    };
    let mut is_in = false;
    loop {
        *steps += 1;
        class = match class {
            [] => break,
            [b']', rest @ ..] => {
                class = rest;
                break;
            }
            [b'\\', escaped, rest @ ..] => {
                is_in |= *escaped == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                is_in |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [plain, rest @ ..] => {
                is_in |= *plain == byte;
                rest
            }
        };
    }
    (is_in != is_negated, class)
}

/// An element of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Token {
    Byte(u8),
    /// `?`, or a character class.
    One,
    /// `*`
    Many,
}

/// Splits a pattern into its elements. They match every text that the pattern matches, and more if
/// it has a character class.
pub(crate) fn tokens(mut pattern: &[u8]) -> impl Iterator<Item = Token> {
    std::iter::from_fn(move || {
        let (token, rest) = match pattern {
            [b'*', rest @ ..] => (Token::Many, rest),
            [b'?', rest @ ..] => (Token::One, rest),
            [b'[', class @ ..] => (Token::One, match_class(class, 0, &mut 0).1),
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (Token::Byte(*byte), rest),
            [] => return None,
        };
        pattern = rest;
        Some(token)
    })
}

/// The pattern that matches only `text`.
pub(crate) fn escape(text: &[u8]) -> Vec<u8> {
    let mut pattern = Vec::with_capacity(text.len() + 1);
    for &byte in text {
        if b"*?[\\".contains(&byte) {
            pattern.push(b'\\');
        }
        pattern.push(byte);
    }
    pattern
}
