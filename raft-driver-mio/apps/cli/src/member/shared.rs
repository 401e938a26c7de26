//! The options that the binary shares with `Settings::from_env`. The library has their names and
//! their syntax, and this file their help.

use std::ffi::OsString;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command, Error};
use raft_driver_mio::error::Setting;
use raft_driver_mio::input::Values;

use crate::input::address::HOST_NAME_HINT;

/// How an option takes its value.
#[derive(Clone, Copy)]
enum Form {
    Switch,
    /// One value, with this name in the help.
    One(&'static str),
    /// One value with a name, and the default to show.
    OneOr(&'static str, &'static str),
    /// A list, to which each repetition of the option adds.
    List(&'static str),
}

#[rustfmt::skip]
const OPTIONS: [(Setting, Form, &str); 20] = [
    (Setting::Cluster, Form::OneOr("NAME", "raft"),
        "Name of the cluster. Must be the same on all nodes"),
    (Setting::Id, Form::One("ID"),
        "Id of this node, a number that is unique in the cluster [default: the id of the --peer with this host's name]"),
    (Setting::Listen, Form::One("ADDRESS:PORT"),
        "Address to listen on for other nodes. A non-loopback address requires --key-file [default: this node's --peer address, unless \
         that is a host name]"),
    (Setting::Tcp, Form::Switch,
        "Also listen for TCP on that address, and send by TCP instead of UDP to nodes that have this option too. Use it on all nodes \
         where UDP does not pass"),
    (Setting::Peer, Form::List("ID=HOST:PORT"),
        "Id and address of a member. Repeat the option, or separate members with commas. The list may include this node, so that all \
         nodes can share it. Required at the first start. After that, the log determines the membership, and this option only overrides \
         addresses"),
    (Setting::Learners, Form::List("ID,ID"),
        "The nodes in --peer that are or will be read replicas. They take no part in a bootstrap. To make a node a read replica, run \
         raft add --learner"),
    (Setting::Alone, Form::Switch,
        "Bootstrap a single-node cluster. Never use this on the nodes of a larger cluster, because each would become a leader"),
    (Setting::StateDir, Form::One("DIR"),
        "Data directory, which holds this node's state, log and control socket"),
    (Setting::Auto, Form::Switch,
        "Bootstrap, restart, or rejoin after losing the data directory, as needed, so that every start can use the same options. List \
         all voters with --peer"),
    (Setting::AutoScale, Form::One("DURATION"),
        "With --auto, let new nodes join as voters by themselves, and remove them again when they have been silent for this long, such \
         as 30s. The bootstrap nodes in --peer are never removed, and must stay a majority. Must be the same on all nodes"),
    (Setting::KeyFile, Form::One("FILE"),
        "File with the keys that all nodes share (see raft keygen). For a systemd credential, use $CREDENTIALS_DIRECTORY/NAME \
         [default on loopback: ~/.raft-key, or $XDG_STATE_HOME/raft-key, which the node creates]"),
    (Setting::Heartbeat, Form::OneOr("DURATION", "50ms"),
        "Interval between the leader's heartbeats. Must be the same on all nodes"),
    (Setting::ElectionTimeout, Form::OneOr("DURATION", "500ms"),
        "Minimum time without a heartbeat before nodes elect a new leader. Must be at least 3 heartbeats, and the same on all nodes"),
    (Setting::KillDelay, Form::OneOr("DURATION", "0s"),
        "How long a leader's work may take to stop after its lease expires. Must be the same on all nodes. Any delay turns off the fast \
         failover. Beyond 18 % of --election-timeout, each new leader waits for the difference, except after a leadership transfer"),
    (Setting::Prefer, Form::List("ID,ID"),
        "Preferred leaders, most preferred first. Must be the same on all nodes. An elected leader remains leader when a preferred node \
         returns (see --take-back)"),
    (Setting::TakeBack, Form::Switch,
        "Transfer leadership to a node that comes earlier in --prefer, once it has responded for ten election timeouts"),
    (Setting::KeepSlowLeader, Form::Switch,
        "Do not transfer leadership when this node's disk, link or state machine is much slower than a follower's, or it is cut off from \
         healthy voters. A transfer moves the child process of raft exec. A leader whose disk hangs is replaced in any case"),
    (Setting::Witness, Form::Switch,
        "Vote, but do not campaign for leadership"),
    (Setting::Insecure, Form::Switch,
        "Without --key-file, use no key and allow any address, so that anyone who can reach the node can act as a member. Also allow a store on \
         loopback without --kv-password-file, or with secrets that all users can read, so that every local user can read and change it"),
    (Setting::Trace, Form::One("FILE"),
        "Record every event of this node in FILE, for raft-sim view. At 256 MiB the file is renamed to FILE.1"),
];

/// The values of the shared options.
#[derive(Clone, Debug)]
pub(crate) struct Shared {
    pub(crate) values: Values,
}

fn argument((setting, form, help): (Setting, Form, &'static str)) -> Arg {
    let hint = move |error| match setting {
        Setting::Listen => format!("{error}. {HOST_NAME_HINT}"),
        _ => error,
    };
    let check = move |text: OsString| {
        Values::default()
            .set(setting, &text)
            .map(|()| text)
            .map_err(hint)
    };
    let option = Arg::new(setting.option())
        .long(setting.option())
        .env(setting.variable())
        .help(help);
    let taking = |name| {
        option
            .clone()
            .value_name(name)
            .value_parser(OsStringValueParser::new().try_map(check))
    };
    match form {
        Form::Switch => option.action(ArgAction::SetTrue),
        Form::One(name) => taking(name),
        Form::OneOr(name, default) => taking(name).default_value(default),
        Form::List(name) => taking(name).action(ArgAction::Append),
    }
}

impl clap::Args for Shared {
    fn augment_args(command: Command) -> Command {
        command.args(OPTIONS.map(argument))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for Shared {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut values = Values::default();
        for (setting, ..) in OPTIONS {
            for text in matches.get_raw(setting.option()).into_iter().flatten() {
                values
                    .set(setting, text)
                    .map_err(|error| Error::raw(ErrorKind::ValueValidation, error))?;
            }
        }
        Ok(Shared { values })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_in_the_help_are_those_of_the_library() {
        let mut implicit = Values::default();
        for (setting, text) in [
            (Setting::Id, "1"),
            (Setting::Listen, "127.0.0.1:1"),
            (Setting::StateDir, "data"),
        ] {
            implicit.set(setting, text.as_ref()).unwrap();
        }
        let mut shown = implicit.clone();
        for (setting, form, _) in OPTIONS {
            if let Form::OneOr(_, default) = form {
                shown.set(setting, default.as_ref()).unwrap();
            }
        }
        let [implicit, shown] =
            [implicit, shown].map(|values| format!("{:?}", values.settings().unwrap()));
        assert_eq!(implicit, shown);
    }
}
