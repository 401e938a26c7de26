//! Adapts the help that clap generates: `raft --help` groups the commands by task, and `-h` of each
//! command fits about one screen.

use clap::builder::StyledStr;
use clap::{Arg, Command};

/// The headings, each with its commands. A command that this platform lacks is skipped.
const GROUPS: [(&str, &str); 7] = [
    ("Run a node", "node exec reload demo"),
    ("Set up", "keygen check-config"),
    ("Inspect", "status members leader is-leader watch wait"),
    ("Change the members", "add promote remove replace"),
    (
        "Control leadership",
        "transfer step-down pause resume fence",
    ),
    (
        "Use and protect the data",
        "kv backup restore verify compare recover confirm-copy",
    ),
    ("Get help", "man completions"),
];

const EXAMPLES: &str = "\
Examples:
  raft node --auto --alone --id 1 --listen 127.0.0.1:7400 --state-dir data
  raft node --auto --config /etc/raft/cluster.toml
  raft exec --auto --config /etc/raft/cluster.toml -- /usr/bin/billingd
  raft status --all --config /etc/raft/cluster.toml

Run raft help COMMAND for the options, exit statuses and examples of a command.";

/// Our texts have no styles. `to_string` would search them for some, which takes longer than all
/// the rest of a short command.
fn text(styled: &StyledStr) -> String {
    styled.ansi().to_string()
}

/// Replaces the flat list of commands in the help of `cli`.
pub(crate) fn grouped(cli: Command) -> Command {
    let names = cli
        .get_subcommands()
        .map(|command| command.get_name().len());
    let width = names.max().unwrap_or(0);
    let style = cli.get_styles();
    let header = style.get_header();
    let literal = style.get_literal();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in names
            .split(' ')
            .filter_map(|name| cli.find_subcommand(name))
        {
            let name = command.get_name();
            let about = command.get_about();
            let about = about.map(text).unwrap_or_default();
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    cli.help_template(template).after_help(EXAMPLES)
}

/// The notes appear only in `--help` if they have more lines than this, together with the
/// introduction.
const MAX_SHORT_NOTES: usize = 15;
/// A command with more options than this shows only the common ones in `-h`.
const MAX_SHORT_OPTIONS: usize = 15;
const COMMON_OPTIONS: &str = "cluster id listen peer state-dir auto key-file config kv on-leader on-follower stop-timeout stop-signal health-cmd";

/// Leaves the details of a large command to `--help`.
pub(crate) fn shortened(mut command: Command) -> Command {
    let notes = command.get_after_help().map(text).unwrap_or_default();
    // An example without the warnings of the introduction would look complete.
    let introduction = command.get_long_about().map(text).unwrap_or_default();
    let omitted = if command.get_arguments().count() > MAX_SHORT_OPTIONS {
        command = command.mut_args(shortened_option);
        "all options,"
    } else if notes.lines().count() + introduction.lines().count() > MAX_SHORT_NOTES {
        "details,"
    } else {
        return command;
    };
    let hint = format!(
        "Run raft help {} for {omitted} exit statuses and examples.",
        command.get_name()
    );
    command.after_long_help(notes).after_help(hint)
}

fn shortened_option(option: Arg) -> Arg {
    let Some((name, help)) = option.get_long().zip(option.get_help()) else {
        return option;
    };
    let is_common = COMMON_OPTIONS.split(' ').any(|common| common == name);
    let long = option.get_long_help().unwrap_or(help).clone();
    let mut short = text(help);
    short.truncate(
        short
            .find(". ")
            .or(short.find(" [default"))
            .unwrap_or(short.len()),
    );
    option
        .help(short)
        .long_help(long)
        .hide_short_help(!is_common)
}

#[cfg(test)]
mod tests {
    use crate::definition::command;

    #[test]
    fn every_command_is_listed_in_one_group() {
        let help = command().render_help().to_string();
        for command in command().get_subcommands() {
            let start = format!("  {}  ", command.get_name());
            let lines = help.lines().filter(|line| line.starts_with(&start));
            let expected = usize::from(!command.is_hide_set());
            assert_eq!(lines.count(), expected, "{start}\n{help}");
        }
        assert!(help.lines().all(|line| line.len() <= 100), "{help}");
    }

    #[test]
    fn each_short_help_fits_a_screen_and_the_long_one_has_every_option() {
        let mut cli = command().term_width(100);
        cli.build();
        for command in cli
            .get_subcommands_mut()
            .filter(|command| command.get_name() != "help")
        {
            let [short, long] =
                [command.render_help(), command.render_long_help()].map(|help| help.to_string());
            assert!(short.lines().count() <= 36, "{short}");
            let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
            for name in shown.filter_map(|arg| arg.get_long()) {
                assert!(long.contains(&format!(" --{name}")), "{name}");
            }
        }
    }

    #[test]
    fn every_example_that_starts_a_node_uses_auto() {
        let cli = command();
        let mut checked = 0;
        for command in cli.get_subcommands().chain([&cli]) {
            let notes = command
                .get_after_long_help()
                .or(command.get_after_help())
                .map(ToString::to_string);
            for line in notes.unwrap_or_default().replace("\\\n", "").lines() {
                if line.starts_with("  raft node ") || line.starts_with("  raft exec ") {
                    assert!(line.contains(" --auto"), "{line}");
                    checked += 1;
                }
            }
        }
        assert!(checked >= 6, "{checked}");
    }
}
