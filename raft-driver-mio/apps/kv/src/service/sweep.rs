//! The periodic work of a service, which finds the clients that no event would make it look at.

use std::io::{Read, Write};
use std::time::Duration;

use tracing::{info, warn};

use super::client::Serving;
use super::{Host, Service};

/// See [the log events](crate#log-events).
const TARGET: &str = "raft_replica::kv::service::sweep";

/// How often unused client buffers are freed, and contact with the cluster is checked for clients
/// that wait for changes. Without a leader, a closed connection is dropped after one or two of
/// these intervals.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

impl<H: Host, S: Read + Write> Service<H, S> {
    /// Keeps the commands of clients that have given up from running when a leader returns, and
    /// frees their connections.
    fn drop_gone_clients(&mut self, host: &mut H) {
        let has_leader = host.has_leader();
        let clients = self.clients.iter_mut();
        let gone: Vec<_> = clients
            .filter_map(|(id, client)| client.is_gone(has_leader).then_some(*id))
            .collect();
        if !gone.is_empty() {
            info!(target: TARGET, event = "kv_abandoned", clients = gone.len());
        }
        for id in gone {
            self.close(host, id);
        }
        if !has_leader {
            self.writes.expire_batches_of_gone_clients();
            let unread = self
                .clients
                .iter()
                .filter(|(_, client)| client.may_hide_end());
            let unread: Vec<_> = unread.map(|(id, _)| *id).collect();
            unread.into_iter().for_each(|id| self.enqueue(id));
        }
    }

    fn drop_dismissed_clients(&mut self, host: &mut H) {
        let clients = self.clients.iter_mut();
        let over: Vec<_> = clients
            .filter_map(|(id, client)| client.dismissal.as_mut()?.is_over().then_some(*id))
            .collect();
        over.into_iter().for_each(|id| self.close(host, id));
    }

    pub(super) fn sweep(&mut self, host: &mut H, turn: &Serving) {
        let now = (turn.clock)();
        self.next_sweep = now + SWEEP_INTERVAL;
        self.drop_gone_clients(host);
        self.drop_dismissed_clients(host);
        self.shared.set_uptime(now.saturating_sub(self.started));
        self.load.memory = self
            .clients
            .values_mut()
            .map(|client| client.clean(&turn.now))
            .sum();
        for script in self.shared.take_refused_scripts() {
            warn!(
                target: TARGET, event = "kv_script_refused",
                sha1 = script.sha1,
                reason = script.reason
            );
        }
        if self
            .clients
            .values()
            .any(|client| client.connection.needs_contact())
            && let Some(reason) = self.watchers.lost_contact(host, now)
        {
            let clients = self.clients.iter_mut();
            let ended: Vec<_> = clients
                .filter_map(|(id, client)| client.cut_off(reason).then_some(*id))
                .collect();
            warn!(target: TARGET, event = "kv_watches_ended", %reason, clients = ended.len());
            for id in ended {
                self.end_wait(host, id);
                self.enqueue(id);
            }
        }
    }
}
