use std::error::Error;
use std::fmt::Debug;
use std::path::Path;

use raft_driver_mio::{History, LogIndex, ReplayError, Storage};

fn list<S: Storage<Command: Debug>>(copy: &Path) -> Result<(), ReplayError> {
    let history = History::open(copy)?;
    for entry in history.entries::<S>() {
        let entry = entry?;
        println!("{} {:?} {:?}", entry.index, entry.time, entry.commands);
    }
    println!("last entry: {:?}", history.last());
    Ok(())
}
