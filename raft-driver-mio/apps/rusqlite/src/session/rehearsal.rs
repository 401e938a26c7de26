//! Tries the pending migrations on a copy of the schema without rows, before any of them is
//! proposed.
//!
//! A script that has run cannot be edited. So it must not leave a definition that SQLite accepts,
//! but that fails the writes which use it. Only the proposer checks this, so no entry in a log
//! changes its result.

use std::collections::BTreeMap;
use std::mem;

use rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY;
use rusqlite::{Connection, Result, params_from_iter};

use super::state::{Mode, Run};
use super::{Guarded, functions, migration, schema};
use crate::command::{CHANGES_REVISION, FIRST_REVISION, Inputs, REVISION, TEMP_REVISION};
use crate::{Error, Procedure, error::refuse, store::select};

/// Creates SQLite's own tables, which a script may edit.
const INTERNAL_TABLES: &str = "CREATE TABLE main.raft_reset(k INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE main.raft_reset; ANALYZE main";
/// The tables, and the views that have a trigger.
const WRITABLE: &str = r"SELECT name FROM pragma_table_list WHERE schema = 'main' AND name NOT LIKE 'sqlite\_%' ESCAPE '\'
    AND (type = 'table' OR type = 'view' AND name COLLATE NOCASE IN (SELECT tbl_name FROM sqlite_schema WHERE type = 'trigger'))
    ORDER BY name";
const ASSIGNMENTS: &str = r#"SELECT group_concat(format('"%w" = NULL', name)) FROM pragma_table_xinfo(?) WHERE hidden = 0"#;

/// What a script has used.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) creates_temp_table: bool,
    pub(super) creates_rtree: bool,
    pub(super) reads_changes: bool,
}

/// What the proposal of a script depends on.
#[derive(Clone, Copy)]
pub(crate) struct Rehearsed {
    pub(crate) revision: u32,
    pub(crate) creates_rtree: bool,
}

/// A write that would fail, and why.
#[derive(PartialEq)]
struct Fault {
    write: String,
    reason: String,
}

/// One instruction of SQLite's virtual machine.
struct Instruction {
    address: u32,
    opcode: String,
    p1: i64,
    p2: i64,
    text: String,
}

pub(crate) fn definitions(db: &Connection) -> Result<Vec<String>> {
    select(db, schema::OBJECTS, |row| row.get(2))
}

/// A script can fail here only because the rows are missing. So unless it breaks a rule, the result
/// ends with that script, and the real run decides.
pub(crate) fn rehearse<P: Procedure>(
    definitions: &[String],
    scripts: &[(u32, String)],
) -> Result<Vec<Rehearsed>, Error> {
    let copy = Guarded::<P>::scratch()?;
    copy.db.execute_batch(INTERNAL_TABLES)?;
    // This fails for our own tables, which it already has.
    definitions.iter().for_each(|sql| _ = copy.try_script(sql));
    let known = copy.faults()?;
    let mut rehearsed = Vec::new();
    let mut failure = None;
    for (number, script) in scripts {
        let (result, findings) = copy.run_without_rows(script);
        let result = result.and_then(|()| migration::check_virtual_tables(&copy.db));
        let has = |sql| copy.db.prepare(sql)?.exists([]);
        let revision = match findings {
            Findings {
                creates_temp_table: true,
                ..
            } => TEMP_REVISION,
            Findings {
                reads_changes: true,
                ..
            } if has(schema::VIRTUAL_TABLES)? => CHANGES_REVISION,
            _ => FIRST_REVISION,
        };
        rehearsed.push(Rehearsed {
            revision,
            creates_rtree: findings.creates_rtree,
        });
        match result.map_err(|error| error.within(format_args!("migration {number}"))) {
            Ok(()) => {}
            Err(error @ Error::Refused(_)) => return Err(error),
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    match (first_new(&copy.faults()?, &known), failure) {
        (None, _) => Ok(rehearsed),
        (Some(_), Some(error)) => Err(error),
        (Some(Fault { write, reason }), None) => refuse(format!(
            "no migration has run, because {write} would fail afterwards: {reason}. Correct the default, constraint or trigger that causes this, \
            or append a script that removes it"
        )),
    }
}

/// A script may rename or rebuild a table that already has a fault, so only a greater number of
/// faults of one kind is new.
fn first_new<'a>(all: &'a [Fault], known: &[Fault]) -> Option<&'a Fault> {
    let count = |list: &[Fault], fault: &Fault| {
        list.iter()
            .filter(|other| other.kind() == fault.kind())
            .count()
    };
    let has_grown = |fault: &&Fault| count(all, fault) > count(known, fault);
    all.iter()
        .filter(has_grown)
        .min_by_key(|fault| known.contains(fault))
}

