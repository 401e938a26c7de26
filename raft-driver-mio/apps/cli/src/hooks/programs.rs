//! The options that configure hooks.

use std::path::PathBuf;
use std::time::Duration;

use raft_driver_mio::duration;

use crate::executable;
use crate::input::path;

/// How much longer than the hook timeout a leadership transfer waits.
const TRANSFER_MARGIN: Duration = Duration::from_secs(1);

// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct HookOptions {
    /// Executable to run when this node becomes the leader and holds the lease
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_ON_LEADER")]
    on_leader: Option<PathBuf>,
    /// Executable to run at startup, and whenever this node stops being the leader or loses the
    /// lease
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_ON_FOLLOWER")]
    pub(super) on_follower: Option<PathBuf>,
    /// Executable to run when the leader changes or is lost
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_ON_CHANGE")]
    pub(super) on_change: Option<PathBuf>,
    /// Timeout after which a hook is killed
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_HOOK_TIMEOUT", default_value = "30s")]
    pub(super) hook_timeout: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Hook {
    Leader,
    Follower,
    Change,
}

impl Hook {
    const ALL: [Hook; 3] = [Hook::Leader, Hook::Follower, Hook::Change];

    /// The option without dashes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Hook::Leader => "on-leader",
            Hook::Follower => "on-follower",
            Hook::Change => "on-change",
        }
    }
}

impl HookOptions {
    /// Returns the hooks, or `None` if none is configured. Fails if one is not executable.
    pub(crate) fn check(self) -> Result<Option<HookOptions>, String> {
        let mut any = false;
        for hook in Hook::ALL {
            if let Some(program) = self.get(hook) {
                any = true;
                executable::find(&[program.into()])
                    .map_err(|error| format!("{}: {error}", hook.name()))?;
            }
        }
        Ok(any.then_some(self))
    }

    pub(crate) fn get(&self, hook: Hook) -> Option<&PathBuf> {
        match hook {
            Hook::Leader => self.on_leader.as_ref(),
            Hook::Follower => self.on_follower.as_ref(),
            Hook::Change => self.on_change.as_ref(),
        }
    }

    /// How long a leadership transfer waits for the hooks.
    pub(crate) fn stop_timeout(&self) -> Duration {
        self.hook_timeout.saturating_add(TRANSFER_MARGIN)
    }
}
