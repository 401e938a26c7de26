use std::error::Error;
use std::path::Path;

use raft_driver_mio::{History, LogIndex, Storage};

/// `state` is the initial state of the release that still had the data.
fn back_up_kept(copy: &Path, state: impl Storage, backup: &Path) -> Result<(), Box<dyn Error>> {
    let history = History::open(copy)?;
    let last = history.last().index;
    let replay = history.replay(state, LogIndex(last.0 + 1))?;
    for warning in replay.backup(backup)? {
        eprintln!("warning: {warning}");
    }
    println!("the backup ends with entry {last}");
    Ok(())
}
