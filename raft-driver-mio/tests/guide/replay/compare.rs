/// Returns the first entry after which the two versions have different results or states.
fn first_difference<Old: Storage, New: Storage>(
    copy: &Path,
    (old, new): (Old, New),
    same_result: impl Fn(&Old::Answer, &New::Answer) -> bool,
    same_state: impl Fn(&Old, &New) -> bool,
) -> Result<Option<LogIndex>, ReplayError> {
    let history = History::open(copy)?;
    let mut old = history.replay_from_start(old)?;
    let first = old.next_index().ok_or(ReplayError::End)?;
    let mut new = history.replay(new, first)?;
    while let Some(index) = old.next_index() {
        let mut results = std::iter::zip(old.step()?, new.step()?);
        if !results.all(|(a, b)| same_result(&a, &b)) || !same_state(old.state(), new.state()) {
            return Ok(Some(index));
        }
    }
    Ok(None)
}
