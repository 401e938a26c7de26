use std::error::Error;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use raft_driver_mio::{NodeId, Settings, Storage, restore};

/// `scratch` is a new directory, and `command` is any command that runs the migration.
fn try_activation<S>(
    backup: &Path,
    scratch: &Path,
    state: S,
    command: S::Command,
    is_migrated: impl FnOnce(&S) -> bool,
) -> Result<(), Box<dyn Error>>
where
    S: Storage<Command: Send, Answer: Send + Sync> + Send + Sync + 'static,
{
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let mut settings = Settings::new("trial", NodeId(1), socket, scratch);
    settings.alone = true;
    let node = restore(settings, state, backup)?;
    let trial = || -> Result<(), Box<dyn Error>> {
        while node.version() < S::VERSION {
            node.try_wait(node.applied(), Duration::from_millis(100))?;
        }
        node.proposal(command).wait(Duration::MAX)?;
        node.read(is_migrated)?.then_some(()).ok_or("wrong data")?;
        // The migrated state must also fit into a snapshot.
        node.compact()?;
        Ok(())
    };
    let result = trial();
    node.abort();
    // After a panic, this error has its message.
    node.join()?;
    result
}
