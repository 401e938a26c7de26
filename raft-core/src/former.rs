//! Deprecated aliases that keep older code compiling. `raft-driver-mio/docs/reference/archive.md` lists the changes that have no alias.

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
