//! Deprecated aliases that keep older code compiling. `docs/reference/archive.md` lists the names that could not be kept.

use crate::status::Status;

#[doc(hidden)]
#[deprecated(note = "use `Status`")]
pub type View = Status;

#[doc(hidden)]
#[deprecated(note = "use `Status`")]
pub type Reported = Status;

#[doc(hidden)]
#[deprecated(note = "use `Status`")]
pub type PeerReport = Status;

pub(crate) mod in_control {
    #[doc(hidden)]
    #[deprecated(note = "use `Status`")]
    pub type Change = crate::status::Status;

    #[doc(hidden)]
    #[deprecated(note = "use `raft_driver_mio::Lost`")]
    pub type Lost = crate::status::Lost;

    #[doc(hidden)]
    #[deprecated(note = "use `STATUS_SCHEMA`")]
    pub const CHANGE_SCHEMA: u32 = crate::status::STATUS_SCHEMA;
}
