//! `raft check-config`.

use std::process::ExitCode;
use std::time::Duration;

use raft_core::Config;
use raft_driver_mio::Settings;
use raft_driver_mio::driver::{kill_budget, takeover_wait};
use raft_driver_mio::error::StartError;

use crate::ask::{self, Failure};
#[cfg(target_os = "linux")]
use crate::exec::options::ChildOptions;
use crate::hooks::HookOptions;
use crate::input::path::requires_systemd;
use crate::member::options::Options;
use crate::member::{self, EX_CONFIG, config};

/// Check a configuration without starting a node
///
/// Validates the options of both raft node and raft exec, the key file, the hooks, and every node
/// in a shared file. Then prints the resulting timings, such as the failover time. A key that is a
/// systemd credential is checked only when this command runs inside the service.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   the configuration is valid
  2   invalid command line
  78  the configuration is invalid; standard error says where, and how to fix it

Example:
  raft check-config --config /etc/raft/cluster.toml

All hosts can share one file. Its keys are options of raft node and raft exec:
  cluster = \"billing\"
  auto = true
  state-dir = \"/var/lib/raft\"
  key-file = \"/etc/raft/key\"
  election-timeout = \"500ms\"

  [[node]]
  id = 1
  address = \"10.0.0.1:7400\"   # where the other nodes reach this one
  host = \"host1\"              # name of the host that runs this node
  [[node]]
  id = 2
  address = \"10.0.0.2:7400\"
  host = \"host2\"
  http = \"127.0.0.1:7402\"     # also `kv` and `kv-address`: for this node only
  [[node]]
  id = 3
  address = \"host3.example:7400\"
  listen = \"10.0.0.3:7400\"    # needed if `address` is a host name
  witness = true              # votes, but runs no program")]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    hooks: HookOptions,
    #[command(flatten)]
    program: ChildOptions,
}

// `raft exec` needs Linux, but this option is accepted on every system. A doc comment would become
// the subcommand's description.
#[cfg(not(target_os = "linux"))]
#[derive(Debug, clap::Args)]
struct ChildOptions {
    /// Time between SIGTERM and SIGKILL when raft exec loses the lease
    #[arg(long, value_name = "DURATION", value_parser = raft_driver_mio::duration::parse, env = "RAFT_GRACE", default_value = "0s")]
    grace: Duration,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let checked = check(&args.options).map_err(|error| Failure::new(error, EX_CONFIG));
    let printed = checked.map(|text| {
        crate::output::print(&text);
        0
    });
    ask::exit("check-config", printed)
}

fn check(options: &Options) -> Result<String, String> {
    let nodes = match &options.config {
        Some(path) if options.shared.values.id.is_none() => config::nodes(path)?,
        _ => Vec::new(),
    };
    let Some((first, others)) = nodes.split_first() else {
        return check_node(None);
    };
    let check = |id: &u64| check_node(Some(*id)).map_err(|error| format!("node {id}: {error}"));
    let text = check(first)?;
    others.iter().try_for_each(|id| check(id).map(|_| ()))?;
    Ok(text)
}

/// Validates the options of one node, which [`config::read`] selects.
fn check_node(node: Option<u64>) -> Result<String, String> {
    let (mut args, _) = config::read::<Args>(node)?;
    args.hooks.check()?;
    let options = &mut args.options;
    let values = &mut options.shared.values;
    let encrypted = values.key_file.is_some();
    // These paths are defined, and credentials are readable, only inside the systemd service.
    for path in [&mut values.state_dir, &mut values.trace] {
        if path.as_deref().is_some_and(requires_systemd) {
            *path = Some(".".into());
        }
    }
    let credential = values.key_file.take_if(|path| requires_systemd(path));
    let mut settings = if options.store.requires_systemd() {
        options.settings_without_store_files()?
    } else {
        options.settings()?
    };
    settings.insecure |= credential.is_some();
    let config = settings.validate().map_err(StartError::Settings);
    let config = config.map_err(|error| member::explain(&error))?;
    member::time_to_kill(&config, settings.kill_delay, args.program.grace)?;
    Ok(describe(&settings, &config, encrypted))
}

