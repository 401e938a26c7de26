//! Where a state machine keeps its state.

use std::io::{self, Read};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::StateMachine;
pub use crate::image::WriteImage;
use crate::value::{self, ByteCounts};

/// A state machine that a [`Replica`](crate::Replica) can use.
///
/// Every state machine with serde's traits is one, and keeps its state in memory. Implement this for one that keeps its state in files
/// of its own. One rule holds for it: after a crash its state is that of the latest [`save`](Storage::save). So it works in a
/// transaction, which `save` commits.
pub trait Storage: StateMachine {
    /// Takes an image of the state. This is quick, or the members wait: clone the state, or begin to read a version of it that no
    /// command changes.
    ///
    /// A member calls this only when all commands are [saved](Storage::save), so a read transaction on another connection sees them.
    ///
    /// # Errors
    ///
    /// An error of its files.
    fn image(&self) -> io::Result<WriteImage>;

    /// Replaces the state by that of an image.
    ///
    /// # Errors
    ///
    /// An error of its files or of `image`. The state is then as before.
    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()>;

    /// Whether [`restore`](Storage::restore) can read this image.
    ///
    /// # Errors
    ///
    /// The reason why it cannot.
    fn check(_image: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    /// A number that is the same for equal states, by which founders compare theirs. With None they are not compared.
    ///
    /// The default counts the bytes of an image and ignores their order, because an image may list a `HashMap`. Replace it for an exact
    /// comparison, or if images of equal states can have different bytes. Like [`image`](Storage::image), it is called only when all
    /// commands are saved.
    ///
    /// # Errors
    ///
    /// An error of its files.
    fn fingerprint(&self) -> io::Result<Option<u64>> {
        let mut counts = ByteCounts::default();
        self.image()?(&mut counts)?;
        Ok(Some(counts.0))
    }

    /// Makes the state durable, together with the progress of the replica: after a crash there are both or neither. Returns whether it
    /// has done so. A state machine in memory does not. One on disk that returns false gets no snapshot and no backup until it saves.
    ///
    /// # Errors
    ///
    /// An error of its files.
    fn save(&mut self, _progress: &[u8]) -> io::Result<bool> {
        Ok(false)
    }

    /// The progress that was saved with the current state. None at the first start.
    ///
    /// # Errors
    ///
    /// An error of its files.
    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }
}

impl<S> Storage for S
where
    S: StateMachine + Clone + Serialize + DeserializeOwned + Send + 'static,
{
    fn image(&self) -> io::Result<WriteImage> {
        if let Some(images) = S::images() {
            return Ok((images.take)(self));
        }
        let state = self.clone();
        Ok(Box::new(move |to| value::write(to, &state)))
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        *self = value::read(image)?;
        Ok(())
    }

    fn check(image: &mut dyn Read) -> io::Result<()> {
        value::read::<S>(image)
            .map(drop)
            .map_err(value::not_read_back)
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        value::fingerprint(self).map(Some)
    }
}
