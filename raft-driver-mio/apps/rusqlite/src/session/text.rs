//! Searches the text of SQL. It cannot name a table or a function without spelling it out, so no
//! parser is needed. Unless a search says otherwise, it also finds a word in a string or a comment.

use std::iter::Peekable;

use crate::{Error, error::refuse};

/// Our own tables, and those that describe the file. The authorizer cannot guard them, because it
/// misses a table that only a `NATURAL JOIN` reads, and never sees a cached statement.
pub(crate) const RESERVED: &[&str] = &[
    "raft_progress",
    "raft_progress_probe",
    "raft_reset",
    "raft_engines",
    "raft_migrations",
    "raft_versions",
    "dbstat",
    "sqlite_dbpage",
];
/// These functions return what earlier statements have left on the connection.
pub(super) const COUNTERS: &[&str] = &["last_insert_rowid", "changes"];

/// The first of these names that the SQL contains as a whole word.
pub(crate) fn find<'a>(sql: &str, names: &[&'a str]) -> Option<&'a str> {
    let shortest = names.iter().map(|name| name.len()).min()?;
    let words = sql
        .as_bytes()
        .split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
    words
        .filter(|word| word.len() >= shortest)
        .find_map(|word| {
            names
                .iter()
                .copied()
                .find(|name| name.as_bytes().eq_ignore_ascii_case(word))
        })
}

/// Whether the SQL may call the function with this name in lower case. A column of that name does
/// not count.
pub(crate) fn calls(sql: &str, name: &str) -> bool {
    let is_operator = ["like", "glob", "regexp", "match"].contains(&name);
    let is_call = |rest: &str| {
        let rest = rest.trim_start_matches(['"', '`', ']']).trim_start();
        is_operator
            || ["(", "--", "/*"]
                .iter()
                .any(|opening| rest.starts_with(opening))
    };
    let sql = sql.to_ascii_lowercase();
    let starts_word = |start: usize| {
        !sql[..start]
            .ends_with(|character: char| character.is_ascii_alphanumeric() || character == '_')
    };
    sql.match_indices(name)
        .any(|(start, _)| starts_word(start) && is_call(&sql[start + name.len()..]))
}

/// Whether the SQL calls one of the [`COUNTERS`], other than in a string or a comment.
pub(crate) fn calls_counter(sql: &str, name: &str) -> bool {
    find(sql, &[name]).is_some() && is_called(&Vec::from_iter(tokens(sql)), name)
}

/// The counter that the statement reads before it can have written anything.
pub(crate) fn unset_counter(sql: &str) -> Option<&'static str> {
    find(sql, COUNTERS)?;
    let early = tokens(sql).take_while(|token| !token.eq_ignore_ascii_case("returning"));
    let early = Vec::from_iter(early);
    // A later row of `VALUES` sees the rowid of the previous one.
    let first_row = early.windows(3).position(|three| three == [")", ",", "("]);
    let early = &early[..first_row.unwrap_or(early.len())];
    COUNTERS
        .iter()
        .copied()
        .find(|counter| is_called(early, counter))
}

fn is_called(tokens: &[&str], name: &str) -> bool {
    tokens
        .windows(3)
        .any(|three| unquote(three[0]).eq_ignore_ascii_case(name) && three[1..] == ["(", ")"])
}

fn unquote(name: &str) -> &str {
    name.trim_matches(['"', '`', '[', ']'])
}

/// The table of a statement that begins with `UPDATE` or `DELETE`.
pub(super) fn changed_table(sql: &str) -> Option<&str> {
    const BEFORE_NAME: [&str; 12] = [
        ";", "update", "delete", "from", "or", "abort", "fail", "ignore", "replace", "rollback",
        "main", ".",
    ];
    let is_name = |token: &&str| {
        !BEFORE_NAME
            .iter()
            .any(|keyword| keyword.eq_ignore_ascii_case(token))
    };
    begins_with(sql, &["update", "delete"]).then(|| tokens(sql).map(unquote).find(is_name))?
}

/// The tokens after the first occurrence of a keyword that SQLite allows as no name, except for
/// that of a parameter.
pub(super) fn after_keyword<'a>(
    sql: &'a str,
    keyword: &str,
) -> Option<impl Iterator<Item = &'a str>> {
    let mut rest = tokens(sql);
    while let Some(token) = rest.next() {
        if matches!(token, ":" | "@" | "#") {
            rest.next();
        } else if token.eq_ignore_ascii_case(keyword) {
            return Some(rest);
        }
    }
    None
}

