//! Helpers to run `raft exec` members and to inspect their processes.

use std::fs;
use std::process::{Command, Output};

use rustix::process::Pid;

use super::ledger::{self, Active, LEDGER};
use crate::common::hosts::{Hosts, Node, finish};
use crate::common::{wait_for, wait_until};

impl Hosts {
    /// `raft exec` for member `id`, without the program.
    pub(crate) fn exec(&self, id: u64, options: &[&str]) -> Command {
        let mut command = self.member("exec", id, options);
        command.env(LEDGER, self.path("ledger"));
        command
    }

    /// A member that runs `program` while it leads.
    pub(crate) fn start_program(&self, id: u64, options: &[&str], program: &[&str]) -> Node {
        let mut command = self.exec(id, options);
        command.arg("--").args(program);
        Node::spawn(command, id, self.state_dir(id))
    }

    /// A member that runs an instance, which writes to the ledger.
    pub(crate) fn start_instance(&self, id: u64, options: &[&str]) -> Node {
        let ourselves = std::env::current_exe().expect("a path");
        let ourselves = ourselves.to_str().expect("UTF-8");
        let instance = [ourselves, "--exact", "exec::instance", "--nocapture"];
        self.start_program(id, options, &instance)
    }

    /// Starts a member that already has an unrelated child process, whose pid is written to the
    /// file `child`.
    pub(crate) fn start_with_child(&self, id: u64, program: &[&str], child: &str) -> Node {
        let member = self.exec(id, &[]);
        let script = "sleep 10000 <&- >&- 2>&- & echo $! > \"$0\"; exec \"$@\"";
        let mut command = Command::new("sh");
        command.args(["-c", script]).arg(self.path(child));
        command.arg(member.get_program()).args(member.get_args());
        command.arg("--").args(program);
        command.env(LEDGER, self.path("ledger"));
        Node::spawn(command, id, self.state_dir(id))
    }

    /// Runs a member to completion.
    pub(crate) fn output(&self, options: &[&str], program: &[&str]) -> Output {
        finish(self.exec(1, options).arg("--").args(program))
    }

    /// All instances in the ledger, in term order.
    pub(crate) fn instances(&self) -> Vec<Active> {
        ledger::read(self.path("ledger").as_ref())
    }

    /// Waits for an instance of a term above `term`.
    pub(crate) fn active_after(&self, term: u64) -> Active {
        wait_for("an active instance", || {
            self.instances()
                .into_iter()
                .find(|instance| instance.term > term)
        })
    }

    /// The text that programs wrote to the file of the ledger.
    pub(crate) fn written(&self) -> String {
        fs::read_to_string(self.path("ledger")).unwrap_or_default()
    }

    /// Waits until a file contains `count` pids, one per line, and returns them.
    pub(crate) fn pids(&self, file: &str, count: usize) -> Vec<Pid> {
        let mut found = Vec::new();
        wait_until("the processes", || {
            let text = fs::read_to_string(self.path(file)).unwrap_or_default();
            found = text.lines().filter_map(pid).collect();
            found.len() == count && text.ends_with('\n')
        });
        found
    }
}

impl Node {
    /// The process of the keeper, on a member without a health check.
    pub(crate) fn keeper(&self) -> Pid {
        *self.keepers().first().expect("a keeper")
    }

    pub(crate) fn keepers(&self) -> Vec<Pid> {
        self.children("exec-keeper")
    }

    /// The child processes whose command line contains this word.
    pub(crate) fn children(&self, word: &str) -> Vec<Pid> {
        let tasks = fs::read_dir(format!("/proc/{}/task", self.pid())).expect("/proc");
        let children = tasks.flatten().filter_map(|task| {
            let list = fs::read_to_string(task.path().join("children")).ok()?;
            Some(list.split_whitespace().filter_map(pid).collect::<Vec<_>>())
        });
        let has_word = |child: &Pid| {
            let command = fs::read_to_string(format!("/proc/{child}/cmdline"));
            command.is_ok_and(|command| command.contains(word))
        };
        children.flatten().filter(has_word).collect()
    }
}

fn pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.trim().parse().ok()?)
}

/// Whether a process is alive. A zombie is not.
pub(crate) fn runs(process: Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(')').map(|(_, rest)| rest.trim_start());
    state.is_some_and(|state| !state.starts_with('Z'))
}
