//! `raft demo`: increments a replicated counter while killing leaders, and checks that no increment is lost.

mod args;
mod member;
mod report;

use std::io::{self, BufRead, BufReader, Write};
use std::net::UdpSocket;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use raft_core::{Config, NodeId, Options};
use raft_driver_mio::control::client;
use signal_hook::consts::{SIGHUP, SIGINT, SIGPIPE, SIGTERM};
use signal_hook::iterator::Signals;
use tempfile::TempDir;

pub(crate) use args::Args;
use member::{Line, Result, now};
use report::{Kill, Process, Report};

/// The timeout for one increment, in addition to the time allowed for elections.
const INCREMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of increments between two kills.
const INCREMENTS_PER_KILL: u64 = 100;

pub(crate) fn run(args: Args) -> ExitCode {
    let options = Options {
        heartbeat_interval: args.heartbeat,
        election_timeout: args.election_timeout,
        ..Options::default()
    };
    if let Err(error) = Config::new(NodeId(1), options) {
        crate::output::print_error("demo", error);
        return ExitCode::from(2);
    }
    let done = match args.member.split_first() {
        Some((dir, numbers)) => member::run(dir.as_ref(), numbers, options),
        None => Demo::start(args).and_then(Demo::run),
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
    Line(Process, Line),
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
    args: Args,
    report: Report,
}

struct Member {
    child: Child,
    process: Process,
}

impl Drop for Member {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Demo {
    fn start(args: Args) -> Result<Demo> {
        let (sender, events) = channel();
        let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP])?;
        let sent = sender.clone();
        thread::spawn(move || {
            signals
                .forever()
                .try_for_each(|it| sent.send(Event::Signal(it)))
        });
        let dir = tempfile::Builder::new().prefix("raft-demo-").tempdir();
        let dir = dir.map_err(|error| format!("{error}: set TMPDIR to a directory that exists"))?;
        // Bind all sockets before closing any, so that the ports are distinct.
        let sockets: io::Result<Vec<_>> = (0..args.nodes)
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
            args,
            report: Report::default(),
        };
        demo.report.began = now();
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
        let start = self
            .members
            .get(index)
            .map_or(0, |old| old.process.start + 1);
        let process = Process {
            node: index + 1,
            start,
        };
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("demo")
            .arg(format!("--heartbeat={:?}", self.args.heartbeat))
            .arg(format!(
                "--election-timeout={:?}",
                self.args.election_timeout
            ))
            .arg(self.state_dir(index))
            .arg((index + 1).to_string())
            .args(&self.ports);
        // A separate process group keeps Ctrl-C from reaching the members.
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let (output, sender) = (child.stdout.take().ok_or("no pipe")?, self.sender.clone());
        thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(io::Result::ok);
            let mut lines = lines.map_while(|line| serde_json::from_str(&line).ok());
            lines.try_for_each(|line| sender.send(Event::Line(process, line)))
        });
        Ok(Member { child, process })
    }

    fn run(mut self) -> Result<()> {
        let done = self.kill_leaders();
        if !self.args.json {
            return done;
        }
        // The last leader may not have reported yet.
        let done = done.and_then(|()| self.leader().map(drop));
        let problem = done.as_ref().err().map(ToString::to_string);
        crate::output::print(format!("{}\n", self.report.json(&self.args, problem)));
        done
    }

    fn kill_leaders(&mut self) -> Result<()> {
        self.increment_on(0)?;
        self.print_line(&match self.args.nodes {
            1 => "started a counter on one member, a process on this machine".to_owned(),
            3 => "started a counter on three members, each a process on this machine".to_owned(),
            nodes => {
                format!("started a counter on {nodes} members, each a process on this machine")
            }
        })?;
        let gaps = (0..self.args.kills)
            .map(|_| self.kill_leader())
            .collect::<Result<Vec<_>>>()?;
        let (shortest, longest) = (gaps.iter().min(), gaps.iter().max());
        if let (Some(shortest), Some(longest)) = (shortest, longest) {
            let count = self.count;
            self.print_line(&format!(
                "{count} increments, none lost or duplicated; failover took {shortest} to {longest} ms"
            ))?;
        }
        Ok(())
    }

    /// Increments the counter for a while, and kills the leader. Returns the milliseconds until the next increment succeeded.
    fn kill_leader(&mut self) -> Result<u128> {
        let follower = (self.leader()? + 1) % self.members.len();
        for _ in 0..INCREMENTS_PER_KILL {
            self.increment_on(follower)?;
        }
        let (leader, last) = (self.leader()?, self.count);
        let (node, term) = (leader + 1, self.report.status.term.0);
        let (killed, at) = (Instant::now(), now());
        self.members[leader].child.kill()?;
        self.members[leader].child.wait()?;
        let has_majority = self.members.len() >= 3;
        let mut without_majority = 0.0;
        if !has_majority {
            self.members[leader] = self.start_member(leader)?;
            without_majority = now() - at;
        }
        self.report.kills.push(Kill {
            node,
            term,
            at,
            without_majority,
        });
        self.increment_on((leader + 1) % self.members.len())?;
        let gap = killed.elapsed().as_millis();
        self.print_line(&format!(
            "killed the leader, member {node}, at count {last}: the next increment took {gap} ms"
        ))?;
        if has_majority {
            self.members[leader] = self.start_member(leader)?;
        }
        Ok(gap)
    }

    fn timeout(&self) -> Duration {
        INCREMENT_TIMEOUT + 10 * self.args.election_timeout
    }

    /// Increments the counter through one member.
    fn increment_on(&mut self, index: usize) -> Result<()> {
        self.members[index]
            .child
            .stdin
            .as_mut()
            .ok_or("no pipe")?
            .write_all(b"\n")?;
        match self.next_count(self.timeout())? {
            Some(count) if count == self.count + 1 => self.count = count,
            Some(count) => {
                return Err(format!("the counter jumped to {count} from {}", self.count).into());
            }
            None => return Err(format!("no increment within {:?}", self.timeout()).into()),
        }
        Ok(())
    }

    /// Waits until there is an active leader and no member lags, and returns the leader's index.
    fn leader(&mut self) -> Result<usize> {
        let deadline = Instant::now() + self.timeout();
        while Instant::now() < deadline {
            for index in 0..self.members.len() {
                if let Ok(status) = client::status(&self.state_dir(index))
                    && status.active
                    && self.report.is_confirmed(status.term.0)
                    && let Some(log) = &status.log
                    && !log.members.is_empty()
                    && log.members.iter().all(|member| member.lacks == Some(0))
                {
                    self.report.status = status;
                    return Ok(index);
                }
            }
            self.next_count(Duration::from_millis(5))?;
        }
        Err(format!("no leader within {:?}", self.timeout()).into())
    }

    /// Handles events until a member reports an increment, or the timeout expires.
    fn next_count(&mut self, timeout: Duration) -> Result<Option<u64>> {
        let began = Instant::now();
        loop {
            match self
                .events
                .recv_timeout(timeout.saturating_sub(began.elapsed()))
            {
                Ok(Event::Line(_, Line::Counted(count))) => return Ok(Some(count)),
                Ok(Event::Line(
                    process,
                    Line::Leads {
                        term,
                        confirmed,
                        at,
                    },
                )) => self.report.leads(process, term, confirmed, at)?,
                Ok(Event::Signal(signal)) => return Err(Interrupted(signal).into()),
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return Ok(None),
            }
        }
    }

    /// Prints a line. Fails if the output has been closed.
    fn print_line(&self, line: &str) -> Result<()> {
        let is_read = match self.args.json {
            true => writeln!(io::stderr(), "{line}").is_ok(),
            false => crate::output::print(format!("{line}\n")),
        };
        if is_read {
            Ok(())
        } else {
            Err(Interrupted(SIGPIPE).into())
        }
    }
}
