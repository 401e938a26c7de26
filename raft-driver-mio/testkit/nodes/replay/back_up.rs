fn back_up_before(
    bad_entry: LogIndex,
    copy: &Path,
    state: impl Storage,
    backup: &Path,
) -> Result<(), Box<dyn Error>> {
    let replay = History::open(copy)?.replay(state, bad_entry)?;
    for warning in replay.backup(backup)? {
        eprintln!("warning: {warning}");
    }
    Ok(())
}
