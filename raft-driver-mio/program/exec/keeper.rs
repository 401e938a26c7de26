//! The keeper is the process between the supervisor and the child. It kills the child when the lease expires or the supervisor exits.
//!
//! The supervisor sends it the lease's expiry as a reading of CLOCK_BOOTTIME, which includes time spent suspended, and the keeper sets a
//! timer. It uses neither disk nor network, so the child is killed on time even if the supervisor hangs.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use raft_driver_mio::driver::Instant;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpid, test_kill_process_group, wait,
};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

use super::descendants::Descendants;
use super::exit::FAILED;
use super::link::{CURRENT_EXE, SPAWN};
use super::options::Recipients;
use super::protocol::{End, KILL_TIME, Notice, Order, line, next_line};
use super::stop::{self, Stopping};
use crate::system_call::failed;

// What the keeper's system calls are for.
const WATCH: &str = "notice the child's exit";
const RECEIVE: &str = "pass the lease to the keeper";
const ENFORCE: &str = "kill the child when the lease ends";

/// Runs a command for the supervisor that is connected to standard input.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Time between SIGTERM at the end of the lease and SIGKILL, in nanoseconds
    grace: u64,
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
    timer: OwnedFd,
    descendants: Descendants,
    program: Option<ChildProcess>,
}

