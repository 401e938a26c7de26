//! `raft exec` runs a command, called the child, on one host of the cluster at a time. The child
//! must be dead before another node can start its own, even if any of the processes involved is
//! killed or stopped.
//!
//! - The *supervisor* (this process) is a member of the cluster. Its decisions are in
//!   [`supervisor`], and its I/O in [`driver`].
//! - The *keeper* is the child's parent. It knows when the lease expires, and kills the child and
//!   all its descendants then, or when the supervisor exits. In the latter case, it then sends the
//!   supervisor's [prepared transfer](transfer).
//! - The *shim* waits until the kernel would kill it with the keeper, and then executes the
//!   command, becoming the child.

mod alarm;
mod cgroup;
mod descendants;
mod driver;
mod events;
mod exit;
mod groups;
mod health;
mod keeper;
mod keepers;
mod link;
pub(crate) mod options;
mod permissions;
mod privileges;
mod protocol;
mod shim;
mod signals;
mod stop;
mod supervisor;
mod throttling;
mod transfer;

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use signal_hook::iterator::Signals;

use crate::member::config;
use crate::member::options::Options;
use crate::member::{self, EX_CONFIG, Refusal};
use crate::notification::Notifier;
use crate::{executable, failover};

use descendants::Descendants;
use exit::FAILED;
use options::ChildOptions;
use privileges::Privileges;

pub(crate) use keeper::{Args as KeeperArgs, run as keep};
pub(crate) use link::CURRENT_EXE;
pub(crate) use shim::{Args as ProgramArgs, run as become_program};

/// Run a command on one host of the cluster at a time
///
/// This process is a cluster member, like raft node. It runs CMD as a child process only while it
/// is the leader and holds the lease. CMD runs in its own process group, without a shell or
/// standard input. It must stay in the foreground: when it exits by itself, any processes that it
/// left behind are killed. Requires Linux.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Guarantee:
  CMD on the old leader is dead before CMD starts on a new one, even if clocks
  drift by 1 %. This holds if any or all processes of raft are killed or
  stopped, and if the disk, network or host fails. If the keeper is killed
  while the supervisor is dead or stopped, some processes can survive: mainly
  those in a process group that is less than a second old, the first process of
  a PID namespace, and, unless raft runs as root, those of another user. The
  reference of raft exec lists all of them.

  The lease lasts for 0.8 times --election-timeout from when the leader sent the
  last heartbeat that a majority acknowledged. CMD is dead within a kill window
  after that, and a new leader waits until the window is over. The window is
  --kill-delay, but at least the rest of the election timeout (90 ms by
  default). After a leadership transfer, the new leader does not wait.

  The kernel must complete a SIGKILL within that window, minus --grace. On
  heavily loaded hosts, increase --kill-delay, which makes failover slower.

  The guarantee does not hold if the whole machine is paused, as a virtual
  machine can be: CMD runs briefly after it resumes. To be safe from that, the
  resource that CMD writes to must reject a RAFT_TERM lower than the highest
  that it has seen.

Unless this process has CAP_KILL, CMD runs with no_new_privs, so that it cannot
become a user that may not be killed (see --allow-new-privileges).

Under a CPU quota, CMD runs at the lowest priority, so that this process can
renew the lease. If the quota is at most one CPU, CMD is also bound to one CPU.

How CMD stops:
  It exits:    Leadership is transferred, and another host starts CMD at once.
               This member stays in the cluster, but does not campaign for 1 s.
               The delay doubles with each further exit, up to 60 s. If no other
               member can take over, CMD restarts here after the delay.
  Lease lost:  CMD and its descendants get SIGKILL; with --grace, SIGTERM first.
  Transfer:    CMD gets --stop-signal (see --stop-signal-to) while this member
               is still the leader. Leadership moves when CMD and all its
               descendants have exited. They get SIGKILL after --stop-timeout.
               Triggered by SIGTERM or SIGINT to this process, raft transfer,
               raft step-down and --take-back.
  Unhealthy:   After --health-retries consecutive failures of --health-cmd, CMD
               is stopped as for a transfer, and that counts as its exit.

