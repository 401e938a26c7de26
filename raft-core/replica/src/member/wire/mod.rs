//! What members send to each other, and its encoding.
//!
//! Members of different releases run in one cluster, so every byte here is fixed once it is
//! released. These modules import no component, so a change to a component cannot alter a format by
//! accident, and any component can use them.
//!
//! | a [`packet`] carries | modules |
//! |---|---|
//! | a handshake | [`handshake`], and [`recovery`] for the response to a former cluster |
//! | a datagram | a [`header`], then a message of the core with its [`trailer`], or a [`probe`] |
//! | entries, requests and control messages | a [`header`], then [`frames`] |
//! | in a control message | a [`goal`], a [`cause`], or a step of a [`comparison`] and its [result](compared) |
//! | in an entry or a snapshot | the [`record`] of addresses and [`incarnations`] |

pub(super) mod assessment;
pub(super) mod cause;
pub(super) mod compared;
pub(super) mod comparison;
pub(super) mod condition;
pub(super) mod frames;
pub(super) mod goal;
pub(super) mod handshake;
pub(super) mod header;
pub(super) mod incarnations;
pub(super) mod packet;
pub(super) mod probe;
pub(super) mod record;
pub(super) mod recovery;
mod refusal;
pub(super) mod trailer;
