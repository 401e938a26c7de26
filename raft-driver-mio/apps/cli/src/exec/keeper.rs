//! The keeper is the process between the supervisor and the child. It kills the child when the
//! lease expires or the supervisor exits.
//!
//! The supervisor sends it the lease's expiry as a reading of CLOCK_BOOTTIME, which includes time
//! spent suspended, and the keeper sets a timer. It uses neither disk nor network, so the child is
//! killed on time even if the supervisor hangs. The kernel covers the keeper's own failures: the
//! [`Alarm`] resumes it if it is suspended, and the [`Tripwire`] kills the child's process
//! [`groups`] if it dies.
//!
//! After the supervisor's exit and the child's death, it sends the [prepared transfer](transfer).

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use raft_driver_mio::driver::{Instant, TransferSender};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpid, test_kill_process_group, wait,
};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

use super::alarm::{Alarm, ENFORCE};
use super::descendants::Descendants;
use super::exit::FAILED;
use super::groups;
use super::link::{CURRENT_EXE, SPAWN};
use super::options::Recipients;
use super::protocol::{End, KILL_TIME, Notice, Order, Start, line, next_line};
use super::stop::{self, Stopping};
use super::transfer;
use crate::system_call::failed;
use crate::tripwire::{self, Tripwire};

// What the keeper's system calls are for.
const WATCH: &str = "notice the child's exit";
const RECEIVE: &str = "pass the lease to the keeper";

/// The deadline of a keeper without a child. If it stayed suspended, it would never start one.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs a command for the supervisor that is connected to standard input.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Time between SIGTERM at the end of the lease and SIGKILL, in nanoseconds
    grace: u64,
    /// Send the prepared transfer of the supervisor, which has this process id, after its exit
    #[arg(long)]
    transfer_of: Option<u32>,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(crate) fn run(args: Args) -> ExitCode {
    match Keeper::new(args).and_then(|mut keeper| keeper.serve()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::output::print_last_error("exec", format!("keeper: {error}"));
            ExitCode::from(FAILED)
        }
    }
}

struct Keeper {
    command: Vec<OsString>,
    grace: Duration,
    supervisor: UnixStream,
    /// The start of an order that has not been received completely.
    received: Vec<u8>,
    /// Becomes readable on SIGCHLD.
    child_ended: UnixStream,
    alarm: Alarm,
    descendants: Descendants,
    groups: groups::Watch,
    program: Option<ChildProcess>,
    sender: Option<TransferSender>,
}

/// The running child process.
struct ChildProcess {
    term: u64,
    pid: Pid,
    /// The process group that the child leads. `None` once it is empty, because another process may
    /// then get its id.
    group: Option<Pid>,
    _tripwire: Tripwire,
    /// The standard input of the shim, while that waits to execute the command.
    shim: Option<ChildStdin>,
    recipients: Option<Recipients>,
    stopping: Option<Stopping>,
    lease_end: Instant,
    /// The latest time to which the lease can be extended.
    limit: Instant,
    /// Whether the lease has expired. After that, a late order cannot extend it.
    lease_over: bool,
    /// When to kill the child, if it has been asked to exit.
    kill_at: Option<Instant>,
    /// The exit status, once the child has been reaped.
    status: Option<WaitStatus>,
}

impl Keeper {
    fn new(args: Args) -> io::Result<Keeper> {
        let descendants = Descendants::adopt()?;
        let (child_ended, sender) = UnixStream::pair().map_err(failed("socketpair", WATCH))?;
        child_ended
            .set_nonblocking(true)
            .map_err(failed("ioctl(FIONBIO)", WATCH))?;
        signal_hook::low_level::pipe::register(SIGCHLD, sender)
            .map_err(failed("sigaction", WATCH))?;
        // A signal sent to all processes of a service must not terminate the keeper before the
        // child. Install handlers instead of ignoring the signals, because the child would inherit
        // that.
        for signal in [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2] {
            signal_hook::flag::register(signal, Arc::<AtomicBool>::default())
                .map_err(failed("sigaction", "handle signals"))?;
        }
        let stdin = io::stdin().as_fd().try_clone_to_owned();
        let supervisor = UnixStream::from(stdin.map_err(failed("fcntl(F_DUPFD)", RECEIVE))?);
        supervisor
            .set_nonblocking(true)
            .map_err(failed("ioctl(FIONBIO)", RECEIVE))?;
        let receive = |pid| transfer::receive(&supervisor, pid);
        let sender = args.transfer_of.and_then(receive);
        Ok(Keeper {
            command: args.command,
            grace: Duration::from_nanos(args.grace),
            supervisor,
            received: Vec::new(),
            child_ended,
            alarm: Alarm::new()?,
            descendants,
            groups: groups::Watch::start()?,
            program: None,
            sender,
        })
    }

