//! The program of `raft exec` in `faults.py`. All containers share one kernel and one file, so its
//! lock shows any overlap.

use std::io::Write;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut ledger = std::fs::File::options().append(true).open("/ledger")?;
    let company = ledger.try_lock().map_or("twice", |()| "alone");
    let term = std::env::var("RAFT_TERM")?;
    let node = std::env::var("RAFT_NODE_ID")?;
    ledger.write_all(format!("{term} {node} {company}\n").as_bytes())?;
    loop {
        std::thread::park();
    }
}
