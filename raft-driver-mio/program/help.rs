//! The output of `raft --help`. It groups the commands by task, which clap cannot do.

use clap::Command;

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
        "kv backup restore verify compare recover",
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

/// Replaces the flat list of commands in the help of `cli`.
pub(crate) fn grouped(cli: Command) -> Command {
    let names = cli.get_subcommands().map(|it| it.get_name().len());
    let width = names.max().unwrap_or(0);
    let style = cli.get_styles();
    let (header, literal) = (style.get_header(), style.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in names.split(' ').filter_map(|it| cli.find_subcommand(it)) {
            let (name, about) = (command.get_name(), command.get_about());
            let about = about.map(ToString::to_string).unwrap_or_default();
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    cli.help_template(template).after_help(EXAMPLES)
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
    fn every_example_that_starts_a_node_uses_auto() {
        let (cli, mut checked) = (command(), 0);
        for command in cli.get_subcommands().chain([&cli]) {
            let notes = command.get_after_help().map(ToString::to_string);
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
