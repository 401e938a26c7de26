//! Child processes that do not outlive their test.

use std::io::Write;
use std::process::{Child, Command, ExitStatus, Stdio};

#[cfg(unix)]
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use crate::{Lines, wait_for};

/// A command that runs one test of the current binary, even an ignored one, and passes its output
/// through.
pub fn child_test(name: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("a path"));
    command.args(["--exact", name, "--include-ignored", "--nocapture"]);
    command
}

/// A process that is killed on drop.
pub struct Process(pub Child);

impl Process {
    /// Starts a process for [`tell`](Process::tell), and returns it with its standard output.
    pub fn interactive(command: &mut Command) -> (Process, Lines) {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("it starts");
        let output = Lines::of(child.stdout.take().expect("a pipe"));
        (Process(child), output)
    }

    /// Writes a line to its standard input.
    pub fn tell(&self, line: &str) {
        writeln!(self.0.stdin.as_ref().expect("a pipe"), "{line}").expect("a reader");
    }

    /// Its process id.
    #[cfg(unix)]
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.0)
    }

    /// Sends a signal. After `SIGSTOP`, this waits until the process is suspended.
    #[cfg(unix)]
    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("a running process");
        // On a busy machine, a thread may keep running briefly after the signal is sent.
        if signal == Signal::STOP {
            waitpid(Some(self.pid()), WaitOptions::UNTRACED).expect("a child");
        }
    }

    /// Waits for the process to exit, and returns its exit code.
    pub fn wait(&mut self) -> Option<i32> {
        self.wait_for_status().code()
    }

    /// Waits for the process to exit.
    pub fn wait_for_status(&mut self) -> ExitStatus {
        wait_for("the process exits", || self.0.try_wait().expect("a child"))
    }

    /// Kills it as `kill -9` does, and waits until it is gone.
    pub fn kill(&mut self) {
        // This fails if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
