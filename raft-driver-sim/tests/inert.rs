//! A state machine that ignores its commands, for tests that only change the type of a state or of
//! a command.
//!
//! Each type of state machine compiles the whole check again. So there are only two, and a sample
//! decides at run time what they read.

use std::cell::RefCell;
use std::collections::BTreeMap;

use raft_driver_sim::{Check, CheckFailure, check_upgrade};
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Deserializer, Serialize};

use crate::check_builder::{Envelope, Tagged};
use crate::check_upgrade::{One, Renamed, Two, WithAlias, WithDefault};
use crate::check_upgrade_types::{Aliased, Seat, Skipping};
use testkit::any_of;

any_of! { pub(crate) Value {
    Unit(()),
    U8(u8),
    U16(u16),
    I16(i16),
    Text(String),
    One(One),
    Two(Two),
    WithDefault(WithDefault),
    Renamed(Renamed),
    WithAlias(WithAlias),
    Seat(Seat<String>),
    SignedSeats(BTreeMap<u8, (String, Seat<i32>)>),
    UnsignedSeats(BTreeMap<u8, (String, Seat<u64>)>),
    Skipping(Skipping),
    Aliased(Aliased),
    Tagged(Tagged),
    Envelope(Envelope),
} }

pub(crate) const OLD: usize = 0;
pub(crate) const NEW: usize = 1;
const STATE: usize = 0;
const COMMAND: usize = 1;

thread_local! {
    static SAMPLES: RefCell<[[Value; 2]; 2]> = const { RefCell::new([const { [const { Value::Unit(()) }; 2] }; 2]) };
}

/// The state or the command of the old or the new binary.
#[derive(Clone, Serialize)]
#[serde(transparent)]
pub(crate) struct Part<const BINARY: usize, const PART: usize>(Value);

impl<'de, const BINARY: usize, const PART: usize> Deserialize<'de> for Part<BINARY, PART> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        SAMPLES.with_borrow(|samples| samples[BINARY][PART].read_like(from).map(Part))
    }
}

impl<const BINARY: usize> StateMachine for Part<BINARY, STATE> {
    type Command = Part<BINARY, COMMAND>;
    type Answer = ();

    fn apply(&mut self, _: Self::Command, _: &At) {}
}

fn parts<const BINARY: usize>(
    [state, command]: [Value; 2],
) -> (Part<BINARY, STATE>, Part<BINARY, COMMAND>) {
    SAMPLES.with_borrow_mut(|samples| samples[BINARY] = [state.clone(), command.clone()]);
    (Part(state), Part(command))
}

/// A binary with this initial state, which always sends this command.
pub(crate) fn inert<const BINARY: usize>(
    state: impl Into<Value>,
    command: impl Into<Value>,
) -> Check<'static, Part<BINARY, STATE>> {
    let (state, command) = parts([state.into(), command.into()]);
    Check::new(state, move |_, _| command.clone())
}

fn upgrade(old: [Value; 2], new: [Value; 2]) -> Result<(), CheckFailure> {
    let (old, old_command) = parts::<OLD>(old);
    let (new, new_command) = parts::<NEW>(new);
    check_upgrade(
        old,
        |_| old_command.clone(),
        new,
        |_| new_command.clone(),
        0..2,
    )
}

pub(crate) fn change_of_state(
    old: impl Into<Value>,
    new: impl Into<Value>,
) -> Result<(), CheckFailure> {
    upgrade([old.into(), ().into()], [new.into(), ().into()])
}

pub(crate) fn change_of_command(
    old: impl Into<Value>,
    new: impl Into<Value>,
) -> Result<(), CheckFailure> {
    upgrade([().into(), old.into()], [().into(), new.into()])
}
