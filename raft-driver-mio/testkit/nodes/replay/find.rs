/// If this fails, aborts or hangs, its last line has named the entry.
fn find_bad_entry(copy: &Path, state: impl Storage) -> Result<(), ReplayError> {
    let mut replay = History::open(copy)?.replay_from_start(state)?;
    while let Some(index) = replay.next_index() {
        println!("applying {index}");
        replay.step()?;
    }
    println!("no entry fails");
    Ok(())
}
