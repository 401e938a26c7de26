//! Reads the `--config` file. Its keys are converted to command-line arguments, so that one parser
//! handles both.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches};
use raft_driver_mio::input::parse_id;
use serde::Deserialize;
use toml::{Table, Value};

use super::peers::this_host;
use super::table::{Entry, find};
use crate::input;

/// The raw value of each option, by name, or `None` if it has no value. A reload compares these to
/// detect changes.
pub(crate) type RawOptions = BTreeMap<String, Option<String>>;

/// Parses this process's options again. Those that are set neither on the command line nor in the
/// environment come from the `--config` file.
///
/// If the file has a `[[node]]` table, `node` selects the entry. With `None`, it is selected by
/// `--id` or by this host's name.
pub(crate) fn read<A: FromArgMatches>(node: Option<u64>) -> Result<(A, RawOptions), String> {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    let (mut command, mut given) = parse(&arguments)?;
    if let Some(path) = given.get_one::<PathBuf>("config") {
        let named = |error| format!("{}: {error}", path.display());
        let mut file = File::read(path)?;
        // Only --id names the local node. The positional id of a command such as `raft remove`
        // names another one.
        let is_own_id = |arg: &Arg| arg.get_long() == Some("id");
        if command.get_arguments().any(is_own_id) {
            let id = node.or_else(|| parse_id(given.get_one::<OsString>("id")?.to_str()?).ok());
            file.select(id, &given).map_err(named)?;
        } else {
            file.select_store();
        }
        // Insert them after the name of the subcommand.
        arguments.splice(2..2, file.arguments(&command, &given).map_err(named)?);
        (command, given) = parse(&arguments).map_err(named)?;
    }
    let args = A::from_arg_matches(&given).map_err(|error| first_line(&error))?;
    Ok((args, raw_options(&command, &given)))
}

/// Whether the command line sets the option with this id, and not just a variable or the file.
pub(crate) fn is_flag(id: &str) -> bool {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let source = parse(&arguments).map(|(_, given)| given.value_source(id));
    source == Ok(Some(ValueSource::CommandLine))
}

/// The subcommand, and its arguments.
fn parse(arguments: &[OsString]) -> Result<(Command, ArgMatches), String> {
    let mut cli = crate::definition::parser();
    let matches = cli.try_get_matches_from_mut(arguments);
    let subcommand = matches
        .map_err(|error| first_line(&error))?
        .remove_subcommand();
    let (name, given) = subcommand.ok_or("no subcommand")?;
    let command = cli.find_subcommand(name).cloned();
    Ok((command.ok_or("no subcommand")?, given))
}

fn first_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let line = text.lines().next().unwrap_or_default();
    line.trim_start_matches("error: ").to_owned()
}

fn raw_options(command: &Command, given: &ArgMatches) -> RawOptions {
    let text = |arg: &Arg| {
        let values = given.get_raw(arg.get_id().as_str())?;
        let values: Vec<_> = values.map(|value| value.to_string_lossy()).collect();
        Some(values.join(","))
    };
    let options = command.get_arguments();
    options
        .map(|arg| (arg.get_id().as_str().replace('_', "-"), text(arg)))
        .collect()
}

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    node: Vec<Entry>,
    #[serde(flatten)]
    options: Table,
}

/// The ids of the `[[node]]` table of a file.
pub(crate) fn nodes(path: &Path) -> Result<Vec<u64>, String> {
    Ok(File::read(path)?
        .node
        .iter()
        .map(|entry| entry.id)
        .collect())
}

impl File {
    fn read(path: &Path) -> Result<File, String> {
        let text = input::file::read(path).map_err(|error| {
            format!(
                "config: {}: {error}: specify a readable text file",
                path.display()
            )
        })?;
        let path = path.display();
        let mut file: File = toml::from_str(&text).map_err(|error| format!("{path}: {error}"))?;
        if let Some(name) = file
            .node
            .iter()
            .find_map(|entry| entry.unknown.keys().next())
        {
            // In TOML, a line that is appended to the file belongs to its last table.
            let remedy = if is_option(&crate::definition::command(), &name.replace('_', "-")) {
                "this option is inside a [[node]] entry, but applies to all nodes: move it above the first [[node]] line"
            } else {
                "unknown field of a [[node]] entry: use id, address, host, listen, http, kv, kv-address or witness"
            };
            return Err(format!("{path}: {name}: {remedy}"));
        }
        for (name, value) in std::mem::take(&mut file.options) {
            if file.options.insert(name.replace('_', "-"), value).is_some() {
                return Err(format!(
                    "{path}: {name}: the key is spelled both with `-` and with `_`: remove one of them"
                ));
            }
        }
        Ok(file)
    }