CMD and --health-cmd inherit the environment of this process, without the
variables for systemd's notifications, plus:
  RAFT_TERM           fencing token: increases with each new leader, and is
                      never reused on another host
  RAFT_NODE_ID        this member's id   RAFT_CLUSTER      cluster name
  RAFT_LEADER_ID      this member's id   RAFT_LEADER_ADDR  its address
  RAFT_EVENT          always leader      RAFT_SEQ          status change counter
  RAFT_LEASE_SECONDS  lease duration     RAFT_STATE_DIR    for raft status
  RAFT_KV             the key/value store on this host (--kv)
  RAFT_KV_PASSWORD_FILE  its password, so that raft kv needs no options

Signals:
  TERM, INT         stop CMD, transfer leadership and exit with 0; a second
                    signal kills CMD and exits with 128+N. A voter that the
                    leader needs for its lease waits until CMD has stopped there
  HUP               reload the keys, password, certificate and peer addresses
  QUIT, USR1, USR2  forward to CMD's process group (see --forward)

Exit status:
  0    stopped by SIGTERM or SIGINT
  78   invalid configuration or data directory, or CAP_SETUID without CAP_KILL;
       restarting does not help
  125  raft itself failed, or the command line is invalid
  126  CMD is not executable
  127  CMD was not found
  With --once: the status of CMD, 128+N if signal N killed it, or 75 if CMD was
  stopped because leadership was lost or transferred. It is never 0 if CMD was
  unhealthy

Example, on the first of three hosts:
  raft exec --cluster billing --id 1 --listen 10.0.0.1:7400 \\
    --peer 2=10.0.0.2:7400 --peer 3=10.0.0.3:7400 \\
    --state-dir /var/lib/raft --key-file /etc/raft/key --auto \\
    -- /usr/bin/billingd --foreground")]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    program: ChildOptions,
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let (error, status) = match executable::find(&args.command) {
        Err(error) => (error.to_string(), error.status()),
        Ok(()) => match supervise() {
            Ok(status) => return ExitCode::from(status),
            Err(Refusal { error, status }) => (error, status),
        },
    };
    crate::output::print_last_error("exec", error);
    ExitCode::from(status)
}

/// Runs the member, and the child while the member is leader. Returns the exit status.
fn supervise() -> Result<u8, Refusal> {
    // Install the handlers before the member starts, so that no signal is missed.
    let mut signals = Signals::new(signals::HANDLED).map_err(|error| Refusal {
        error: member::no_signals(error),
        status: FAILED,
    })?;
    let descendants = Descendants::adopt().map_err(|error: io::Error| error.to_string())?;
    let (args, raw_options) = config::read::<Args>(None)?;
    let privileges = Privileges::of_this_process(args.program.allow_new_privileges)?;
    let mut settings = args.options.settings()?;
    // The supervisor enforces its own timeout for stopping the child.
    settings.stop_timeout = Some(Duration::MAX);
    let notifier = Notifier::new(&settings);
    let time_to_kill = match settings.validate() {
        Ok(config) => member::time_to_kill(&config, settings.kill_delay, args.program.grace)?,
        // Starting the member reports this error.
        Err(_) => Duration::ZERO,
    };
    let transfer_file = failover::for_keeper(&settings);
    let if_missing = member::IfMissing::Wait(&mut signals);
    let started = member::start(&args.options, settings, raw_options, if_missing);
    let member = started.map_err(|Refusal { error, status }| Refusal {
        error,
        status: if matches!(status, 0 | EX_CONFIG) {
            status
        } else {
            FAILED
        },
    })?;
    member.restores.gate().allow_for(args.program.stop_timeout);
    let transfer_file = transfer_file.unwrap_or_else(|error| {
        failover::warn_of(member.handle.id(), &error);
        None
    });
    let plan = driver::Plan {
        command: args.command,
        options: args.program,
        time_to_kill,
        descendants,
        notifier,
        privileges,
        transfer_file,
    };
    driver::run(member, signals, plan)
}
