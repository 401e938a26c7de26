//! `raft node`: one node in the foreground.

use std::io;
use std::process::ExitCode;
use std::thread;

use raft_driver_mio::{Handle, Work};
use raft_replica::member::Supervision;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;
use tracing::info;

use crate::hooks;
use crate::member::background::Task;
use crate::member::options::Options;
use crate::member::{self, IfMissing, Member, Refusal, config, systemd};
use crate::notification::Notifier;

/// Run one node of a cluster in the foreground
///
/// The node takes part in leader election and replication, and logs each change to standard error.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Signals:
  TERM, INT  transfer leadership and exit with 0; a second signal exits at once.
             A voter that the leader of raft exec needs for its lease waits
             until the command has stopped there
  HUP        reload the secrets and peer addresses, like raft reload
  USR1       log the node's status
  USR2       give up leadership, like raft step-down
  QUIT       like USR1 followed by TERM

Hooks are executables that run one at a time, without a shell:
  --on-leader    If it fails, the node gives up leadership. It is killed if the
                 lease expires.
  --on-follower  Runs at startup, and after each leadership for which
                 --on-leader was started. It is retried if it fails, and the
                 node does not campaign until it succeeds. During a leadership
                 transfer, it runs while the node is still the leader.
  --on-change    Runs after each leader change.
After a crash, another node may become leader before --on-follower has run here.
If a process must be dead before it starts elsewhere, use raft exec.

Hooks receive these environment variables, and the RAFT_ values also as one line
of JSON on standard input:
  RAFT_HOOK    on-leader, on-follower or on-change
  RAFT_EVENT   leader     this node is the leader, and --on-leader has succeeded
               follower   another node is the leader
               no_leader  no leader is known, or this node has no lease or is
                          transferring leadership
               stopping   this node is shutting down
  RAFT_TERM    fencing token: send it with everything that the hook writes
  RAFT_SEQ     a counter that increases while this process runs
  RAFT_NODE_ID, RAFT_CLUSTER, RAFT_LEADER_ID, RAFT_LEADER_ADDR,
  RAFT_LEASE_SECONDS, RAFT_STATE_DIR, RAFT_KV, RAFT_KV_PASSWORD_FILE
  PATH, HOME, USER, LOGNAME, SHELL, LANG, LC_ALL, TZ, TMPDIR, XDG_RUNTIME_DIR

Exit status:
  0   stopped by a signal
  1   a runtime failure, or a port, a lock or the disk is unavailable
  2   invalid command line
  78  invalid configuration, hook or data directory; restarting does not help

Example, on the first of three hosts:
  raft node --cluster billing --id 1 --listen 10.0.0.1:7400 \\
    --peer 2=10.0.0.2:7400 --peer 3=host3.example:7400 \\
    --state-dir /var/lib/raft --key-file /etc/raft/key --auto

The same with a file that all hosts share (see raft check-config):
  raft node --config /etc/raft/cluster.toml --auto")]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    hooks: hooks::HookOptions,
    /// Exit as soon as the node has started. Use it with --init or --join to create the data
    /// directory
    #[arg(long)]
    exit: bool,
}

pub(crate) fn run() -> ExitCode {
    match start_and_wait() {
        Ok(()) => ExitCode::SUCCESS,
        Err(Refusal { error, status }) => {
            crate::output::print_last_error("node", error);
            ExitCode::from(status)
        }
    }
}

fn start_and_wait() -> Result<(), Refusal> {
    let failed = |error| Refusal { error, status: 1 };
    // Install the handlers before the node starts, so that no signal is missed.
    let mut signals = Signals::new(SIGNALS).map_err(|error| failed(member::no_signals(error)))?;
    let (args, raw_options) = config::read::<Args>(None)?;
    let programs = args.hooks.check()?;
    let mut settings = args.options.settings()?;
    settings.stop_timeout = programs.as_ref().map(hooks::HookOptions::stop_timeout);
    let notifier = Notifier::new(&settings);
    let if_missing = if args.exit {
        IfMissing::Fail
    } else {
        IfMissing::Wait(&mut signals)
    };
    // What a hook has set up, such as a virtual address, outlives this process.
    #[cfg(target_os = "linux")]
    let failover = (programs.is_none() && !args.exit).then(|| crate::failover::for_node(&settings));
    let Member {
        handle,
        reload,
        kv: _kv,
        restores: _restores,
        log,
    } = member::start(&args.options, settings, raw_options, if_missing)?;
    #[cfg(target_os = "linux")]
    if let Some(Err(error)) = failover {
        crate::failover::warn_of(handle.id(), &error);
    }
    let hooks = programs.map(|programs| hooks::start(&handle, notifier, programs));
    let stop: Box<dyn Fn() + Send> = match &hooks {
        Some(hooks) => Box::new(hooks.stopper()),
        None => {
            let handle = handle.clone();
            // Jobs that checked `raft is-leader` may still be running.
            Box::new(move || handle.shutdown(Work::MayRun))
        }
    };
    handle_signals(signals, handle.clone(), reload, stop)
        .map_err(|error| failed(member::no_thread(error)))?;
    if args.exit {
        handle.abort();
    }
    let ended = handle.join();
    let clear = hooks.is_none_or(hooks::Hooks::join);
    drop(log);
    ended.map_err(|error| Refusal::stopped(&error, 1))?;
    if clear {
        Ok(())
    } else {
        Err(failed(
            "--on-follower failed: the work that it should stop may still be running".to_owned(),
        ))
    }
}

const SIGNALS: [i32; 6] = [SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2];

/// Logs the state of the node. Does not wait for the node, which may hang.
fn log_status(handle: &Handle) {
    let status = handle.latest();
    let lease = handle.lease();
    info!(
        event = "status",
        node = handle.id().0,
        role = %status.role,
        term = status.term.0,
        leader = status.leader.map(|leader| leader.0),
        active = handle.serving().is_some(),
        lease = lease.map_or(0.0, |(_, left)| left.as_secs_f64())
    );
}

/// The first termination signal shuts the node down gracefully. The second exits the process, even
/// if the node hangs.
fn handle_signals(
    mut signals: Signals,
    handle: Handle,
    reload: Task,
    stop: Box<dyn Fn() + Send>,
) -> io::Result<()> {
    let leader = handle.clone();
    let step_down = Task::start("raft-step-down", move || {
        if let Err(error) = leader.step_down() {
            info!(event = "step_down_refused", node = leader.id().0, %error);
        }
    })?;
    thread::spawn(move || {
        let mut stopping = false;
        for signal in signals.forever() {
            match signal {
                SIGHUP => reload.request(),
                SIGUSR1 => log_status(&handle),
                SIGUSR2 => step_down.request(),
                _ if stopping => std::process::exit(128 + signal),
                _ => {
                    stopping = true;
                    if signal == SIGQUIT {
                        log_status(&handle);
                    }
                    systemd::stopping();
                    handle.supervise(Supervision::WillShutDown);
                    stop();
                }
            }
        }
    });
    Ok(())
}
