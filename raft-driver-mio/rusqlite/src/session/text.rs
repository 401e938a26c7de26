//! Searches the text of SQL. It cannot name a table or a function without spelling it out, so no parser is needed. A word in a string or a
//! comment is found too.

use crate::{Error, error::refuse};

/// Our own tables, and those that describe the file. The authorizer cannot guard them, because it misses a table that only a
/// `NATURAL JOIN` reads, and never sees a cached statement.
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
    let shortest = names.iter().map(|it| it.len()).min()?;
    let words = sql
        .as_bytes()
        .split(|it| !it.is_ascii_alphanumeric() && *it != b'_');
    words.filter(|it| it.len() >= shortest).find_map(|word| {
        names
            .iter()
            .copied()
            .find(|it| it.as_bytes().eq_ignore_ascii_case(word))
    })
}

/// Whether the SQL may call the function with this name in lower case. A column of that name does not count.
pub(crate) fn calls(sql: &str, name: &str) -> bool {
    let is_operator = ["like", "glob", "regexp", "match"].contains(&name);
    let is_call = |rest: &str| {
        let rest = rest.trim_start_matches(['"', '`', ']']).trim_start();
        is_operator || ["(", "--", "/*"].iter().any(|it| rest.starts_with(it))
    };
    let sql = sql.to_ascii_lowercase();
    let starts_word =
        |start: usize| !sql[..start].ends_with(|it: char| it.is_ascii_alphanumeric() || it == '_');
    sql.match_indices(name)
        .any(|(start, _)| starts_word(start) && is_call(&sql[start + name.len()..]))
}

/// The step limit does not cover all of compiling, which can take quadratic time, so the length has a limit too.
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
    if begins_with(sql, "explain") {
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
    skip_comments(sql).is_empty() || begins_with(sql, "delete") || begins_with(sql, "drop")
}

pub(crate) fn analyzes(sql: &str) -> bool {
    let mut words = skip_comments(sql).split(|it: char| !it.is_alphanumeric() && it != '_');
    words
        .next()
        .is_some_and(|it| it.eq_ignore_ascii_case("analyze"))
}

fn begins_with(sql: &str, word: &str) -> bool {
    skip_comments(sql)
        .get(..word.len())
        .is_some_and(|it| it.eq_ignore_ascii_case(word))
}

fn skip_comments(sql: &str) -> &str {
    let is_blank = |it: char| it.is_whitespace() || it == ';' || it == '\u{feff}';
    let mut rest = sql.trim_start_matches(is_blank);
    while let Some((start, end)) = [("--", "\n"), ("/*", "*/")]
        .into_iter()
        .find(|it| rest.starts_with(it.0))
    {
        let after = rest[start.len()..].split_once(end).map_or("", |it| it.1);
        rest = after.trim_start_matches(is_blank);
    }
    rest
}