/// Describes the effects of the configuration, one per line.
fn describe(settings: &Settings, config: &Config, encrypted: bool) -> String {
    let voters = voters(settings);
    let failures = (voters - 1) / 2;
    let lease = config.lease().unwrap_or_default();
    let wait = takeover_wait(config, settings.kill_delay);
    let encryption = if encrypted {
        "encrypted"
    } else if settings.insecure {
        "not encrypted: there is no key"
    } else {
        "encrypted with the key of the user who starts the node"
    };
    let kill_delay = match (settings.kill_delay, wait) {
        (Duration::ZERO, _) => "0 ms: the kill budget is enough".to_owned(),
        (delay, Duration::ZERO) => format!("{}: fits into the kill budget", ms(delay)),
        (delay, wait) => format!(
            "{}: delays each new leader by {} after a crash",
            ms(delay),
            ms(wait)
        ),
    };
    let lines = [
        (
            "cluster",
            format!("{}, {voters} voters, {failures} may fail", settings.cluster),
        ),
        ("datagrams", encryption.to_owned()),
        ("heartbeat", ms(config.heartbeat_interval())),
        ("election timeout", ms(config.election_timeout())),
        (
            "lease",
            format!("{}: a partitioned leader stops after this time", ms(lease)),
        ),
        (
            "kill budget",
            format!(
                "{}: time to stop the leader's work without delaying failover",
                ms(kill_budget(config))
            ),
        ),
        ("kill delay", kill_delay),
        ("failover", failover(settings, config, wait)),
        ("dead process", after_exit(settings, config)),
        (
            "transfer",
            "immediate, once the old leader's work has stopped".to_owned(),
        ),
    ];
    let line = |(name, value): (&str, String)| format!("{name:18}{value}\n");
    lines.into_iter().map(line).collect()
}

fn voters(settings: &Settings) -> u32 {
    let others = settings
        .peers
        .iter()
        .map(|(id, _)| id)
        .filter(|id| **id != settings.id);
    let voters = others
        .chain([&settings.id])
        .filter(|id| !settings.learners.contains(id));
    (voters.count() as u32).max(1)
}

/// Describes how soon a leader is replaced if only its process has died.
fn after_exit(settings: &Settings, config: &Config) -> String {
    if !cfg!(target_os = "linux") || !settings.kill_delay.is_zero() || voters(settings) < 3 {
        return "like a crash of its host".to_owned();
    }
    let wait = config.election_timeout() - config.lease().unwrap_or_default();
    format!(
        "replaced at once with raft exec, or after {} with raft node or systemd; with hooks or in a container, like a crash of its host",
        ms(wait)
    )
}

/// Describes how long there is no active leader after a host's crash. A new leader becomes active
/// after `wait`.
fn failover(settings: &Settings, config: &Config, wait: Duration) -> String {
    let voters = voters(settings);
    let heartbeat = config.heartbeat_interval();
    let t = config.election_timeout();
    if voters < 3 {
        return "impossible: without the crashed node there is no majority".to_owned();
    }
    let usual = if settings.prefer.is_empty() {
        // On average, the last heartbeat is half an interval old. The first survivor's turn begins
        // a tenth of an interval after T.
        format!("{} on average", ms(t - heartbeat * 2 / 5 + wait))
    } else {
        // Which node campaigns first depends on which ones are running.
        format!("at least {}", ms(t - heartbeat + wait))
    };
    format!(
        "{usual} after a crash, {} at most unless a vote is split; plus two round trips and two disk syncs",
        ms(t * 2 + wait)
    )
}

/// `641 ms`, `64.1 ms`, `0.08 ms`.
fn ms(duration: Duration) -> String {
    let ms = duration.as_secs_f64() * 1e3;
    let decimals = match ms {
        ms if ms >= 100.0 => 0,
        ms if ms >= 1.0 => 1,
        _ => 2,
    };
    format!("{ms:.decimals$} ms")
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use raft_core::NodeId;

    use super::*;

    fn settings(heartbeat: u64) -> (Settings, Config) {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let mut settings = Settings::new("billing", NodeId(1), address(7400), "/nonexistent");
        settings.peers = [2, 3]
            .map(|id| (NodeId(id), address(7400 + id as u16).into()))
            .to_vec();
        settings.options.heartbeat_interval = Duration::from_millis(heartbeat);
        let config = settings.validate().expect("right");
        (settings, config)
    }

    #[test]
    fn the_reported_times_follow_from_the_timeouts() {
        let (settings, config) = settings(50);
        let text = describe(&settings, &config, true);
        for part in [
            "billing, 3 voters, 1 may fail".to_owned(),
            "lease             400 ms".to_owned(),
            "kill budget       90.1 ms".to_owned(),
            "failover          480 ms on average after a crash, 1000 ms at most".to_owned(),
        ] {
            assert!(text.contains(&part), "{text} does not contain {part}");
        }
    }

    #[test]
    fn a_kill_delay_adds_to_the_failover() {
        let (mut settings, config) = settings(50);
        settings.kill_delay = Duration::from_millis(90);
        let text = describe(&settings, &config, true);
        for part in ["90.0 ms: fits", "480 ms on average after a crash, 1000 ms"] {
            assert!(text.contains(part), "{text} does not contain {part}");
        }
        settings.kill_delay = Duration::from_secs(5);
        // 5.4 s * 101 / 99 - 500 ms.
        for part in [
            "5000 ms: delays each new leader by 5009 ms",
            "dead process      like a crash of its host",
            "5489 ms on average after a crash, 6009 ms at most",
        ] {
            let text = describe(&settings, &config, true);
            assert!(text.contains(part), "{text} does not contain {part}");
        }
        settings.prefer = vec![NodeId(2)];
        let text = describe(&settings, &config, true);
        assert!(
            text.contains("at least 5459 ms after a crash, 6009 ms"),
            "{text}"
        );
    }
}