    fn serve(&mut self) -> io::Result<()> {
        loop {
            let due = self.program.as_ref().map(ChildProcess::due);
            self.alarm
                .set(due.unwrap_or_else(|| Instant::now() + IDLE_INTERVAL))?;
            // Only now is the child killed on time, whatever happens to this process.
            if let Some(mut shim) = self.program.as_mut().and_then(|child| child.shim.take()) {
                tripwire::release(&mut shim);
                self.groups.child_has_started();
            }
            self.wait()?;
            // Read orders first, because a lease extension may have arrived just in time.
            let connected = self.read_orders();
            let has_descendants = self.reap();
            self.enforce(has_descendants);
            if !connected {
                // This returns only when no descendant is left, however long that takes.
                self.kill();
                // The supervisor may be alive, because it closes a connection that is full.
                if let Some(sender) = self.sender.take() {
                    let _ = sender.send_after_exit(Duration::MAX);
                }
                return Ok(());
            }
        }
    }

    /// Waits for an order, SIGCHLD, or the alarm.
    fn wait(&self) -> io::Result<()> {
        let mut sources = [
            PollFd::new(&self.supervisor, PollFlags::IN),
            PollFd::new(&self.child_ended, PollFlags::IN),
            PollFd::new(&self.alarm, PollFlags::IN),
        ];
        match poll(&mut sources, None) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(failed("ppoll", ENFORCE)(error)),
        }
    }

    /// Executes the orders that have arrived. Returns false if the supervisor is gone.
    fn read_orders(&mut self) -> bool {
        let mut buffer = [0; 4096];
        loop {
            match self.supervisor.read(&mut buffer) {
                Ok(0) => return false,
                Ok(read) => {
                    self.received.extend(buffer.iter().take(read));
                    while let Some(line) = next_line(&mut self.received) {
                        let Ok(order) = serde_json::from_slice(&line) else {
                            return false;
                        };
                        self.execute(order);
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return true,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }
    }

    fn execute(&mut self, order: Order) {
        let now = Instant::now();
        match (order, &mut self.program) {
            (Order::Dismiss, _) => self.sender = None,
            (Order::Start(start), None) => self.start(start),
            (Order::Extend { term, until }, Some(program)) if term == program.term => {
                program.lease_end = program.lease_end.max(at(until)).min(program.limit);
            }
            (Order::GiveUp, Some(program)) => {
                program.end_lease(program.lease_end.min(now), self.grace);
            }
            (Order::Signal { signal }, Some(program)) => {
                if let Some(signal) = Signal::from_named_raw(signal) {
                    stop::send(signal, program.group, &[]);
                }
            }
            (Order::Stop { signal, timeout }, Some(program)) => {
                program.kill_by(now + Duration::from_nanos(timeout));
                if timeout > 0 {
                    program.ask_to_exit(signal);
                }
            }
            // A late order for a child that has already exited. The supervisor is about to receive
            // that notice.
            (Order::Start(_) | Order::Extend { .. }, _)
            | (Order::GiveUp | Order::Signal { .. } | Order::Stop { .. }, None) => {}
        }
    }

    fn start(&mut self, start: Start) {
        let lease_end = at(start.until.min(start.limit));
        if lease_end <= Instant::now() {
            return notify(&self.supervisor, &Notice::Ended(End::LeaseOver));
        }
        let (mut child, tripwire) = match self.spawn(&start) {
            Ok(started) => started,
            Err(error) => {
                self.descendants.kill(None, |_, _| {});
                return notify(
                    &self.supervisor,
                    &Notice::Ended(End::Failed(error.to_string())),
                );
            }
        };
        let pid = Pid::from_child(&child);
        self.program = Some(ChildProcess {
            term: start.term,
            pid,
            group: Some(pid),
            _tripwire: tripwire,
            shim: child.stdin.take(),
            recipients: start.recipients,
            stopping: None,
            lease_end,
            limit: at(start.limit),
            lease_over: false,
            kill_at: None,
            status: None,
        });
        let pid = pid.as_raw_nonzero().get();
        notify(&self.supervisor, &Notice::Started { pid });
    }

    fn spawn(&self, start: &Start) -> io::Result<(Child, Tripwire)> {
        let mut shim = Command::new(CURRENT_EXE);
        shim.arg0("raft")
            .args(["exec-program", &getpid().to_string()])
            .args(start.no_new_privs.then_some("--no-new-privs"))
            .arg("--")
            .args(&self.command)
            .envs(start.environment.iter().cloned())
            .stdin(Stdio::piped())
            .process_group(0);
        let child = crate::allocator::with_inherited_setting(|| shim.spawn())
            .map_err(failed(SPAWN, "start the child"))?;
        let tripwire = Tripwire::arm(Pid::from_child(&child))?;
        Ok((child, tripwire))
    }

    /// Reaps exited processes, and records the child's exit status. Returns whether any descendant
    /// is left.
    fn reap(&mut self) -> bool {
        let mut buffer = [0; 64];
        while self
            .child_ended
            .read(&mut buffer)
            .is_ok_and(|read| read > 0)
        {}
        loop {
            match (wait(WaitOptions::NOHANG), &mut self.program) {
                (Ok(Some((child, status))), Some(program)) => program.reaped(child, status),
                (Ok(Some(_)), None) => {}
                // This process adopts all orphans, so it has a child for as long as it has a
                // descendant.
                (result, _) => return !matches!(result, Err(Errno::CHILD)),
            }
        }
    }

    /// Kills the child once its deadline has passed. If it has exited by itself, kills any
    /// processes that it left behind.
    fn enforce(&mut self, has_descendants: bool) {
        let Some(program) = &mut self.program else {
            return;
        };
        let now = Instant::now();
        if program.lease_end <= now && !program.lease_over {
            notify(&self.supervisor, &Notice::LeaseOver);
            program.end_lease(program.lease_end, self.grace);
        }
        if program.status.is_some() {
            program
                .group
                .take_if(|pid| test_kill_process_group(*pid) == Err(Errno::SRCH));
        }
        let is_over = match program.kill_at {
            // A start script dies of the stop signal at once, while the program that it started is
            // still saving its work.
            Some(at) => at <= now || !has_descendants,
            None => program.status.is_some(),
        };
        if is_over {
            if has_descendants && program.kill_at.is_some() && !program.lease_over {
                notify(&self.supervisor, &Notice::StopCutShort);
            }
            self.kill();
        } else if let Some(stopping) = &mut program.stopping {
            stopping.signal_orphans(&mut self.descendants, program.group);
        }
    }

    /// Kills the child and all its descendants, and notifies the supervisor.
    fn kill(&mut self) {
        let Some(mut program) = self.program.take() else {
            return self.descendants.kill(None, |_, _| {});
        };
        let group = program.group;
        let deadline = std::time::Instant::now() + KILL_TIME;
        let reaped = |child, status| program.reaped(child, status);
        if !self.descendants.kill_until(Some(deadline), group, reaped) {
            // Otherwise the supervisor would take the child for running for as long as any process
            // lives.
            notify(&self.supervisor, &Notice::Survived(program.end()));
            let reaped = |child, status| program.reaped(child, status);
            self.descendants.kill(None, reaped);
        }
        notify(&self.supervisor, &Notice::Ended(program.end()));
    }
}

fn notify(mut supervisor: &UnixStream, notice: &Notice) {
    // Notices are few and short, so they fit into the socket's buffer. If the supervisor is gone,
    // the next read detects that.
    let _ = supervisor.write_all(&line(notice));
}

impl ChildProcess {
    fn reaped(&mut self, process: Pid, status: WaitStatus) {
        if process == self.pid {
            self.status.get_or_insert(status);
        }
        if let Some(stopping) = &mut self.stopping {
            stopping.reaped(process);
        }
    }

    /// A child that has outlived its kill has no status, and counts as killed.
    fn end(&self) -> End {
        let status = self.status.filter(|_| !self.lease_over);
        status.map_or(End::LeaseOver, |status| End::Status(exit_status(status)))
    }

    /// The next deadline.
    fn due(&self) -> Instant {
        let lease_end = (!self.lease_over).then_some(self.lease_end);
        let search = self
            .stopping
            .as_ref()
            .and_then(|stopping| stopping.next_search);
        let deadlines = [lease_end, self.kill_at, search].into_iter().flatten();
        deadlines.min().unwrap_or(self.lease_end)
    }

    /// Handles the lease expiring at `ended`. The child has `grace` to exit by itself.
    fn end_lease(&mut self, ended: Instant, grace: Duration) {
        if self.lease_over {
            return;
        }
        self.lease_over = true;
        self.kill_by(ended + grace);
        if !grace.is_zero() {
            self.ask_to_exit(SIGTERM);
        }
    }

    fn kill_by(&mut self, at: Instant) {
        self.kill_at = Some(self.kill_at.map_or(at, |earlier| earlier.min(at)));
    }

    fn ask_to_exit(&mut self, signal: i32) {
        // The lease may end during an orderly stop, and many programs take a repeated signal as the
        // order to exit at once.
        if self
            .stopping
            .as_ref()
            .is_some_and(|stopping| stopping.signal.as_raw() == signal)
        {
            return;
        }
        let child = self.status.is_none().then_some(self.pid);
        let begin = |signal| Stopping::begin(signal, self.recipients, child, self.group);
        self.stopping = Signal::from_named_raw(signal).map(begin);
    }
}

fn at(nanoseconds: u64) -> Instant {
    Instant::at(Duration::from_nanos(nanoseconds))
}

/// The status as a shell reports it.
fn exit_status(status: WaitStatus) -> u8 {
    let status = match (status.exit_status(), status.terminating_signal()) {
        (Some(status), _) => status,
        (None, Some(signal)) => 128 + signal,
        (None, None) => FAILED.into(),
    };
    u8::try_from(status).unwrap_or(FAILED)
}
