//! An assertion that returns an explanation as an error instead of panicking.

pub(super) fn ensure(holds: bool, explain: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(explain()) }
}
