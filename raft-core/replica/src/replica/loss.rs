//! Runs the [check for lost data](crate::value::loss) on the state of a replica.

use std::io::{self, Read};

use super::Replica;
use crate::activity::Method;
use crate::image::ChunkReader;
use crate::storage::Storage;
use crate::value::loss::{Reopen, Tally};
use crate::value::{self, Tee};

/// What is known about the image from which the state was loaded last.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Loaded {
    tally: Tally,
    is_newer: bool,
}

impl<S: Storage> Replica<S> {
    /// Replaces the state with the one at the end of an image, which a binary of the version
    /// `writer` has written.
    pub(super) fn load_state(
        &mut self,
        image: &mut dyn Read,
        writer: Option<u32>,
    ) -> io::Result<()> {
        if S::images().is_some() || self.is_on_disk() {
            return self.state.load(image);
        }
        let mut image = Tee(image, Tally::default());
        self.state.load(&mut image)?;
        self.loaded = Loaded {
            tally: image.1,
            is_newer: writer > Some(S::VERSION),
        };
        Ok(())
    }

    /// The fields whose values the state lacks, although it has just been loaded from this image.
    /// `dropped` adds to [`DROPPED`](crate::StateMachine::DROPPED). Not a stable interface.
    #[doc(hidden)]
    pub fn lost_fields(&self, image: Reopen<'_>, dropped: &[String]) -> Vec<String> {
        let after_progress = || {
            let mut chunks = ChunkReader::new(image()?)?;
            value::read_bytes(&mut chunks).map(|_| Box::new(chunks) as Box<dyn Read>)
        };
        let Loaded { tally, is_newer } = self.loaded;
        let mut dropped = Vec::from_iter(dropped.iter().map(String::as_str));
        dropped.extend(S::DROPPED);
        self.call(Method::Restore, |state| {
            let state = state.storage_kind().checked()?;
            Some(state.lost_fields((&after_progress, tally), is_newer, &dropped))
        })
        .unwrap_or_default()
    }
}
