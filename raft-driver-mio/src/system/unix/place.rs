//! Where the control socket is, and how a client finds it from the data directory.
//!
//! It is in the data directory if possible. A path that is too long for a socket address is
//! shortened through `/proc`. If the file system cannot hold a socket, it goes into a private
//! temporary folder, and a file in the data directory points there.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use mio::net::UnixListener;
use raft_files::Owner;

use crate::control::SOCKET_NAME;

/// The file that points to a socket elsewhere. It holds the data directory, the socket and its
/// owner, each followed by a zero byte.
const POINTER_NAME: &str = "control.path";
const FOLDER_PREFIX: &str = "raft-control-";

/// Calls `action` with a path for this socket that fits into a socket address.
pub(crate) fn with_short_path<T>(
    socket: &Path,
    action: impl FnOnce(&Path) -> io::Result<T>,
) -> io::Result<T> {
    match (socket.parent(), socket.file_name()) {
        (Some(folder), Some(name)) if SocketAddr::from_pathname(socket).is_err() => {
            let folder = File::open(folder)?;
            action(&Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())).join(name))
        }
        _ => action(socket),
    }
}

/// The path of the socket of a data directory.
pub(crate) fn find(dir: &Path) -> PathBuf {
    pointed_to(dir).unwrap_or_else(|| dir.join(SOCKET_NAME))
}

/// The pointer in a copy of the directory leads to another node. After a reboot, another user may
/// have created the path.
fn pointed_to(dir: &Path) -> Option<PathBuf> {
    let pointer = fs::read(dir.join(POINTER_NAME)).ok()?;
    let socket = Path::new(OsStr::from_bytes(pointer.split(|byte| *byte == 0).nth(1)?));
    let folder = socket.parent()?.file_name()?.to_str()?;
    let is_ours = folder.starts_with(FOLDER_PREFIX) && socket.ends_with(SOCKET_NAME);
    (is_ours && pointer_to(dir, socket).ok()? == pointer).then(|| socket.to_owned())
}

fn pointer_to(dir: &Path, socket: &Path) -> io::Result<Vec<u8>> {
    let found = socket.symlink_metadata()?;
    if !found.file_type().is_socket() {
        return Err(ErrorKind::InvalidData.into());
    }
    let dir = dir.canonicalize()?;
    let owner = found.uid().to_string();
    let parts = [dir.as_os_str(), socket.as_os_str(), owner.as_ref()];
    Ok(parts.map(|part| [part.as_bytes(), &[0]].concat()).concat())
}

/// Creates the socket, and replaces any that a killed node has left. The caller must hold the
/// directory's lock.
pub(crate) fn bind(dir: &Path, owner: Owner) -> io::Result<UnixListener> {
    remove(dir);
    bind_in(dir, owner).or_else(|error| {
        // systemd's folder comes first, because a service may have a /tmp of its own. A read-only
        // container has only /dev/shm.
        let runtime = std::env::var_os("RUNTIME_DIRECTORY").unwrap_or_default();
        // systemd joins several folders with colons.
        let places = std::env::split_paths(&runtime).filter(|path| !path.as_os_str().is_empty());
        let mut places = places.chain([std::env::temp_dir(), "/dev/shm".into()]);
        let bound = places.find_map(|place| bind_elsewhere(dir, &place, owner).ok());
        bound.ok_or(error)
    })
}

/// Binds in a private folder, so that no other user can connect before the mode is set.
fn bind_in(dir: &Path, owner: Owner) -> io::Result<UnixListener> {
    let private = dir.join("control");
    let unready = dir.join("control/sock");
    let clean = || (fs::remove_file(&unready), fs::remove_dir(&private));
    let _ = clean();
    DirBuilder::new().mode(0o700).create(&private)?;
    // A kill leaves these behind, and the owner's next start must be able to remove them.
    owner.give(&private);
    let bound = with_short_path(&unready, |path| UnixListener::bind(path)).and_then(|listener| {
        fs::set_permissions(&unready, fs::Permissions::from_mode(0o600))?;
        fs::rename(&unready, dir.join(SOCKET_NAME))?;
        owner.give(&dir.join(SOCKET_NAME));
        Ok(listener)
    });
    let _ = clean();
    bound
}

fn bind_elsewhere(dir: &Path, place: &Path, owner: Owner) -> io::Result<UnixListener> {
    let mut random = [0; 8];
    getrandom::fill(&mut random)?;
    let name = format!("{FOLDER_PREFIX}{:016x}", u64::from_le_bytes(random));
    let folder = std::path::absolute(place)?.join(name);
    let socket = folder.join(SOCKET_NAME);
    let pointer = dir.join(POINTER_NAME);
    DirBuilder::new().mode(0o700).create(&folder)?;
    owner.give(&folder);
    // Without a rename, programs that clean temporary folders see that the socket is in use.
    let bound = with_short_path(&socket, |path| UnixListener::bind(path)).and_then(|listener| {
        fs::set_permissions(&socket, fs::Permissions::from_mode(0o600))?;
        owner.give(&socket);
        File::create_new(&pointer)?.write_all(&pointer_to(dir, &socket)?)?;
        owner.give(&pointer);
        Ok(listener)
    });
    bound.inspect_err(|_| {
        remove_with_folder(&socket);
        remove(dir);
    })
}

fn remove_with_folder(socket: &Path) {
    let _ = (fs::remove_file(socket), socket.parent().map(fs::remove_dir));
}

/// Removes the socket of a data directory, as far as that is possible.
pub(crate) fn remove(dir: &Path) {
    pointed_to(dir)
        .iter()
        .for_each(|path| remove_with_folder(path));
    for name in [POINTER_NAME, SOCKET_NAME] {
        let _ = fs::remove_file(dir.join(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_elsewhere_is_private_and_belongs_to_one_directory() {
        // The usual temporary folder of macOS has too long a path.
        let [dir, copy, place] = [(); 3].map(|()| tempfile::tempdir_in("/tmp").unwrap());
        let [dir, copy, place] = [&dir, &copy, &place].map(|dir| dir.path());
        let _listener = bind_elsewhere(dir, place, Owner::of(dir)).unwrap();
        let socket = find(dir);
        let mode = |path: &Path| path.metadata().unwrap().mode() & 0o777;
        assert!(socket.starts_with(place));
        assert_eq!(
            [&socket, socket.parent().unwrap()].map(mode),
            [0o600, 0o700]
        );

        fs::copy(dir.join(POINTER_NAME), copy.join(POINTER_NAME)).unwrap();
        assert_eq!(find(copy), copy.join(SOCKET_NAME));
        remove(copy);
        assert!(socket.exists());

        remove(dir);
        assert_eq!(
            [dir, place].map(|path| path.read_dir().unwrap().count()),
            [0, 0]
        );
    }
}
