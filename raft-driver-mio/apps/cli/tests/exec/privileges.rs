//! The child cannot become a user that its node may not kill. These tests need root.

use std::path::Path;
use std::process::Command;

use super::hooks::hook;
use crate::common::hosts::{Hosts, Node, said};
use crate::common::skip::skip;
use crate::common::wait_until;

/// Runs `command` under setpriv with these options.
fn under(options: &str, command: &Command) -> Command {
    let mut setpriv = Command::new("setpriv");
    setpriv.args(options.split_whitespace());
    setpriv.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => setpriv.env(name, value),
            None => setpriv.env_remove(name),
        };
    }
    setpriv
}

/// An ordinary user, except that it can reach the binary and the files of the test.
const USER: &str = "--reuid=65533 --regid=65533 --clear-groups --inh-caps=+dac_override --ambient-caps=+dac_override";

pub(super) fn unprivileged(command: &Command) -> Command {
    under(USER, command)
}

/// The beginning of a command line that becomes the user 65532, like `sudo -u`. `None` without
/// root, or if setuid files do not work.
pub(super) fn sudo(hosts: &Hosts) -> Option<String> {
    let path = hosts.path("sudo");
    if !Path::new(&path).exists() {
        let install = "install -o 65532 -m 4755 \"$(command -v setpriv)\" \"$0\"";
        said(Command::new("sh").args(["-c", install, &path]));
    }
    let sudo = format!("{path} --reuid=65532");
    let mut probe = unprivileged(Command::new("sh").args(["-c", &format!("{sudo} true")]));
    probe.output().ok()?.status.success().then_some(sudo)
}

#[test]
fn sudo_works_only_with_cap_kill_or_the_option_which_a_failure_names() {
    let hosts = Hosts::new(1);
    let Some(sudo) = sudo(&hosts) else {
        return skip("root");
    };
    let with_kill = USER.replace("+dac_override", "+dac_override,+kill");
    let restricted = format!("{USER} --no-new-privs");
    let allowed = "--allow-new-privileges";
    for (user, options, works, has_hint) in [
        (USER, &["--once"][..], false, true),
        (USER, &["--once", allowed], true, false),
        (&with_kill, &["--once"], true, false),
        // The option cannot lift a restriction that the node has inherited.
        (&restricted, &["--once"], false, false),
    ] {
        let mut command = under(user, &hosts.exec(1, options));
        let (status, _, log) = said(command.args(["--", "sh", "-c", &format!("{sudo} true")]));
        assert!(log.contains("event=program_ended"), "{log}");
        let result = (status == Some(0), log.contains(allowed));
        assert_eq!(result, (works, has_hint), "{user} {options:?}: {log}");
    }
}

#[test]
fn every_leader_restricts_its_health_checks_too() {
    let hosts = Hosts::new(3);
    let Some(sudo) = sudo(&hosts) else {
        return skip("root");
    };
    let check = format!("--health-cmd={sudo} true");
    let options = [&check, "--health-interval=50ms", "--health-start-period=0s"];
    let members = [1, 2, 3].map(|id| {
        let mut command = unprivileged(&hosts.exec(id, &options));
        command.args(["--", "sleep", "10000"]);
        Node::spawn(command, id, hosts.state_dir(id))
    });
    for member in &members {
        member.line(&["event=program_waits", "--allow-new-privileges"]);
    }
}

#[test]
fn a_hook_may_use_sudo() {
    let hosts = Hosts::new(1);
    let Some(sudo) = sudo(&hosts) else {
        return skip("root");
    };
    let script = format!("{sudo} id -u >> {}", hosts.path("ledger"));
    let hook = hook(&hosts, 1, "leader", &script);
    for path in [Path::new(&hook), hosts.dir.path()] {
        std::os::unix::fs::chown(path, Some(65533), None).expect("root");
    }
    let command = unprivileged(&hosts.member("node", 1, &["--on-leader", &hook]));
    let _node = Node::spawn(command, 1, hosts.state_dir(1));
    wait_until("the hook has changed its user", || {
        hosts.written().ends_with("65532\n")
    });
}

#[test]
fn a_node_that_can_change_the_user_but_cannot_kill_refuses_to_start() {
    let hosts = Hosts::new(1);
    if sudo(&hosts).is_none() {
        return skip("root");
    }
    let start = |dropped: &str, options: &[&str]| {
        let root = format!("--bounding-set={dropped} --inh-caps={dropped}");
        said(under(&root, &hosts.exec(1, options)).args(["--once", "--", "true"]))
    };
    for options in [&[][..], &["--allow-new-privileges"]] {
        let (status, _, error) = start("-kill", options);
        assert!(
            status == Some(78) && error.contains("add CAP_KILL"),
            "{error}"
        );
        assert!(!hosts.state_dir(1).exists());
    }
    assert_eq!(start("-kill,-setuid", &[]).0, Some(0));
}
