//! `raft exec` runs a command, called the child, on one host of the cluster at a time. The child must be dead before another node can start
//! its own, even if any of the processes involved is killed or stopped.
//!
//! - The *supervisor* (this process) is a member of the cluster.
//! - The *keeper* is the child's parent. It knows when the lease expires, and kills the child and all its descendants then, or when the
//!   supervisor exits.
//! - The *shim* asks the kernel to kill it when the keeper dies, and then executes the command, becoming the child.

mod descendants;
mod events;
mod exit;
mod keeper;
mod keepers;
mod link;
mod options;
mod protocol;
mod shim;
mod signals;
mod supervisor;

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use signal_hook::iterator::Signals;

use crate::member::config;
use crate::member::options::Options;
use crate::member::{self, EX_CONFIG, Refusal};
use crate::notification::Notifier;
use crate::program;

use descendants::Descendants;
use exit::FAILED;
use options::ProgramOptions;

pub(crate) use keeper::{Args as KeeperArgs, run as keep};
pub(crate) use shim::{Args as ProgramArgs, run as become_program};

/// Run a program on one host of the cluster at a time
///
/// This process is a member of the cluster, as raft node is. It runs CMD while it leads with a valid lease, and only
/// then. CMD runs without a shell and without standard input, in its own process group. CMD must stay in the
/// foreground: when it ends, all processes that it left behind are killed. Needs Linux.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Guarantee:
  T is --election-timeout and L the lease (0.8 T). G is --kill-delay, but at
  least what L leaves of T (90 ms by default). At t0 the leader sent the last
  heartbeat that a majority answered.
  CMD on the old leader is dead at t0 + L + G at the latest. CMD on a new leader
  starts no earlier, even if clocks drift by 1 %. After an orderly hand-over the
  new leader starts CMD at once.
  The system must carry out a SIGKILL within G minus --grace. Choose a longer
  --kill-delay for hosts under heavy load. Each new leader then waits longer.
  This also holds if this process is killed or stopped, or its disk, network or
  host fails. It does not hold if the whole machine is paused, such as a virtual
  machine: CMD runs on for a moment when the machine continues. To be safe from
  that, the resource that CMD writes to must refuse a RAFT_TERM lower than the
  highest that it has seen.

When CMD ends:
  By itself:   the leadership passes on, and another host starts CMD at once.
               This member stays in the cluster, but does not lead for 1 s,
               doubled after each further end up to 60 s. If no other member can
               lead, CMD starts here again after that time.
  Lease lost:  SIGKILL to CMD and its descendants. With --grace, SIGTERM first.
  Hand-over:   --stop-signal while this member still leads, and SIGKILL after
               --stop-timeout. The leadership passes on when CMD has ended.
               Causes: SIGTERM or SIGINT to this process, raft transfer, raft
               step-down, --take-back.

Environment of CMD: that of this process, and
  RAFT_TERM           fencing token: grows with every leadership, never repeats
                      on another host
  RAFT_NODE_ID        this member        RAFT_CLUSTER      name of the cluster
  RAFT_LEADER_ID      this member        RAFT_LEADER_ADDR  its address
  RAFT_EVENT          leader             RAFT_SEQ          grows while raft runs
  RAFT_LEASE_SECONDS  length of lease    RAFT_STATE_DIR    for raft status
  RAFT_KV             the key/value store on this host (--kv)

Signals:
  TERM, INT         stop CMD, hand over, exit with 0; a second one kills CMD and
                    exits with 128+N
  HUP               read keys, password, certificate and peers' addresses again
  QUIT, USR1, USR2  pass on to CMD's group (see --forward)

Exit status:
  0    stopped by SIGTERM or SIGINT
  78   wrong configuration or state, as with raft node: a restart does not help
  125  raft itself failed, or an option is wrong
  126  CMD is not executable
  127  CMD does not exist
  With --once: the status of CMD, 128+N if signal N killed it, or 75 if CMD had
  to end because the leadership was lost or handed over

Example, the first of three hosts, at its very first start:
  raft exec --cluster billing --id 1 --listen 10.0.0.1:7400 \\
    --peer 2=10.0.0.2:7400 --peer 3=10.0.0.3:7400 \\
    --state-dir /var/lib/raft --key-file /etc/raft/key --init \\
    -- /usr/bin/billingd --foreground")]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    program: ProgramOptions,
    /// The program and its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let (error, status) = match program::find(&args.command) {
        Err(error) => (error.to_string(), error.status()),
        Ok(()) => match supervise() {
            Ok(status) => return ExitCode::from(status),
            Err(Refusal { error, status }) => (error, status),
        },
    };
    crate::output::complain("exec", error);
    ExitCode::from(status)
}

/// Runs the member, and the child while the member is leader. Returns the exit status.
fn supervise() -> Result<u8, Refusal> {
    // Install the handlers before the member starts, so that no signal is missed.
    let signals = Signals::new(signals::HANDLED).map_err(|error| Refusal {
        error: format!("signals: {error}"),
        status: FAILED,
    })?;
    let descendants = Descendants::adopt().map_err(|error: io::Error| error.to_string())?;
    let (args, texts) = config::read::<Args>(None)?;
    if args.program.restart && args.program.once {
        return Err("restart: `once` is set too: leave one of the two out"
            .to_owned()
            .into());
    }
    let mut settings = args.options.settings()?;
    // The supervisor enforces its own timeout for stopping the child.
    settings.stop_timeout = Some(Duration::MAX);
    let notifier = Notifier::new(&settings, args.options.kv);
    let time_to_kill = match settings.validate() {
        Ok(config) => member::time_to_kill(&config, settings.kill_delay, args.program.grace)?,
        // Starting the member reports this error.
        Err(_) => Duration::ZERO,
    };
    let started = member::start(&args.options, settings, texts);
    let member = started.map_err(|Refusal { error, status }| Refusal {
        error,
        status: if status == EX_CONFIG { status } else { FAILED },
    })?;
    let plan = supervisor::Plan {
        command: args.command,
        options: args.program,
        time_to_kill,
        descendants,
        notifier,
    };
    supervisor::run(member, signals, plan)
}
