//! Key files, which hold the pre-shared keys that encrypt and authenticate datagrams.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use raft_net::KEY_LEN;
use raft_replica::files::file_system_remedy;
use tempfile::NamedTempFile;
use zeroize::Zeroizing;

use crate::system;

/// Enough for eight keys and a page of comments.
const MAX_FILE_LEN: u64 = 16 * 1024;

/// The keys that the nodes of a cluster share. A node encrypts with the first key, and accepts
/// datagrams encrypted with any of them. The keys are wiped from memory when the keyring is
/// dropped.
///
/// # Key files
///
/// A key file is a text file with one `ID:KEY` per line. `ID` is a decimal number from 0 to 255,
/// and `KEY` is 32 random bytes, written as 64 hexadecimal digits. Blank lines are ignored, and `#`
/// starts a comment. A file holds 1 to [`Keyring::MAX_KEYS`] keys with distinct ids.
///
/// The file must be accessible only to its owner (mode 0600 or stricter). If root owns it, its
/// group may also read it (0640), as is usual for a secret mounted into a container. Symbolic links
/// are followed. On Windows, access is neither restricted nor checked, and the warning
/// `key_file_unprotected` says so.
///
/// ```text
/// # raft key file: ID:KEY, one per line. The first key encrypts; all keys decrypt.
/// 1:5f0c…
/// ```
///
/// # The user's key
///
/// A node without [`keys`](crate::Settings::keys) that is not
/// [`insecure`](crate::Settings::insecure) uses the key file `~/.raft-key`, and creates it if there
/// is none. If `XDG_STATE_HOME` is set, the file is `raft-key` in that folder instead. So the nodes
/// of one user on one host find each other, and no other user can join them. All members must then
/// be on loopback.
///
/// # Rotating keys
///
/// Each datagram carries the id of its key, so you can rotate keys without downtime. Complete each
/// step on all nodes before the next:
///
/// 1. Add the new key, with a new id, as the *last* line.
/// 2. Move it to the *first* line.
/// 3. Remove the old key.
///
/// Before step 2, check that the new key has the same [fingerprint](Keyring::fingerprints) on all
/// nodes.
///
/// Pass the new keys to a running node with [`Handle::replace_keys`](crate::Handle::replace_keys).
/// The `raft` binary reloads them when their file changes.
#[derive(Clone, PartialEq, Eq)]
pub struct Keyring(pub(crate) raft_net::Keyring);

impl Keyring {
    /// The largest number of keys in a key file.
    pub const MAX_KEYS: usize = raft_net::Keyring::MAX_KEYS;

    /// The ids of the keys, starting with the one that encrypts.
    pub fn ids(&self) -> impl Iterator<Item = u8> {
        self.0.ids()
    }

    /// A fingerprint of each key, in the order of [`ids`](Keyring::ids). Compare them to check that
    /// all nodes have the same keys. They are the same in every release, and are safe to log.
    pub fn fingerprints(&self) -> impl Iterator<Item = u32> {
        self.0.fingerprints()
    }

    /// Reads a [key file](Keyring#key-files).
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the file cannot be read, is accessible to other users, or has an invalid
    /// line.
    pub fn read(path: &Path) -> Result<Keyring, KeyError> {
        Self::read_private(path, 0o077)
    }

    /// Reads a key file that systemd provides as a credential. Such a file belongs to root, and the
    /// service reads it through an access control list, which makes the file appear group-readable
    /// (mode 0440).
    ///
    /// # Errors
    ///
    /// As [`read`](Keyring::read).
    pub fn read_credential(path: &Path) -> Result<Keyring, KeyError> {
        Self::read_private(path, 0o037)
    }

    /// Refuses a file whose mode has one of the `forbidden` bits.
    fn read_private(path: &Path, forbidden: u32) -> Result<Keyring, KeyError> {
        let error = |problem| KeyError::new(path, problem);
        let io = |source: io::Error| {
            let remedy = match source.kind() {
                io::ErrorKind::PermissionDenied => system::KEY_ACCESS_REMEDY,
                _ => "specify a readable file created by Keyring::write_new",
            };
            error(format!("cannot be read: {source}; {remedy}"))
        };
        let file = system::open_key_file(path).map_err(io)?;
        let metadata = file.metadata().map_err(io)?;
        if !metadata.is_file() {
            return Err(error(
                "is not a regular file; specify a file created by Keyring::write_new".to_owned(),
            ));
        }
        system::check_private(path, &metadata, forbidden).map_err(error)?;
        if metadata.len() > MAX_FILE_LEN {
            return Err(error(format!(
                "is longer than {MAX_FILE_LEN} bytes, too long for a key file; create one with Keyring::write_new"
            )));
        }
        // Allocate up front, because a reallocation would leave copies of the keys in freed memory.
        let mut text = Zeroizing::new(String::with_capacity(MAX_FILE_LEN as usize + 1));
        file.take(MAX_FILE_LEN)
            .read_to_string(&mut text)
            .map_err(io)?;
        raft_net::Keyring::parse(&text).map(Keyring).map_err(error)
    }

