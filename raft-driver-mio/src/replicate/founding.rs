//! The file with the founding state. Until the first snapshot, each start applies the log to that state.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind};
use std::path::Path;

use raft_replica::{Replica, Storage, WriteImage, check_image};

use crate::error::StartError;
use crate::storage::StoreError;

const FILE: &str = "founding";

/// Makes the replica's state the founding state. [`store`] the image.
pub(super) fn found<S: Storage>(replica: &mut Replica<S>) -> Result<WriteImage, StartError> {
    let image = replica.found().and_then(|()| replica.image());
    image.map_err(unfit)
}

fn unfit(error: io::Error) -> StartError {
    StartError::Settings(format!("this state cannot found a cluster: {error}").into())
}

/// The file appears when it is durable and reads back.
pub(super) fn store<S: Storage>(state_dir: &Path, image: WriteImage) -> Result<(), StartError> {
    let path = state_dir.join(FILE);
    let write = || {
        let file = tempfile::NamedTempFile::with_prefix_in(FILE, state_dir)?;
        image(&mut BufWriter::new(file.as_file()))?;
        Replica::<S>::check_image(BufReader::new(file.reopen()?))?;
        file.as_file().sync_all()?;
        file.persist(&path)?;
        File::open(state_dir)?.sync_all()
    };
    write().map_err(|error: io::Error| match error.kind() {
        ErrorKind::InvalidData => unfit(error),
        _ => StartError::Store(StoreError::io("write", &path)(error)),
    })
}

/// Replaces the replica's state by the founding state. Returns false if there is no file: older releases wrote none.
pub(super) fn restore<S: Storage>(
    state_dir: &Path,
    replica: &mut Replica<S>,
) -> Result<bool, StartError> {
    let path = state_dir.join(FILE);
    let open = || File::open(&path).map(BufReader::new);
    // A damaged file has another remedy than a state of another type.
    if let Err(error) = open().and_then(check_image) {
        return Err(StartError::Store(match error.kind() {
            ErrorKind::NotFound => return Ok(false),
            ErrorKind::InvalidData => {
                StoreError::SnapshotDamaged(path, "its checksum is wrong".to_owned())
            }
            _ => StoreError::io("read", &path)(error),
        }));
    }
    let restored = open().and_then(|image| replica.restore(image));
    restored.map(|()| true).map_err(StartError::State)
}
