//! `raft demo`: increments a replicated counter while killing leaders, and checks that no increment
//! is lost.

mod args;
mod member;

use std::io::{self, BufRead, BufReader, Write};
use std::net::UdpSocket;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use raft_driver_mio::control::client;
use signal_hook::consts::{SIGHUP, SIGINT, SIGPIPE, SIGTERM};
use signal_hook::iterator::Signals;
use tempfile::TempDir;

pub(crate) use args::Args;
use member::Result;

const MEMBERS: usize = 3;
/// The timeout for one increment, and for an election.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of increments between two kills.
const INCREMENTS_PER_KILL: u64 = 100;

pub(crate) fn run(args: Args) -> ExitCode {
    let done = match args.member.split_first() {
        Some((dir, numbers)) => member::run(dir.as_ref(), numbers),
        None => Demo::start().and_then(|demo| demo.kill_leaders(args.kills)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => match error.downcast_ref() {
            Some(Interrupted(signal)) => ExitCode::from(128 + *signal as u8),
            None => {
                crate::output::print_error("demo", error);
                ExitCode::FAILURE
            }
        },
    }
}

#[derive(Debug, thiserror::Error)]
#[error("interrupted by signal {0}")]
struct Interrupted(i32);

enum Event {
    Counted(u64),
    Signal(i32),
}

struct Demo {
    /// Dropped first, so that no process writes to a directory that is being removed.
    members: Vec<Member>,
    dir: TempDir,
    ports: Vec<String>,
    sender: Sender<Event>,
    events: Receiver<Event>,
    count: u64,
}

struct Member {
    child: Child,
}

impl Drop for Member {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Demo {
    fn start() -> Result<Demo> {
        let (sender, events) = channel();
        let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP])?;
        let sent = sender.clone();
        thread::spawn(move || {
            signals
                .forever()
                .try_for_each(|signal| sent.send(Event::Signal(signal)))
        });
        let dir = tempfile::Builder::new().prefix("raft-demo-").tempdir();
        let dir = dir.map_err(|error| format!("{error}: set TMPDIR to a directory that exists"))?;
        // Bind all sockets before closing any, so that the ports are distinct.
        let sockets: io::Result<Vec<_>> = (0..MEMBERS)
            .map(|_| UdpSocket::bind("127.0.0.1:0"))
            .collect();
        let port = |socket: &UdpSocket| Ok(socket.local_addr()?.port().to_string());
        let ports = sockets?.iter().map(port).collect::<io::Result<_>>()?;
        let mut demo = Demo {
            members: Vec::new(),
            dir,
            ports,
            sender,
            events,
            count: 0,
        };
        for index in 0..demo.ports.len() {
            let member = demo.start_member(index)?;
            demo.members.push(member);
        }
        Ok(demo)
    }

    fn state_dir(&self, index: usize) -> PathBuf {
        self.dir.path().join((index + 1).to_string())
    }

    fn start_member(&self, index: usize) -> Result<Member> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("demo")
            .arg(self.state_dir(index))
            .arg((index + 1).to_string())
            .args(&self.ports);
        // The members create their key there, so the demo needs no home and leaves nothing in it.
        command.env("XDG_STATE_HOME", self.dir.path());
        // A separate process group keeps Ctrl-C from reaching the members.
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let output = child.stdout.take().ok_or("no pipe")?;
        let sender = self.sender.clone();
        thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(io::Result::ok);
            let mut counts = lines.map_while(|line| line.parse().ok());
            counts.try_for_each(|count| sender.send(Event::Counted(count)))
        });
        Ok(Member { child })
    }

    fn kill_leaders(mut self, kills: u16) -> Result<()> {
        self.increment_on(0)?;
        print_line("started a counter on three members, each a process on this machine")?;
        if cfg!(target_os = "linux") {
            print_line(
                "they call enable_fast_failover(), so a killed leader is replaced without a timeout",
            )?;
        }
        let gaps = (0..kills)
            .map(|_| self.kill_leader())
            .collect::<Result<Vec<_>>>()?;
        let shortest = gaps.iter().min();
        let longest = gaps.iter().max();
        if let (Some(shortest), Some(longest)) = (shortest, longest) {
            let count = self.count;
            print_line(&format!(
                "{count} increments, none lost or duplicated; failover took {shortest} to {longest} ms"
            ))?;
        }
        Ok(())
    }

    /// Increments the counter for a while, and kills the leader. Returns the milliseconds until the
    /// next increment succeeded.
    fn kill_leader(&mut self) -> Result<u128> {
        let follower = (self.leader()? + 1) % self.members.len();
        for _ in 0..INCREMENTS_PER_KILL {
            self.increment_on(follower)?;
        }
        let leader = self.leader()?;
        let last = self.count;
        let node = leader + 1;
        let killed = Instant::now();
        self.members[leader].child.kill()?;
        self.members[leader].child.wait()?;
        self.increment_on((leader + 1) % self.members.len())?;
        let gap = killed.elapsed().as_millis();
        print_line(&format!(
            "killed the leader, member {node}, at count {last}: the next increment took {gap} ms"
        ))?;
        self.members[leader] = self.start_member(leader)?;
        Ok(gap)
    }

    /// Increments the counter through one member.
    fn increment_on(&mut self, index: usize) -> Result<()> {
        self.members[index]
            .child
            .stdin
            .as_mut()
            .ok_or("no pipe")?
            .write_all(b"\n")?;
        match self.next_count(TIMEOUT)? {
            Some(count) if count == self.count + 1 => self.count = count,
            Some(count) => {
                return Err(format!("the counter jumped to {count} from {}", self.count).into());
            }
            None => return Err(format!("no increment within {TIMEOUT:?}").into()),
        }
        Ok(())
    }

    /// Waits until there is an active leader and no member lags, and returns the leader's index.
    fn leader(&mut self) -> Result<usize> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            for index in 0..self.members.len() {
                if let Ok(status) = client::status(&self.state_dir(index))
                    && status.active
                    && let Some(log) = &status.log
                    && !log.members.is_empty()
                    && log.members.iter().all(|member| member.lacks == Some(0))
                {
                    return Ok(index);
                }
            }
            self.next_count(Duration::from_millis(5))?;
        }
        Err(format!("no leader within {TIMEOUT:?}").into())
    }

    /// Waits until a member reports an increment, or the timeout expires.
    fn next_count(&self, timeout: Duration) -> Result<Option<u64>> {
        match self.events.recv_timeout(timeout) {
            Ok(Event::Counted(count)) => Ok(Some(count)),
            Ok(Event::Signal(signal)) => Err(Interrupted(signal).into()),
            Err(_) => Ok(None),
        }
    }
}

/// Prints a line. Fails if the output has been closed.
fn print_line(line: &str) -> Result<()> {
    if crate::output::print(format!("{line}\n")) {
        Ok(())
    } else {
        Err(Interrupted(SIGPIPE).into())
    }
}