    /// Replaces the `[[node]]` table, if there is one, by the options of one entry.
    fn select(&mut self, id: Option<u64>, given: &ArgMatches) -> Result<(), String> {
        if self.node.is_empty() {
            return Ok(());
        }
        if is_given(given, "peer") {
            return Err(
                "peer: the [[node]] table already lists the peers: remove either --peer or the table".to_owned(),
            );
        }
        let misplaced = ["id", "listen", "peer", "witness"]
            .into_iter()
            .find(|name| self.options.contains_key(*name));
        if let Some(name) = misplaced {
            return Err(format!(
                "{name}: this key is per node, and the file has a [[node]] table: move it into the table"
            ));
        }
        let me = find(&self.node, id, &this_host())?;
        let peers: Vec<String> = self
            .node
            .iter()
            .map(|entry| format!("{}={}", entry.id, entry.address))
            .collect();
        let id = i64::try_from(me.id).map_err(|error| format!("id: {}: {error}", me.id))?;
        let options = [
            ("id", Value::from(id)),
            (
                "listen",
                me.listen.as_ref().unwrap_or(&me.address).as_str().into(),
            ),
            ("peer", peers.into()),
            ("witness", me.witness.into()),
        ];
        self.options
            .extend(options.map(|(name, value)| (name.to_owned(), value)));
        if self.node.iter().any(Entry::names_store) {
            // --kv overrides the file, whose address for this node's store may then be wrong.
            let is_accurate = |entry: &&Entry| {
                entry.id != me.id || entry.kv_address.is_some() || !is_given(given, "kv")
            };
            let stores = self.node.iter().filter(is_accurate).filter_map(|entry| {
                let store = entry.store(self.common_store(), entry.id == me.id)?;
                Some(format!("{}={store}", entry.id))
            });
            let stores: Vec<String> = stores.collect();
            self.options.entry("kv-address").or_insert(stores.into());
        }
        for (name, own) in [("kv", &me.kv), ("http", &me.http)] {
            self.options
                .extend(own.as_deref().map(|own| (name.to_owned(), own.into())));
        }
        Ok(())
    }

    /// For a client, selects the store on this host, or else the first in the table. Any member
    /// accepts any command.
    fn select_store(&mut self) {
        if !self.node.iter().any(Entry::names_store) {
            return;
        }
        let here = find(&self.node, None, &this_host());
        let common = self.common_store();
        let own = here.ok().and_then(|entry| entry.store(common, true));
        let first = || {
            self.node
                .iter()
                .find_map(|entry| entry.store(common, false))
        };
        if let Some(store) = own.or_else(first) {
            self.options.insert("kv".to_owned(), store.into());
        }
    }

    fn common_store(&self) -> Option<&str> {
        self.options.get("kv")?.as_str()
    }

    /// Converts the file's keys to arguments, skipping those that `command` does not have or that
    /// are already `given`.
    fn arguments(&self, command: &Command, given: &ArgMatches) -> Result<Vec<OsString>, String> {
        let cli = crate::definition::command();
        if let Some(name) = self.options.keys().find(|name| !is_option(&cli, name)) {
            return Err(format!(
                "{name}: no such option: see raft help node and raft help exec"
            ));
        }
        let mut arguments = Vec::new();
        for arg in command.get_arguments() {
            let name = arg.get_long().unwrap_or_default();
            let Some(value) = self.options.get(name) else {
                continue;
            };
            if is_given(given, arg.get_id().as_str()) {
                continue;
            }
            let argument = |text| OsString::from(format!("--{name}={text}"));
            match (value, arg.get_action()) {
                (_, ArgAction::SetTrue) => {
                    if input::switch(&text(value)).map_err(|error| format!("{name}: {error}"))? {
                        arguments.push(format!("--{name}").into());
                    }
                }
                (Value::Array(values), _) if name == "forward" && !values.is_empty() => {
                    arguments.push(argument(
                        values.iter().map(text).collect::<Vec<_>>().join(","),
                    ));
                }
                (Value::Array(values), _) => {
                    arguments.extend(values.iter().map(text).map(argument))
                }
                (value, _) => arguments.push(argument(text(value))),
            }
        }
        Ok(arguments)
    }
}

/// Whether the file may set an option of this name.
fn is_option(cli: &Command, name: &str) -> bool {
    let mut options = cli.get_subcommands().flat_map(Command::get_arguments);
    name != "config" && options.any(|arg| arg.get_long() == Some(name) && arg.get_env().is_some())
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn is_given(given: &ArgMatches, id: &str) -> bool {
    let source = given.value_source(id);
    matches!(
        source,
        Some(ValueSource::CommandLine | ValueSource::EnvVariable)
    )
}