/// The table of an `INSERT` or a `REPLACE`, without its quotes.
pub(super) fn inserted_table(sql: &str) -> Option<String> {
    let mut rest = after_keyword(sql, "into")?.peekable();
    let name = read_name(&mut rest)?;
    if rest.next() == Some(".") {
        return read_name(&mut rest);
    }
    Some(name)
}

fn read_name<'a>(tokens: &mut Peekable<impl Iterator<Item = &'a str>>) -> Option<String> {
    let first = tokens.next()?;
    let Some(quote) = first
        .chars()
        .next()
        .filter(|first| "\"'`[".contains(*first))
    else {
        return Some(first.into());
    };
    let mut name = String::from(first.get(1..first.len() - 1)?);
    // Each further piece begins with the second half of a doubled quote.
    while let Some(piece) = tokens.next_if(|token| token.starts_with(quote)) {
        name.push_str(piece.get(..piece.len() - 1)?);
    }
    Some(name)
}

/// Whether the SQL may have a conflict clause or a `RAISE` that ends the transaction.
pub(super) fn may_roll_back(sql: &str) -> bool {
    find(sql, &["rollback"]).is_some()
}

/// Whether the last thing before the statement's semicolon is a comment without a closing `*/`.
pub(super) fn ends_with_open_comment(sql: &str) -> bool {
    let last = pieces(sql).filter(|piece| *piece != ";").last();
    last.is_some_and(|piece| {
        piece.starts_with("--")
            || piece
                .strip_prefix("/*")
                .is_some_and(|comment| !comment.ends_with("*/"))
    })
}

/// The words, strings, quoted names and punctuation of the SQL.
pub(super) fn tokens(sql: &str) -> impl Iterator<Item = &str> {
    pieces(sql).filter(|piece| !piece.starts_with("--") && !piece.starts_with("/*"))
}

/// The tokens and the comments. A string with a doubled quote comes as two pieces.
fn pieces(mut sql: &str) -> impl Iterator<Item = &str> {
    const PAIRS: [(&str, &str); 6] = [
        ("--", "\n"),
        ("/*", "*/"),
        ("'", "'"),
        ("\"", "\""),
        ("`", "`"),
        ("[", "]"),
    ];
    let is_in_word = |character: char| {
        character.is_ascii_alphanumeric()
            || character == '_'
            || character == '$'
            || !character.is_ascii()
    };
    std::iter::from_fn(move || {
        sql = sql.trim_start_matches(|character: char| {
            character.is_whitespace() || character == '\u{feff}'
        });
        let length = match PAIRS.iter().find(|pair| sql.starts_with(pair.0)) {
            Some((open, close)) => sql[open.len()..]
                .find(close)
                .map(|length| open.len() + length + close.len()),
            None => sql
                .find(|character| !is_in_word(character))
                .map(|length| length.max(1)),
        };
        let piece;
        (piece, sql) = sql.split_at(length.unwrap_or(sql.len()));
        (!piece.is_empty()).then_some(piece)
    })
}

/// The step limit does not cover all of compiling, which can take quadratic time, so the length has
/// a limit too.
pub(super) fn check(sql: &str, limit: usize) -> Result<(), Error> {
    if sql.len() > limit {
        return refuse(format!(
            "the SQL is longer than {} KiB: split it, or pass its values as parameters",
            limit >> 10
        ));
    }
    if sql.contains('\0') {
        return refuse(
            "the SQL contains a zero byte: save it as UTF-8, and pass such values as parameters",
        );
    }
    if begins_with(sql, &["explain"]) {
        return refuse("the rows of EXPLAIN differ between members: use `query`");
    }
    match find(sql, RESERVED) {
        Some(name) => refuse(format!(
            "the name {name} is reserved in a write: use another name, or pass the text as a parameter"
        )),
        None => Ok(()),
    }
}

/// Whether a statement is empty, or begins with `DELETE` or `DROP`.
pub(crate) fn only_deletes(sql: &str) -> bool {
    first_word(sql).is_none() || begins_with(sql, &["delete", "drop"])
}

pub(crate) fn analyzes(sql: &str) -> bool {
    begins_with(sql, &["analyze"])
}

pub(super) fn begins_with(sql: &str, words: &[&str]) -> bool {
    first_word(sql).is_some_and(|first| words.iter().any(|word| word.eq_ignore_ascii_case(first)))
}

fn first_word(sql: &str) -> Option<&str> {
    tokens(sql).find(|token| *token != ";")
}
