//! Encodes, encrypts and authenticates frames.
//!
//! A frame consists of a cleartext header, a nonce, the encrypted body and payload, and an
//! XChaCha20-Poly1305 tag. Without a key, the nonce is omitted and a CRC-32 replaces the tag.
//! Nothing after the header is parsed until the tag or checksum has been verified.
//! `tests/frame/format.rs` has the layout, and pins its bytes.

use std::fmt;
use std::hash::{DefaultHasher, Hasher};

use chacha20::ChaCha20Rng;
use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::aead::inout::InOutBuf;
use chacha20poly1305::{Tag, XNonce};
use raft_core::NodeId;
use rand_core::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};

use super::content::{Content, MAX_DATAGRAM, Probe, read_content};
use super::digest::TimingDigest;
use super::drop_reason::DropReason;
use crate::keys::Keyring;

/// The first byte of a frame holds the version in its upper half and the cipher suite in its lower
/// half.
const VERSION: u8 = 0x20;
const VERSION_MASK: u8 = 0xf0;
const CLEARTEXT: u8 = VERSION;
const ENCRYPTED: u8 = VERSION | 1;

const MAX_HEADER_LEN: usize = 6 + 10 + 10;
const NONCE_LEN: usize = 24;
const TAG_LEN: usize = 16;
const CHECKSUM_LEN: usize = 4;
const BODY_LEN: usize = 4 + 4 + 4 + 8 + 8;

/// A value that a peer must echo to prove that its frame is recent: a 4-byte counter that starts at
/// a random number, followed by four random bytes.
pub(crate) type Challenge = [u8; 8];
/// Identifies one process of a node. It is chosen at random when the process starts.
pub(crate) type BootId = [u8; 4];

/// The cleartext start of a frame.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    version_and_suite: u8,
    /// The id of the key, or 0 in an unencrypted frame.
    key: u8,
    /// The CRC-32 of the cluster's name.
    cluster: [u8; 4],
    source: NodeId,
    destination: NodeId,
}

/// The fields between the header and the payload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Body {
    pub(super) boot: BootId,
    pub(super) timing: TimingDigest,
    /// A digest of the cluster's initial voters.
    pub(super) initial_voters: [u8; 4],
    /// The sender's challenge.
    pub(super) challenge: Challenge,
    /// The receiver's latest challenge that the sender knows.
    pub(super) echo: Challenge,
}

/// An authenticated and decoded frame.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) from: NodeId,
    pub(super) body: Body,
    pub(super) content: Content,
}

/// Encodes and decodes frames, reusing its buffers.
pub(super) struct Codec {
    me: NodeId,
    keys: Option<Keyring>,
    cluster: [u8; 4],
    /// The associated data of the AEAD. The first `name_len` bytes hold the length of the cluster
    /// name and the name. The header of the current frame follows.
    associated: Vec<u8>,
    name_len: usize,
    /// The last written frame.
    written: Vec<u8>,
    /// The plaintext body and payload of the last frame read.
    read: Vec<u8>,
    /// The sender of the last datagram, if that was authentic.
    sender: Option<NodeId>,
    /// The nonce generator, which is reseeded every two election timeouts. While it is `None`,
    /// nonces come from the driver's random source.
    nonces: Option<ChaCha20Rng>,
}

impl Codec {
    pub(super) fn new(cluster: &str, me: NodeId, keys: Option<Keyring>) -> Codec {
        let mut associated = (cluster.len() as u64).to_le_bytes().to_vec();
        associated.extend_from_slice(cluster.as_bytes());
        Codec {
            me,
            keys,
            cluster: crc32fast::hash(cluster.as_bytes()).to_le_bytes(),
            name_len: associated.len(),
            associated,
            written: Vec::with_capacity(MAX_DATAGRAM),
            read: Vec::with_capacity(MAX_DATAGRAM),
            sender: None,
            nonces: None,
        }
    }

    /// Returns the last written frame. `spare` becomes the buffer for the next one.
    pub(super) fn take_written(&mut self, spare: Vec<u8>) -> Vec<u8> {
        std::mem::replace(&mut self.written, spare)
    }

    pub(super) fn seed_nonces(&mut self, seed: [u8; 32]) {
        self.nonces = Some(ChaCha20Rng::from_seed(seed));
    }

    pub(super) fn replace_keys(&mut self, keys: Option<Keyring>) {
        self.keys = keys;
    }

