//! Former names, so that older programs still build. `docs/compatibility.md` lists those that could not stay.

use crate::{Actions, Config, MemberSet, Membership};

#[doc(hidden)]
#[deprecated(note = "use `MemberSet`")]
pub type VoterSet = MemberSet;

#[doc(hidden)]
#[deprecated(note = "use `<Actions as IntoIterator>::IntoIter`")]
pub type IntoIter = <Actions as IntoIterator>::IntoIter;

#[doc(hidden)]
impl Config {
    #[deprecated(note = "use `Membership::MAX_MEMBERS`")]
    pub const MAX_VOTERS: usize = Membership::MAX_MEMBERS;
}
