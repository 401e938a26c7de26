//! The metrics of the store.

use std::time::UNIX_EPOCH;

use super::Server;

/// Each metric as (name, field of `INFO`, help).
#[rustfmt::skip]
const FROM_INFO: [(&str, &str, &str); 21] = [
    ("kv_keys", "keys", "Number of keys."),
    ("kv_expiring_keys", "expires", "Number of keys with an expiry."),
    ("kv_expired_keys_total", "expired_keys", "Keys that have expired since the state was loaded."),
    ("kv_memory_bytes", "used_memory_dataset", "Memory of the keys and values."),
    ("kv_memory_limit_bytes", "maxmemory", "Memory of the keys and values at which writes are refused."),
    ("kv_once_memory_bytes", "used_memory_once", "Memory of the stored results of RAFT ONCE."),
    ("kv_client_memory_bytes", "mem_clients_normal", "Memory of the buffers of all clients."),
    ("kv_clients", "connected_clients", "Number of connected clients."),
    ("kv_clients_limit", "maxclients", "Number of clients at which connections are refused."),
    ("kv_blocked_clients", "blocked_clients", "Number of clients that wait in XREAD."),
    ("kv_subscribed_clients", "pubsub_clients", "Number of clients with a subscription."),
    ("kv_connections_total", "total_connections_received", "Connections that were accepted."),
    ("kv_rejected_connections_total", "rejected_connections", "Connections that were refused at the limit."),
    ("kv_evicted_clients_total", "evicted_clients", "Clients that were disconnected for their memory."),
    ("kv_commands_total", "total_commands_processed", "Commands that were received."),
    ("kv_errors_total", "total_error_replies", "Commands that got an error."),
    ("kv_refused_scripts_total", "refused_scripts", "Scripts that were not recognized."),
    ("kv_hits_total", "keyspace_hits", "Keys that GET and MGET found."),
    ("kv_misses_total", "keyspace_misses", "Keys that GET and MGET did not find."),
    ("kv_received_bytes_total", "total_net_input_bytes", "Bytes received from clients."),
    ("kv_sent_bytes_total", "total_net_output_bytes", "Bytes sent to clients."),
];

impl Server {
    /// Returns the store's metrics, to be appended to [those of the
    /// node](raft_driver_mio::Handle::metrics). This never blocks. The values are refreshed once a
    /// second.
    #[must_use]
    pub fn metrics(&self) -> String {
        let statistics = self.signal.statistics().clone();
        let mut text = self.metrics.clone();
        for (name, field, help) in FROM_INFO {
            text.add(name, help, statistics.get(field).copied());
        }
        let expiry = self.certificate_expiry();
        let seconds = expiry.map(|at| at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
        let help = "When the first certificate in the store's chain expires.";
        text.add("kv_certificate_expiry_timestamp_seconds", help, seconds);
        text.finish()
    }
}
