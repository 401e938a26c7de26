//! Holds the state of a replica, which is absent while a snapshot replaces it.
//!
//! An application's state need not have a default, and a clone of its initial state could be large.
//! So nothing stands in for it.

use std::io::{self, Read};
use std::ops::{Deref, DerefMut};

use crate::Storage;

const ABSENT: &str = "the state was dropped for a snapshot that has failed to load";

#[derive(Debug)]
pub(super) struct Slot<S>(pub(super) Option<S>);

impl<S> Deref for Slot<S> {
    type Target = S;

    fn deref(&self) -> &S {
        self.0.as_ref().expect(ABSENT)
    }
}

impl<S> DerefMut for Slot<S> {
    fn deref_mut(&mut self) -> &mut S {
        self.0.as_mut().expect(ABSENT)
    }
}

impl<S: Storage> Slot<S> {
    /// Replaces the state with the one at the end of an image.
    pub(super) fn load(&mut self, image: &mut dyn Read) -> io::Result<()> {
        match S::decoder() {
            Some(decode) => decode(image).map(|state| self.0 = Some(state)),
            None => self.restore(image),
        }
    }
}
