//! The pre-shared keys of a cluster.

use std::fmt;

use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::aead::inout::InOutBuf;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};
use zeroize::Zeroizing;

/// The length of a key, in bytes.
pub const KEY_LEN: usize = 32;

/// Datagrams have random nonces, so none shares its key stream with a fingerprint.
const FINGERPRINT_NONCE: [u8; 24] = *b"raft key fingerprint v1\0";

/// The keys that the nodes of a cluster share. The first key encrypts outgoing datagrams, and all
/// keys are accepted for incoming ones, which allows rotation without downtime. The keys are wiped
/// from memory when the keyring is dropped.
#[derive(Clone)]
pub struct Keyring {
    first: ClusterKey,
    others: Vec<ClusterKey>,
}

/// A cluster key. It is wiped from memory when dropped.
#[derive(Clone)]
pub(crate) struct ClusterKey {
    pub(crate) id: u8,
    pub(crate) cipher: XChaCha20Poly1305,
    /// The raw key, from which the stream keys are derived.
    pub(crate) bytes: Zeroizing<[u8; KEY_LEN]>,
}

impl Keyring {
    /// The maximum number of keys.
    pub const MAX_KEYS: usize = 8;

    /// Parses the text of a key file. Each line is `ID:KEY`, with a decimal id from 0 to 255 and a
    /// key of 64 hexadecimal digits. Blank lines and lines that begin with `#` are skipped.
    ///
    /// # Errors
    ///
    /// A message that names the line, the problem and the fix. It never contains a key.
    pub fn parse(text: &str) -> Result<Keyring, String> {
        let mut keys: Vec<ClusterKey> = Vec::with_capacity(Self::MAX_KEYS);
        for (index, line) in text.lines().enumerate() {
            // Key rotation concatenates files. So a byte order mark can start any line, and if a
            // file lacks its final line break, the next one's comment follows a key.
            let line = line.split('#').next().unwrap_or_default();
            let line = line.trim_matches(|character: char| {
                character == '\u{feff}' || character.is_whitespace()
            });
            if line.is_empty() {
                continue;
            }
            let in_line = |problem: String| format!("line {}: {problem}", index + 1);
            let key = parse_line(line).map_err(in_line)?;
            if keys.iter().any(|other| other.id == key.id) {
                return Err(in_line(format!(
                    "an earlier line has the key id {} too; give each key a unique id, as Keyring::write_new_with_id does",
                    key.id
                )));
            }
            if keys.len() == Self::MAX_KEYS {
                let max = Self::MAX_KEYS;
                return Err(in_line(format!(
                    "there are more than {max} keys; remove the old ones"
                )));
            }
            keys.push(key);
        }
        let mut keys = keys.into_iter();
        let first = keys
            .next()
            .ok_or("holds no key; create one with Keyring::write_new")?;
        Ok(Keyring {
            first,
            others: keys.collect(),
        })
    }

    /// The ids of the keys, starting with the one that encrypts.
    pub fn ids(&self) -> impl Iterator<Item = u8> {
        self.iter().map(|key| key.id)
    }

    /// A fingerprint of each key, in the order of [`ids`](Keyring::ids). It is the start of a key
    /// stream that encrypts nothing else, so it is safe to show.
    pub fn fingerprints(&self) -> impl Iterator<Item = u32> {
        self.iter().map(|key| {
            let nonce = XNonce::from(FINGERPRINT_NONCE);
            let mut bytes = [0; 4];
            // This fails only for a message of many gigabytes.
            let _ = key
                .cipher
                .encrypt_inout_detached(&nonce, &[], InOutBuf::from(&mut bytes[..]));
            u32::from_be_bytes(bytes)
        })
    }

    /// The key for outgoing datagrams.
    pub(crate) fn first(&self) -> &ClusterKey {
        &self.first
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &ClusterKey> {
        std::iter::once(&self.first).chain(&self.others)
    }
}

impl PartialEq for Keyring {
    /// Compares the ids, the keys and their order. It does not take constant time, so never compare
    /// with a key from the network.
    fn eq(&self, other: &Keyring) -> bool {
        let theirs = other.iter().map(|key| (key.id, &key.bytes));
        self.iter().map(|key| (key.id, &key.bytes)).eq(theirs)
    }
}

impl Eq for Keyring {}

impl fmt::Debug for Keyring {
    /// Shows only the ids of the keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let others: Vec<u8> = self.others.iter().map(|key| key.id).collect();
        f.debug_struct("Keyring")
            .field("seals_with", &self.first.id)
            .field("opens_with_too", &others)
            .finish()
    }
}

fn parse_line(line: &str) -> Result<ClusterKey, String> {
    let (id, digits) = line
        .split_once(':')
        .ok_or("it has no colon; use the format ID:KEY, which Keyring::write_new writes")?;
    let id = id.trim().parse();
    let id = id.map_err(|_| "no key id precedes the colon; use a number from 0 to 255")?;
    let digits = digits.trim();
    if digits.len() > 2 * KEY_LEN && digits.contains(':') {
        return Err("it has more than one colon; put each key on its own line".to_owned());
    }
    if digits.len() != 2 * KEY_LEN {
        return Err(format!(
            "the key is {} characters long; it must be 64 hexadecimal digits",
            digits.chars().count()
        ));
    }
    let mut key = Zeroizing::new([0; KEY_LEN]);
    for (byte, pair) in key.iter_mut().zip(digits.as_bytes().as_chunks::<2>().0) {
        *byte = pair
            .iter()
            .try_fold(0, |value, digit| {
                let digit = char::from(*digit).to_digit(16)?;
                u8::try_from(digit).ok().map(|digit| value << 4 | digit)
            })
            .ok_or("the key has a character that is not a hexadecimal digit")?;
    }
    Ok(ClusterKey {
        id,
        cipher: XChaCha20Poly1305::new((&*key).into()),
        bytes: key,
    })
}
