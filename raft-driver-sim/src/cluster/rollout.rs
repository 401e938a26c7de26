//! Gives each process other values for the settings that may differ between nodes, as during a
//! rollout.
//!
//! The limits only shrink, so the bounds on memory and disk space still hold.

use raft_core::{Config, NodeId, Options};
use raft_replica::member::{CompareSchedule, Settings};

use super::hosts::Hosts;
use crate::random::{Random, Stream};

/// The smallest log limit that a process gets for this one.
pub(super) fn smaller_log(log: u64) -> u64 {
    log * 3 / 4
}

impl Hosts<'_> {
    /// The settings of the process that is starting on a node.
    pub(super) fn settings_of_start(&self, node: NodeId) -> Settings {
        let mut settings = self.host(node).settings.clone();
        if self.setup.has_unequal_settings {
            let index = node.0 as usize;
            let starts = self.counts(node).starts;
            let mut random = Random::new(!self.seed, Stream::Node { index, starts });
            vary(&mut settings, &self.setup.options, &mut || {
                random.below(3) == 0
            });
        }
        settings
    }
}

fn vary(settings: &mut Settings, options: &Options, differs: &mut dyn FnMut() -> bool) {
    let limits = &mut settings.limits;
    if differs() {
        limits.log = smaller_log(limits.log);
    }
    for limit in [
        &mut limits.packet,
        &mut limits.backlog,
        &mut limits.uncommitted,
    ] {
        *limit /= 1 + usize::from(differs());
    }
    if differs() {
        let window = (options.window / 8).max(8);
        let config = Config::new(settings.config.id(), Options { window, ..*options });
        settings.config = config.expect("any window is valid");
    }
    if differs() {
        settings.auto_scale = settings.auto_scale.map(|silence| silence * 3 / 2);
    }
    if differs() {
        settings.take_back.clear();
    }
    settings.keep_slow_leader |= differs();
    if differs() {
        settings.compare = CompareSchedule::Never;
    }
}
