//! Runs the [checks for lost data](crate::value::loss) on the state of a replica.
//!
//! They only read. So after an error or a panic of the user's code they find nothing, and stop nothing.

use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::Replica;
use crate::activity::Method;
use crate::encoding::{decode, encode};
use crate::image::ChunkReader;
use crate::storage::Storage;
use crate::value::loss::{InMemory, Reopen, Summary, Tally};
use crate::value::{self, Tee};

/// The longest encoding of a state that gets a summary. A larger one would delay a stop noticeably.
pub(crate) const MAX_SUMMARIZED: u64 = 4 << 20;
/// The new fields of a release may take a state that has a summary beyond that.
const MAX_COMPARED: u64 = 4 * MAX_SUMMARIZED;

/// What is known about the image from which the state was loaded last.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Loaded {
    tally: Tally,
    is_newer: bool,
}

impl<S: Storage> Replica<S> {
    /// Replaces the state with the one at the end of an image, which a binary of the version `writer` has written.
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

    fn examine<T>(
        &self,
        method: Method,
        check: impl FnOnce(InMemory<'_>) -> io::Result<T>,
    ) -> Option<T> {
        self.check().ok()?;
        let state = self.state.in_memory()?;
        self.call(method, |_| catch_unwind(AssertUnwindSafe(|| check(state))))
            .ok()?
            .ok()
    }

    /// The fields whose values the state lacks, although it has just been loaded from this image. Not a stable interface.
    #[doc(hidden)]
    pub fn lost_fields(&self, image: Reopen<'_>) -> Vec<String> {
        let after_progress = || {
            let mut chunks = ChunkReader::new(image()?)?;
            value::read_bytes(&mut chunks).map(|_| Box::new(chunks) as Box<dyn Read>)
        };
        let Loaded { tally, is_newer } = self.loaded;
        self.examine(Method::Restore, |it| {
            it.lost_fields((&after_progress, tally), is_newer, S::DROPPED)
        })
        .unwrap_or_default()
    }

    /// A summary of an application's state in memory, unless that is large. Not a stable interface.
    #[doc(hidden)]
    pub fn summary(&self) -> Option<Vec<u8>> {
        self.examine(Method::Image, |it| {
            Ok(encode(&Summary::of(it, MAX_SUMMARIZED)?))
        })
    }

    /// The fields that had other values in the state with this summary. Not a stable interface.
    #[doc(hidden)]
    pub fn changed_fields(&self, summary: &[u8]) -> Vec<String> {
        let changed = self.examine(Method::Image, |it| {
            decode::<Summary>(summary)?.changed_fields(it, MAX_COMPARED, S::DROPPED)
        });
        changed.unwrap_or_default()
    }
}
