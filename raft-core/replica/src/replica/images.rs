//! Captures and verifies the images of a replica. An image holds the progress, followed by the
//! state.

use std::borrow::Cow;
use std::io::{self, Read};

use raft_core::{LogIndex, LogPosition};

use super::Replica;
use crate::activity::Method;
use crate::image::ChunkReader;
use crate::medium::{self, AfterProgress, StoreImage};
use crate::progress::AppliedState;
use crate::storage::{Storage, WriteImage};
use crate::value::not_read_back;

impl<S: Storage> Replica<S> {
    /// Verifies that an image of this state machine can be restored. Do this before deleting the
    /// entries that the image covers.
    ///
    /// # Errors
    ///
    /// The reason why the image cannot be restored.
    pub fn check_image(image: impl Read) -> io::Result<()> {
        let mut chunks = ChunkReader::new(image)?;
        AppliedState::<S::Answer>::read::<S>(&mut chunks)?;
        match (S::images(), S::decoder()) {
            (Some(images), _) => (images.check)(&mut chunks),
            (None, Some(decode)) => decode(&mut chunks).map(drop).map_err(not_read_back),
            (None, None) => S::check(&mut chunks),
        }
    }

    /// Captures an image of the replica. The returned function can write it on another thread while
    /// further entries are applied.
    ///
    /// [Save](Replica::save) an on-disk state machine first, or its image may miss the latest
    /// commands. For a state in memory, the function fails if that state would read back changed.
    ///
    /// # Errors
    ///
    /// Any error from the state machine's storage, or the [`ApplyError`](crate::ApplyError) that
    /// stopped the replica.
    pub fn image(&self) -> io::Result<WriteImage> {
        self.image_with(&self.progress)
    }

    /// For drivers: an [image](Replica::image) that names its cluster. Restoring it ignores that,
    /// in every release.
    #[doc(hidden)]
    pub fn backup(&self, cluster_id: Option<u64>) -> io::Result<StoreImage> {
        let mut progress = self.progress.clone();
        progress.cluster = cluster_id;
        self.snapshot_with(&progress)
    }

    /// For drivers: the cluster that a [backup](Replica::backup) names.
    #[doc(hidden)]
    pub fn cluster_of(backup: impl Read) -> Option<u64> {
        let progress = AppliedState::<S::Answer>::read::<S>(ChunkReader::new(backup).ok()?);
        progress.ok()?.cluster
    }

    /// A [snapshot](Self::snapshot) that names its disk, unless the plain form of the state is
    /// longer than `limit`.
    pub(crate) fn small_image(&self, limit: u64) -> io::Result<StoreImage> {
        self.check()?;
        let state = self
            .state
            .storage_kind()
            .checked()
            .ok_or(io::ErrorKind::Unsupported)?;
        self.call(Method::Image, |_| state.check_length(limit))?;
        let mut progress = self.progress.clone();
        progress.disk = self.disk();
        self.snapshot_with(&progress)
    }

    /// The last entry of a [small image](Self::small_image), and its disk.
    pub(crate) fn origin_of(image: impl Read) -> io::Result<(LogPosition, Option<u64>)> {
        let progress = AppliedState::<S::Answer>::read::<S>(ChunkReader::new(image)?)?;
        Ok((progress.applied, progress.disk))
    }

    fn image_with(&self, progress: &AppliedState<S::Answer>) -> io::Result<WriteImage> {
        self.check()?;
        if self.state.storage_kind().checked().is_some() {
            // Only a stored image can be verified.
            let store = self.snapshot_with(progress)?;
            return Ok(Box::new(move |to| {
                let mut image = Vec::new();
                store(&mut image)?;
                to.write_all(&image)
            }));
        }
        self.unverified_image(progress)
    }

    fn unverified_image(&self, progress: &AppliedState<S::Answer>) -> io::Result<WriteImage> {
        if self.is_database() && !self.has_contents() {
            return Err(io::Error::other("the database is missing"));
        }
        // Defer the error, so that a result that cannot be serialized fails only this image and
        // does not stop the member.
        let progress = progress.write();
        let method = if self.is_database() {
            Method::Export
        } else {
            Method::Image
        };
        let state = self.call(method, S::image)?;
        Ok(Box::new(move |to| {
            medium::write_chunks(to, &progress?, state)
        }))
    }

    /// For drivers: stores an [image](Replica::image), and [verifies](Replica::check_image) it.
    #[doc(hidden)]
    pub fn checked(image: WriteImage) -> StoreImage {
        medium::checked(image, |image| Self::check_image(image))
    }

    /// An [image](Replica::image) that is verified in its file.
    pub(crate) fn snapshot(&self) -> io::Result<StoreImage> {
        self.snapshot_with(&self.progress)
    }

    fn snapshot_with(&self, progress: &AppliedState<S::Answer>) -> io::Result<StoreImage> {
        self.check()?;
        let capture = |state: &S| {
            state
                .storage_kind()
                .capture()?
                .verified_image(&self.dropped)
        };
        let Some(state) = self.call(Method::Image, capture) else {
            return self.unverified_image(progress).map(Self::checked);
        };
        let progress = self.with_writer(progress).write();
        Ok(Box::new(move |medium| {
            let progress = &progress?;
            state(&mut AfterProgress { medium, progress })
        }))
    }

    /// Names this binary's version while an older one may still load the image.
    fn with_writer<'a>(
        &self,
        progress: &'a AppliedState<S::Answer>,
    ) -> Cow<'a, AppliedState<S::Answer>> {
        let mut progress = Cow::Borrowed(progress);
        if S::VERSION > progress.version
            && self
                .state
                .0
                .as_ref()
                .is_some_and(|state| state.storage_kind().checked().is_some())
        {
            progress.to_mut().writer = Some(S::VERSION);
        }
        progress
    }

    /// Takes a backup from the files of an on-disk state machine alone, for a cluster that has lost
    /// all its data directories. Returns the image and its last entry. It changes nothing, and
    /// [`open_with_backup`](crate::member::open_with_backup) bootstraps from it.
    ///
    /// # Errors
    ///
    /// The state machine has stored no entry, or any error from its storage.
    pub fn salvage(&mut self) -> io::Result<(WriteImage, LogIndex)> {
        if !self.is_used() {
            return Err(io::Error::other(
                "the state has stored no entry of a cluster: check the path, or open the database of another member",
            ));
        }
        Ok((self.image_without_sessions()?, self.position().index))
    }

    /// A new cluster has no use for the sessions, and a result that cannot be serialized would
    /// prevent the image.
    pub(crate) fn image_without_sessions(&self) -> io::Result<WriteImage> {
        self.image_with(&self.progress.without_sessions())
    }
}
