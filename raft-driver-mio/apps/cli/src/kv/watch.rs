//! `raft kv watch`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_driver_mio::raft_replica::Refusal;
use raft_kv::backup::Text;
use serde_json::json;

use super::client::Client;
use super::target::Target;
use crate::ask::{Failure, UNREACHABLE};

/// The interval between attempts to reconnect. Nothing announces that a node is back, and all
/// watchers of a lost node retry together.
const RECONNECT_DELAY: Duration = Duration::from_millis(500);

/// How long each request blocks, in milliseconds. The store discards old changes, so the cursor
/// must advance often even if only other keys change.
const BLOCK_MILLIS: &str = "1000";

/// A partitioned or hung member is reported after this time. Each iteration includes a read, which
/// needs a leader.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

struct Watch<'a> {
    prefix: &'a str,
    /// The values that were last printed, so that only differences are printed after reconnecting.
    shown: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Whether standard output is still open.
    is_read: bool,
    /// Whether the store has ever responded.
    has_connected: bool,
}

/// Returns when standard output is closed, if the very first request fails, or if the member was
/// removed.
pub(super) fn run(mut client: Client, target: &Target, prefix: &str) -> Result<(), Failure> {
    let mut watch = Watch {
        prefix,
        shown: BTreeMap::new(),
        is_read: true,
        has_connected: false,
    };
    let mut followed = watch.follow(&mut client);
    while let Err(Failure { error, status }) = followed {
        if !watch.has_connected || error.contains(&Refusal::Removed.to_string()) {
            return Err(Failure::new(error, status));
        }
        crate::output::print_error(
            "kv",
            format!(
                "{}: the printed values may be out of date. Retrying",
                error.trim_end_matches('.')
            ),
        );
        let again = std::iter::repeat_with(|| {
            std::thread::sleep(RECONNECT_DELAY);
            target.connect().ok()
        });
        let again = again.flatten().next();
        followed = again.map_or(Ok(()), |mut client| watch.follow(&mut client));
    }
    Ok(())
}

impl Watch<'_> {
    fn follow(&mut self, client: &mut Client) -> Result<(), Failure> {
        // Take the cursor before the scan, so that changes during the scan are not missed.
        let mut last = client.ask(&["RAFT", "LAST"])?.concat();
        let mut now = BTreeMap::new();
        client.scan(self.prefix, false, |key, value, _| {
            now.insert(key.to_vec(), value.to_vec());
            Ok(())
        })?;
        if std::mem::replace(&mut self.has_connected, true) {
            crate::output::print_error("kv", "the member is responding again");
        }
        let limited = client.socket.get_ref().set_read_timeout(Some(READ_TIMEOUT));
        limited.map_err(|error| Failure::new(error.to_string(), UNREACHABLE))?;
        let shown: Vec<_> = self.shown.keys().cloned().collect();
        for key in shown.into_iter().filter(|key| !now.contains_key(key)) {
            self.show(key, None);
        }
        for (key, value) in now {
            self.show(key, Some(value));
        }
        let stream = format!("changes:{}", self.prefix).into_bytes();
        while self.is_read {
            let latest = client.ask(&["RAFT", "LAST"])?.concat();
            let words = ["XREAD", "BLOCK", BLOCK_MILLIS, "STREAMS"].map(str::as_bytes);
            let response = client.ask(&[&words[..], &[&stream, &last]].concat())?;
            if response.is_empty() {
                // Up to `latest`, only other keys have changed.
                last = latest;
            }
            let mut changed = BTreeSet::new();
            // Skip the stream's name.
            for [id, _, command, _, key] in response.get(1..).unwrap_or_default().as_chunks().0 {
                last.clone_from(id);
                match &command[..] {
                    b"flushall" => changed.extend(self.shown.keys().cloned()),
                    _ => changed.extend([key.clone()]),
                }
            }
            for key in changed {
                let value = client.ask(&[&b"GET"[..], &key])?.pop();
                self.show(key, value);
            }
        }
        Ok(())
    }

    fn show(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        if self.shown.get(&key) == value.as_ref() {
            return;
        }
        let line =
            json!({ "key": Text::from(&key[..]), "value": value.as_deref().map(Text::from) });
        self.is_read &= crate::output::print(format!("{line}\n"));
        match value {
            Some(value) => self.shown.insert(key, value),
            None => self.shown.remove(&key),
        };
    }
}