    /// Creates a key file with a new random key, whose id is 1.
    ///
    /// # Errors
    ///
    /// As [`write_new_with_id`](Keyring::write_new_with_id).
    pub fn write_new(path: &Path) -> Result<(), KeyError> {
        Self::write_new_with_id(path, 1)
    }

    /// Creates a key file with mode 0600 and a new random key, and syncs it to disk.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if `path` cannot be written, or already exists. An existing file is not
    /// modified.
    pub fn write_new_with_id(path: &Path, id: u8) -> Result<(), KeyError> {
        Keyring::write_secret(path, &head(id))
    }

    /// Creates a key file atomically. If another process creates it first, that file stays.
    pub(crate) fn write_unless_present(path: &Path) -> io::Result<()> {
        let mut draft = NamedTempFile::new_in(directory_of(path))?;
        write_random(draft.as_file_mut(), &head(1))?;
        raft_files::Owner::of(path).give(draft.path());
        match draft.persist_noclobber(path) {
            Err(failed) if failed.error.kind() != io::ErrorKind::AlreadyExists => Err(failed.error),
            _ => raft_files::sync_folder(directory_of(path)),
        }
    }

    /// Creates a private file with a random password for an application's clients, in the same way
    /// as a key file.
    ///
    /// # Errors
    ///
    /// As [`write_new`](Keyring::write_new).
    pub fn write_new_password(path: &Path) -> Result<(), KeyError> {
        Keyring::write_secret(path, "")
    }

    /// Creates a private file with `head`, followed by random hexadecimal digits.
    fn write_secret(path: &Path, head: &str) -> Result<(), KeyError> {
        let failed = |source: io::Error| {
            let problem = match source.kind() {
                io::ErrorKind::AlreadyExists => {
                    "already exists; choose another name, or remove the file if no node uses it"
                        .to_owned()
                }
                _ => {
                    let remedy = file_system_remedy(&source)
                        .unwrap_or("specify a file in an existing, writable directory");
                    format!("cannot be written: {source}; {remedy}")
                }
            };
            KeyError::new(path, problem)
        };
        let owner = raft_files::Owner::of(path);
        let mut file = system::create_key_file(path).map_err(failed)?;
        owner.give(path);
        write_random(&mut file, head)
            .and_then(|()| raft_files::sync_folder(directory_of(path)))
            .map_err(|source| {
                // A partial file would make the next attempt fail.
                let _ = std::fs::remove_file(path);
                failed(source)
            })
    }
}

impl fmt::Debug for Keyring {
    /// Shows only the ids of the keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The text of a key file before the digits of its only key.
fn head(id: u8) -> String {
    format!(
        "# raft key file: ID:KEY, one per line. The first key encrypts; all keys decrypt.\n{id}:"
    )
}

fn write_random(file: &mut File, head: &str) -> io::Result<()> {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut key = Zeroizing::new([0; KEY_LEN]);
    getrandom::fill(&mut *key)?;
    // Allocate up front, because a reallocation would leave parts of the key in freed memory.
    let mut text = Zeroizing::new(Vec::with_capacity(head.len() + 2 * KEY_LEN + 1));
    text.extend_from_slice(head.as_bytes());
    for byte in key.iter() {
        text.extend([byte >> 4, byte & 15].map(|digit| DIGITS[usize::from(digit)]));
    }
    text.push(b'\n');
    file.write_all(&text)?;
    file.sync_all()
}

fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Why a key file cannot be used. The message gives the file, the line and the remedy. It never
/// contains a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("key file {path}: {problem}")]
pub struct KeyError {
    path: PathBuf,
    problem: String,
}

impl KeyError {
    fn new(path: &Path, problem: String) -> KeyError {
        let path = path.to_owned();
        KeyError { path, problem }
    }
}
