//! The tokenizer for scripts. It drops whitespace, quotes and comments.

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Token<'a> {
    /// A keyword, a name or an operator.
    Word(&'a str),
    Text(&'a str),
    Number(i64),
}

/// Longer operators come first, so that `==` is not read as two `=`.
const SYMBOLS: [&str; 17] = [
    "==", "~=", "<=", ">=", "<", ">", "=", "(", ")", "[", "]", ",", ".", ";", "+", "-", "*",
];

/// Returns `None` if the script contains a token that lock scripts do not need.
pub(super) fn tokens(script: &[u8]) -> Option<Vec<Token<'_>>> {
    let mut rest = std::str::from_utf8(script)
        .ok()?
        .trim_start_matches('\u{feff}');
    let mut tokens = Vec::new();
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    loop {
        rest = rest.trim_ascii_start();
        let Some(first) = rest.chars().next() else {
            return Some(tokens);
        };
        let token;
        if let Some(comment) = rest.strip_prefix("--") {
            rest = match long_bracket(comment) {
                Some(end) => comment.split_once(&end)?.1,
                None => {
                    comment.trim_start_matches(|character| character != '\n' && character != '\r')
                }
            };
            continue;
        } else if let Some(end) = long_bracket(rest) {
            (token, rest) = text(&rest[end.len()..], &end)?;
        } else if first == '"' || first == '\'' {
            (token, rest) = text(&rest[1..], &rest[..1])?;
        } else if is_word(first) {
            let word;
            (word, rest) = rest.split_at(
                rest.find(|character| !is_word(character))
                    .unwrap_or(rest.len()),
            );
            token = if first.is_ascii_digit() {
                // Lua rounds longer numbers.
                Token::Number(word.parse().ok().filter(|_| word.len() < 15)?)
            } else {
                Token::Word(word)
            };
        } else {
            let sign = SYMBOLS.into_iter().find(|sign| rest.starts_with(sign))?;
            token = Token::Word(sign);
            rest = &rest[sign.len()..];
        }
        tokens.push(token);
    }
}

/// If `text` starts with a long bracket such as `[[` or `[=[`, returns the matching closing
/// bracket.
fn long_bracket(text: &str) -> Option<String> {
    let inner = text.strip_prefix('[')?;
    let rest = inner.trim_start_matches('=');
    rest.starts_with('[')
        .then(|| format!("]{}]", &inner[..inner.len() - rest.len()]))
}

fn text<'a>(rest: &'a str, end: &str) -> Option<(Token<'a>, &'a str)> {
    let (text, rest) = rest.split_once(end)?;
    (!text.contains(['\\', '\n', '\r'])).then_some((Token::Text(text), rest))
}
