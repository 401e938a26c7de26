//! `raft node`: one node in the foreground.

use std::io;
use std::process::ExitCode;
use std::thread;

use raft_driver_mio::{Handle, Work};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;
use tracing::info;

use crate::hooks;
use crate::member::background::Task;
use crate::member::options::Options;
use crate::member::{self, Member, Refusal, config, systemd};
use crate::notification::Notifier;

/// Run one node of a cluster in the foreground
///
/// The node elects a leader together with its peers, and logs each change on standard error.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Signals:
  TERM, INT  hand over the leadership, exit with 0; a second one exits at once
  HUP        read keys, password, certificate and peers' addresses again
  USR1       log the state of the node
  USR2       give up the leadership, as raft step-down does
  QUIT       as USR1, then as TERM

Hooks are programs that run without a shell, one at a time:
  --on-leader    If it fails, the node gives up its leadership. It is killed if
                 the lease ends.
  --on-follower  Runs at the start, and after each leadership for which
                 --on-leader was started. It is repeated if it fails, and until
                 it succeeds the node does not campaign. In an orderly hand-over
                 it runs while the node still leads.
  --on-change    Runs after each change of the leader.
After a crash another node may lead before --on-follower has run here. A program
that must be dead before it starts elsewhere needs raft exec.

Hooks get these variables, and the same values as a line of JSON on standard
input:
  RAFT_HOOK    on-leader, on-follower or on-change
  RAFT_EVENT   leader     this node leads, and --on-leader has succeeded
               follower   another node leads
               no_leader  no leader is known, or this node has no lease or hands
                          over
               stopping   this node ends
  RAFT_TERM    fencing token: pass it on with everything that the hook writes
  RAFT_SEQ     grows while this process runs
  RAFT_NODE_ID, RAFT_CLUSTER, RAFT_LEADER_ID, RAFT_LEADER_ADDR,
  RAFT_LEASE_SECONDS, RAFT_STATE_DIR
  PATH, HOME, USER, LOGNAME, SHELL, LANG, LC_ALL, TZ, TMPDIR, XDG_RUNTIME_DIR

Exit status:
  0   stopped by a signal
  1   failed while it ran, or a port, a lock or the disk is not available
  2   wrong option
  78  wrong configuration, hook or state: a restart does not help

Example, the first of three hosts, at its very first start:
  raft node --cluster billing --id 1 --listen 10.0.0.1:7400 \\
    --peer 2=10.0.0.2:7400 --peer 3=host3.example:7400 \\
    --state-dir /var/lib/raft --key-file /etc/raft/key --init

The same with a file for all hosts (see raft check-config):
  raft node --config /etc/raft/cluster.toml --init")]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    hooks: hooks::Programs,
    /// Exit as soon as the node has started. For the very first start, with --init or --join
    #[arg(long)]
    exit: bool,
    /// Stop without a hand-over when standard input ends, so that the node ends with its parent
    #[arg(long, hide = true)]
    exit_on_stdin_eof: bool,
}

pub(crate) fn run() -> ExitCode {
    match start_and_wait() {
        Ok(()) => ExitCode::SUCCESS,
        Err(Refusal { error, status }) => {
            crate::output::complain("node", error);
            ExitCode::from(status)
        }
    }
}

fn start_and_wait() -> Result<(), Refusal> {
    let failed = |error| Refusal { error, status: 1 };
    // Install the handlers before the node starts, so that no signal is missed.
    let signals = Signals::new(SIGNALS).map_err(|error| failed(format!("signals: {error}")))?;
    let (args, texts) = config::read::<Args>(None)?;
    let programs = args.hooks.check()?;
    let mut settings = args.options.settings()?;
    settings.stop_timeout = programs.as_ref().map(hooks::Programs::stop_timeout);
    let notifier = Notifier::new(&settings, args.options.kv);
    let Member {
        handle,
        reload,
        kv: _kv,
        log,
    } = member::start(&args.options, settings, texts)?;
    let hooks = programs.map(|programs| hooks::start(&handle, notifier, programs));
    let stop: Box<dyn Fn() + Send> = match &hooks {
        Some(hooks) => Box::new(hooks.stopper()),
        None => {
            let handle = handle.clone();
            // Jobs that checked `raft is-leader` may still be running.
            Box::new(move || handle.shutdown(Work::MayRun))
        }
    };
    obey_signals(signals, handle.clone(), reload, stop)
        .map_err(|error| failed(format!("a thread cannot be started: {error}")))?;
    if args.exit {
        handle.abort();
    }
    if args.exit_on_stdin_eof {
        let handle = handle.clone();
        thread::spawn(move || {
            // Treat a read error like the end of the input.
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            handle.abort();
        });
    }
    let ended = handle.join();
    let clear = hooks.is_none_or(hooks::Hooks::join);
    drop(log);
    ended.map_err(|error| Refusal::stopped(&error, 1))?;
    if clear {
        Ok(())
    } else {
        Err(failed(
            "--on-follower failed: what it should stop may still run".to_owned(),
        ))
    }
}

const SIGNALS: [i32; 6] = [SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2];

/// Logs the state of the node. Does not wait for the node, which may hang.
fn log_status(handle: &Handle) {
    let (status, lease) = (handle.latest(), handle.lease());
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

/// The first termination signal shuts the node down gracefully. The second exits the process, even if the node hangs.
fn obey_signals(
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
                    stop();
                }
            }
        }
    });
    Ok(())
}