/// The running child process.
struct ChildProcess {
    term: u64,
    pid: Pid,
    /// The process group that the child leads. `None` once it is empty, because another process may then get its id.
    group: Option<Pid>,
    recipients: Recipients,
    stopping: Option<Stopping>,
    lease_end: Instant,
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
        // A signal sent to all processes of a service must not terminate the keeper before the child. Install handlers instead of ignoring
        // the signals, because the child would inherit that.
        for signal in [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2] {
            signal_hook::flag::register(signal, Arc::<AtomicBool>::default())
                .map_err(failed("sigaction", "handle signals"))?;
        }
        let stdin = io::stdin().as_fd().try_clone_to_owned();
        let supervisor = UnixStream::from(stdin.map_err(failed("fcntl(F_DUPFD)", RECEIVE))?);
        supervisor
            .set_nonblocking(true)
            .map_err(failed("ioctl(FIONBIO)", RECEIVE))?;
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Keeper {
            command: args.command,
            grace: Duration::from_nanos(args.grace),
            supervisor,
            received: Vec::new(),
            child_ended,
            timer: timerfd_create(TimerfdClockId::Boottime, flags)
                .map_err(failed("timerfd_create(CLOCK_BOOTTIME)", ENFORCE))?,
            descendants,
            program: None,
        })
    }

    fn serve(&mut self) -> io::Result<()> {
        loop {
            self.set_timer()?;
            self.wait()?;
            // Read orders first, because a lease extension may have arrived just in time.
            let connected = self.read_orders();
            let has_descendants = self.reap();
            self.enforce(has_descendants);
            if !connected {
                self.kill();
                return Ok(());
            }
        }
    }

    /// Waits for an order, SIGCHLD, or the timer.
    fn wait(&self) -> io::Result<()> {
        let mut sources = [
            PollFd::new(&self.supervisor, PollFlags::IN),
            PollFd::new(&self.child_ended, PollFlags::IN),
            PollFd::new(&self.timer, PollFlags::IN),
        ];
        match poll(&mut sources, None) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(failed("ppoll", ENFORCE)(error)),
        }
    }

    /// Sets the timer to the child's next deadline. A value of zero disarms it.
    fn set_timer(&self) -> io::Result<()> {
        let due = self.program.as_ref().map(ChildProcess::due);
        let since_start = due.map_or(Duration::ZERO, Instant::since_start);
        let time = Itimerspec {
            it_interval: Timespec {
                tv_sec: 0,
                tv_nsec: 0,
            },
            it_value: Timespec {
                tv_sec: i64::try_from(since_start.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: since_start.subsec_nanos().into(),
            },
        };
        timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &time)
            .map_err(failed("timerfd_settime", ENFORCE))?;
        Ok(())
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
            (
                Order::Start {
                    term,
                    until,
                    environment,
                    recipients,
                },
                None,
            ) => self.start(term, at(until), environment, recipients),
            (Order::Extend { term, until }, Some(program)) if term == program.term => {
                program.lease_end = program.lease_end.max(at(until));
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
            // A late order for a child that has already exited. The supervisor is about to receive that notice.
            (Order::Start { .. } | Order::Extend { .. }, _)
            | (Order::GiveUp | Order::Signal { .. } | Order::Stop { .. }, None) => {}
        }
    }

    fn start(
        &mut self,
        term: u64,
        lease_end: Instant,
        environment: Vec<(String, String)>,
        recipients: Recipients,
    ) {
        if lease_end <= Instant::now() {
            return self.notify(&Notice::Ended(End::LeaseOver));
        }
        let mut shim = Command::new(CURRENT_EXE);
        shim.arg0("raft")
            .args(["exec-program", &getpid().to_string(), "--"])
            .args(&self.command)
            .envs(environment)
            .stdin(Stdio::null())
            .process_group(0);
        let started = crate::allocator::with_inherited_setting(|| shim.spawn());
        match started.map_err(failed(SPAWN, "start the child")) {
            Ok(child) => {
                let pid = Pid::from_child(&child);
                self.program = Some(ChildProcess {
                    term,
                    pid,
                    group: Some(pid),
                    recipients,
                    stopping: None,
                    lease_end,
                    lease_over: false,
                    kill_at: None,
                    status: None,
                });
                let pid = pid.as_raw_nonzero().get();
                self.notify(&Notice::Started { pid });
            }
            Err(error) => self.notify(&Notice::Ended(End::Failed(error.to_string()))),
        }
    }

    /// Reaps exited processes, and records the child's exit status. Returns whether any descendant is left.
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
                // This process adopts all orphans, so it has a child for as long as it has a descendant.
                (result, _) => return !matches!(result, Err(Errno::CHILD)),
            }
        }
    }

    /// Kills the child once its deadline has passed. If it has exited by itself, kills any processes that it left behind.
    fn enforce(&mut self, has_descendants: bool) {
        let Some(program) = &mut self.program else {
            return;
        };
        let now = Instant::now();
        if program.lease_end <= now {
            program.end_lease(program.lease_end, self.grace);
        }
        if program.status.is_some() {
            (program.group).take_if(|it| test_kill_process_group(*it) == Err(Errno::SRCH));
        }
        let is_over = match program.kill_at {
            // A start script dies of the stop signal at once, while the program that it started is still saving its work.
            Some(at) => at <= now || !has_descendants,
            None => program.status.is_some(),
        };
        if is_over {
            if has_descendants && program.kill_at.is_some() && !program.lease_over {
                self.notify(&Notice::StopCutShort);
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
        let (group, deadline) = (program.group, std::time::Instant::now() + KILL_TIME);
        let reaped = |child, status| program.reaped(child, status);
        if !self.descendants.kill_until(Some(deadline), group, reaped) {
            // Otherwise the supervisor would take the child for running for as long as any process lives.
            self.notify(&Notice::Survived(program.end()));
            let reaped = |child, status| program.reaped(child, status);
            self.descendants.kill(None, reaped);
        }
        self.notify(&Notice::Ended(program.end()));
    }

    fn notify(&mut self, notice: &Notice) {
        // Notices are few and short, so they fit into the socket's buffer. If the supervisor is gone, the next read detects that.
        let _ = self.supervisor.write_all(&line(notice));
    }
}

impl ChildProcess {
    fn reaped(&mut self, process: Pid, status: WaitStatus) {
        if process == self.pid {
            self.status.get_or_insert(status);
        } else if let Some(stopping) = &mut self.stopping {
            stopping.reaped(process);
        }
    }

    /// A child that has outlived its kill has no status, and counts as killed.
    fn end(&self) -> End {
        let status = self.status.filter(|_| !self.lease_over);
        status.map_or(End::LeaseOver, |it| End::Status(exit_status(it)))
    }

    /// The next deadline.
    fn due(&self) -> Instant {
        let lease_end = (!self.lease_over).then_some(self.lease_end);
        let search = self.stopping.as_ref().and_then(|it| it.next_search);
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
        // The lease may end during an orderly stop, and many programs take a repeated signal as the order to exit at once.
        if self
            .stopping
            .as_ref()
            .is_some_and(|it| it.signal.as_raw() == signal)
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