    pub(super) fn seal(
        &mut self,
        to: NodeId,
        body: &Body,
        content: Content,
        random: &mut dyn FnMut(&mut [u8]),
    ) -> &[u8] {
        let key = self.keys.as_ref().map(Keyring::first);
        let header = Header {
            version_and_suite: if key.is_some() { ENCRYPTED } else { CLEARTEXT },
            key: key.map_or(0, |key| key.id),
            cluster: self.cluster,
            source: self.me,
            destination: to,
        };
        self.written.clear();
        self.associated.truncate(self.name_len);
        append::<MAX_HEADER_LEN>(&mut self.associated, &header);
        self.written.extend_from_slice(content.prefix());
        self.written
            .extend_from_slice(self.associated.split_at(self.name_len).1);

        let mut nonce = [0; NONCE_LEN];
        if key.is_some() {
            self.written.extend_from_slice(&nonce);
        }
        let start = self.written.len();
        append::<BODY_LEN>(&mut self.written, body);
        content.write(&mut self.written);
        if let Content::Probe(Probe { is_long: true, .. }) = content {
            self.written
                .resize(MAX_DATAGRAM - key.map_or(CHECKSUM_LEN, |_| TAG_LEN), 0);
        }
        let (clear, inner) = self.written.split_at_mut(start);
        match key {
            Some(key) => {
                match &mut self.nonces {
                    Some(nonces) => {
                        nonces.fill_bytes(&mut nonce);
                        // A clone of a running virtual machine generates the same numbers until it
                        // reseeds. Mixing in a hash keeps the two from encrypting different data
                        // under the same nonce. A CRC-32 would not tell two handshakes apart,
                        // because each ends with its own.
                        let mut hasher = DefaultHasher::new();
                        hasher.write(&self.associated);
                        hasher.write(inner);
                        let sum = hasher.finish().to_le_bytes();
                        nonce
                            .iter_mut()
                            .zip(sum)
                            .for_each(|(byte, sum)| *byte ^= sum);
                    }
                    None => random(&mut nonce),
                }
                clear
                    .split_at_mut(start - NONCE_LEN)
                    .1
                    .copy_from_slice(&nonce);
                let tag = key.cipher.encrypt_inout_detached(
                    &XNonce::from(nonce),
                    &self.associated,
                    InOutBuf::from(inner),
                );
                match tag {
                    Ok(tag) => self.written.extend_from_slice(&tag),
                    // Encryption fails only for gigabytes of input. The receiver ignores an empty
                    // datagram.
                    Err(_) => self.written.clear(),
                }
            }
            None => {
                let sum = checksum(&self.associated, inner);
                self.written.extend_from_slice(&sum);
            }
        }
        &self.written
    }

    /// Authenticates and decodes a frame. Cheap checks come first, so that most unwanted datagrams
    /// cost no decryption.
    pub(super) fn open(
        &mut self,
        datagram: &[u8],
        is_peer: impl Fn(NodeId) -> bool,
    ) -> Result<Frame, DropReason> {
        self.sender = None;
        if datagram.len() > MAX_DATAGRAM {
            return Err(DropReason::Malformed);
        }
        match (datagram.first(), &self.keys) {
            (None, _) => return Err(DropReason::Malformed),
            (Some(first), _) if first & VERSION_MASK != VERSION => return Err(DropReason::Version),
            (Some(&ENCRYPTED), Some(_)) | (Some(&CLEARTEXT), None) => {}
            (Some(&ENCRYPTED), None) => return Err(DropReason::Sealed),
            (Some(&CLEARTEXT), Some(_)) => return Err(DropReason::Unsealed),
            (Some(_), _) => return Err(DropReason::Version),
        }
        let (header, rest): (Header, &[u8]) =
            postcard::take_from_bytes(datagram).map_err(|_| DropReason::Malformed)?;
        if header.cluster != self.cluster {
            return Err(DropReason::OtherCluster);
        }
        if header.destination != self.me {
            return Err(DropReason::OtherNode);
        }
        if !is_peer(header.source) {
            return Err(DropReason::UnknownPeer);
        }
        let (clear, _) = datagram.split_at(datagram.len() - rest.len());
        self.associated.truncate(self.name_len);
        self.associated.extend_from_slice(clear);
        self.decrypt(header.key, rest)?;
        self.sender = Some(header.source);

        let (body, message): (Body, &[u8]) =
            postcard::take_from_bytes(&self.read).map_err(|_| DropReason::Malformed)?;
        Ok(Frame {
            from: header.source,
            body,
            content: read_content(message)?,
        })
    }

    /// The sender of the last datagram, if that was authentic.
    pub(super) fn sender(&self) -> Option<NodeId> {
        self.sender
    }

    /// Authenticates and decrypts the bytes after the header, and leaves the plaintext in the
    /// `read` buffer.
    fn decrypt(&mut self, key: u8, rest: &[u8]) -> Result<(), DropReason> {
        self.read.clear();
        match &self.keys {
            Some(keys) => {
                let key = keys.iter().find(|known| known.id == key);
                let key = key.ok_or(DropReason::UnknownKey)?;
                let (nonce, rest) = rest.split_first_chunk().ok_or(DropReason::Malformed)?;
                let (inner, tag) = rest.split_last_chunk().ok_or(DropReason::Malformed)?;
                self.read.extend_from_slice(inner);
                key.cipher
                    .decrypt_inout_detached(
                        &XNonce::from(*nonce),
                        &self.associated,
                        InOutBuf::from(&mut *self.read),
                        &Tag::from(*tag),
                    )
                    .map_err(|_| DropReason::Unauthentic)
            }
            None => {
                let (inner, sum) = rest.split_last_chunk().ok_or(DropReason::Malformed)?;
                if checksum(&self.associated, inner) != *sum {
                    return Err(DropReason::Unauthentic);
                }
                self.read.extend_from_slice(inner);
                Ok(())
            }
        }
    }
}

impl fmt::Debug for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codec")
            .field("me", &self.me)
            .field("keys", &self.keys)
            .finish_non_exhaustive()
    }
}

/// Appends a value of at most `N` bytes.
fn append<const N: usize>(to: &mut Vec<u8>, value: &impl Serialize) {
    let mut buffer = [0; N];
    if let Ok(bytes) = postcard::to_slice(value, &mut buffer) {
        to.extend_from_slice(bytes);
    }
}

fn checksum(associated: &[u8], inner: &[u8]) -> [u8; CHECKSUM_LEN] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(associated);
    hasher.update(inner);
    hasher.finalize().to_le_bytes()
}