impl<P: Procedure> Guarded<P> {
    fn run_without_rows(&self, script: &str) -> (Result<(), Error>, Findings) {
        let (result, run) = self.try_with(
            Run {
                revision: REVISION,
                rehearsal: Some(Findings::default()),
                ..Run::default()
            },
            script,
        );
        (result, run.rehearsal.unwrap_or_default())
    }

    /// Compiles each kind of write to each table. That includes the defaults, constraints, indexes,
    /// triggers and views which it uses.
    fn faults(&self) -> Result<Vec<Fault>> {
        // A script may have turned them off.
        self.db.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
        self.reload()?;
        let impure = functions::impure(&Connection::open_in_memory()?)?;
        let mut faults = Vec::new();
        for name in select::<String>(&self.db, WRITABLE, |row| row.get(0))? {
            let table = schema::quote(&name);
            let assignments = self.db.query_row(ASSIGNMENTS, [&name], |row| row.get(0));
            // A view that cannot list its columns fails the other two as well.
            let assignments: String = assignments.unwrap_or("rowid = NULL".into());
            for (kind, sql) in [
                (
                    "an INSERT into",
                    format!("INSERT INTO {table} DEFAULT VALUES"),
                ),
                ("an UPDATE of", format!("UPDATE {table} SET {assignments}")),
                ("a DELETE from", format!("DELETE FROM {table}")),
            ] {
                let reasons = self.reasons_to_fail(&sql, &impure).into_iter();
                // A view needs no trigger for every kind of write.
                let reasons = reasons.filter(|reason| {
                    *reason != format!("cannot modify {name} because it is a view")
                });
                faults.extend(reasons.map(|reason| Fault {
                    write: format!("{kind} {name}"),
                    reason,
                }));
            }
        }
        Ok(faults)
    }

    fn reasons_to_fail(&self, sql: &str, impure: &[(String, i32)]) -> Vec<String> {
        let program =
            match self.as_write(|db| select(db, &format!("EXPLAIN {sql}"), Instruction::read)) {
                Ok(program) => program,
                Err(error) => return vec![error.message()],
            };
        // Each trigger has a program of its own, with its own registers.
        let calls = program
            .chunk_by(|_, next| next.address > 0)
            .flat_map(|instructions| calls(instructions, impure));
        let refusal = |(name, arguments): (&str, Vec<Option<&str>>)| {
            let call = format!("SELECT {name}({})", vec!["?"; arguments.len()].join(","));
            match self.as_write(|db| db.query_row(&call, params_from_iter(arguments), |_| Ok(()))) {
                Err(Error::Refused(reason)) => Some(reason),
                _ => None,
            }
        };
        calls.filter_map(refusal).collect()
    }

    fn as_write<T>(&self, work: impl FnOnce(&Connection) -> Result<T>) -> Result<T, Error> {
        self.state().run = Run {
            mode: Mode::Write,
            inputs: Some(Inputs(0, [0; 16])),
            ..Run::default()
        };
        let result = work(&self.db);
        let run = mem::take(&mut self.state().run);
        Self::refusal(&run).map_or(result.map_err(Error::from), Err)
    }
}

impl Fault {
    /// The reason without the names in it.
    fn kind(&self) -> Option<&str> {
        self.reason.split([':', '"']).next()
    }
}

impl Instruction {
    fn read(row: &rusqlite::Row) -> Result<Instruction> {
        let text = row.get_ref("p4")?.as_bytes().unwrap_or_default();
        Ok(Instruction {
            address: row.get("addr")?,
            opcode: row.get("opcode")?,
            p1: row.get("p1")?,
            p2: row.get("p2")?,
            text: String::from_utf8_lossy(text).into(),
        })
    }
}

/// The calls of these functions in a program, each with those of its arguments that are literal
/// strings.
fn calls<'a>(
    program: &'a [Instruction],
    functions: &'a [(String, i32)],
) -> Vec<(&'a str, Vec<Option<&'a str>>)> {
    let strings = program
        .iter()
        .filter(|instruction| instruction.opcode == "String8");
    let strings =
        BTreeMap::from_iter(strings.map(|instruction| (instruction.p2, &*instruction.text)));
    let call = |instruction: &Instruction| {
        let (name, arity) = functions
            .iter()
            .find(|(name, arity)| instruction.text == format!("{name}({arity})"))?;
        // The first operand has a bit for each constant argument, and the second is the register of
        // the first argument.
        let constants = instruction.p1 as u32;
        let first = instruction.p2;
        let count = u32::try_from(*arity).unwrap_or(u32::BITS - constants.leading_zeros());
        let argument = |index: u32| {
            let string = strings.get(&(first + i64::from(index)));
            string.copied().filter(|_| constants >> index & 1 == 1)
        };
        Some((&**name, (0..count).map(argument).collect()))
    };
    let is_call =
        |instruction: &&Instruction| matches!(&*instruction.opcode, "Function" | "PureFunc");
    program.iter().filter(is_call).filter_map(call).collect()
}
