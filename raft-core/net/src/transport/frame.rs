//! The bytes of a frame, and their authentication.

use std::fmt;

use bytes::Bytes;
use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::aead::inout::InOutBuf;
use chacha20poly1305::{Tag, XNonce};
use raft_core::{Message, NodeId, wire};
use serde::{Deserialize, Serialize};

use super::digest::TimingDigest;
use super::drop_reason::DropReason;
use super::peer_report::{self as report, Talk};
use super::pieces::Piece;
use crate::address::PeerAddress;
use crate::keys::Keyring;
use raft_replica::files::MAX_TERM;
use raft_replica::member::Packet;

/// The longest datagram, in bytes. Every IPv6 path carries it in one piece.
pub const MAX_DATAGRAM: usize = 1200;

/// The first byte of a frame holds the version in its upper half and the cipher suite in its lower half.
const VERSION: u8 = 0x20;
const VERSION_MASK: u8 = 0xf0;
const UNSEALED: u8 = VERSION;
const SEALED: u8 = VERSION | 1;

/// These bytes precede the frame of a call. A node that knows no calls takes them for another version of QUIC, which it
/// counts without a warning.
pub(super) const CALL_PREFIX: &[u8] = b"\xc0call";
/// The content of a call begins with its kind and its version.
const CALL: [u8; 2] = [0x82, 1];
/// These bytes hide a fresh frame from an earlier release in the same way.
pub(super) const MORE_PREFIX: &[u8] = b"\xc0more";
const DATAGRAM: u8 = 0x83;
const HELLO: u8 = 0x84;

const MAX_HEADER: usize = 6 + 10 + 10;
const NONCE: usize = 24;
const CHECKSUM: usize = 4;
const BODY: usize = 4 + 4 + 4 + 8 + 8;

/// A fresh frame echoes one of these: a counter that starts at a random number, then four random bytes.
pub(crate) type Challenge = [u8; 8];
/// One run of a node. It is drawn at random when the process starts.
pub(crate) type BootId = [u8; 4];

/// The clear beginning of a frame.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    version_and_suite: u8,
    /// The id of the key; 0 in an unsealed frame.
    key: u8,
    /// The CRC-32 of the cluster's name.
    cluster: [u8; 4],
    source: NodeId,
    destination: NodeId,
}

/// The fields between header and message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Body {
    pub(super) boot: BootId,
    pub(super) timing: TimingDigest,
    /// A digest of the voters that founded the cluster.
    pub(super) founders: [u8; 4],
    /// The sender's challenge.
    pub(super) challenge: Challenge,
    /// The receiver's latest challenge that the sender knows.
    pub(super) echo: Challenge,
}

/// An opened frame.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) from: NodeId,
    pub(super) body: Body,
    pub(super) content: Content,
}

/// The end of a frame.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Content {
    Nothing,
    Message(Message),
    Talk(Talk),
    /// The address of the sender.
    Call(PeerAddress),
    Datagram(Bytes),
    Hello(Piece),
}

impl Content {
    /// The bytes before the frame.
    pub(super) fn prefix(&self) -> &'static [u8] {
        match self {
            Content::Call(_) => CALL_PREFIX,
            Content::Hello(_) => MORE_PREFIX,
            Content::Nothing | Content::Message(_) | Content::Talk(_) | Content::Datagram(_) => &[],
        }
    }

    fn write(&self, to: &mut Vec<u8>) {
        match self {
            Content::Nothing => {}
            Content::Message(message) => {
                to.extend_from_slice(wire::encode(message, &mut [0; wire::MAX_LEN]))
            }
            Content::Talk(talk) => report::write(talk, to),
            Content::Call(address) => {
                to.extend(CALL);
                to.extend(address.to_string().bytes());
            }
            Content::Datagram(bytes) => {
                to.push(DATAGRAM);
                to.extend_from_slice(bytes);
            }
            Content::Hello(piece) => {
                to.push(HELLO);
                piece.write(to);
            }
        }
    }
}

/// Writes and reads frames. It reuses its buffers.
pub(super) struct Codec {
    me: NodeId,
    keys: Option<Keyring>,
    cluster: [u8; 4],
    /// Additional authenticated data: the length of the cluster's name, the name, and after the first `named` bytes
    /// the header of the current frame.
    associated: Vec<u8>,
    named: usize,
    /// The last written frame.
    written: Vec<u8>,
    /// The opened body and message of the last read frame.
    read: Vec<u8>,
    /// The sender of the last datagram, if that was authentic.
    sender: Option<NodeId>,
}

impl Codec {
    pub(super) fn new(cluster: &str, me: NodeId, keys: Option<Keyring>) -> Codec {
        let mut associated = (cluster.len() as u64).to_le_bytes().to_vec();
        associated.extend_from_slice(cluster.as_bytes());
        Codec {
            me,
            keys,
            cluster: crc32fast::hash(cluster.as_bytes()).to_le_bytes(),
            named: associated.len(),
            associated,
            written: Vec::with_capacity(MAX_DATAGRAM),
            read: Vec::with_capacity(MAX_DATAGRAM),
            sender: None,
        }
    }

    /// Takes the last written frame, and writes the next one into `spare`.
    pub(super) fn take_written(&mut self, spare: Vec<u8>) -> Vec<u8> {
        std::mem::replace(&mut self.written, spare)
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
            version_and_suite: if key.is_some() { SEALED } else { UNSEALED },
            key: key.map_or(0, |key| key.id),
            cluster: self.cluster,
            source: self.me,
            destination: to,
        };
        self.written.clear();
        self.associated.truncate(self.named);
        append::<MAX_HEADER>(&mut self.associated, &header);
        self.written.extend_from_slice(content.prefix());
        self.written
            .extend_from_slice(self.associated.split_at(self.named).1);

        let mut nonce = [0; NONCE];
        if key.is_some() {
            random(&mut nonce);
            self.written.extend_from_slice(&nonce);
        }
        let start = self.written.len();
        append::<BODY>(&mut self.written, body);
        content.write(&mut self.written);
        let (_, inner) = self.written.split_at_mut(start);
        match key {
            Some(key) => {
                let tag = key.cipher.encrypt_inout_detached(
                    &XNonce::from(nonce),
                    &self.associated,
                    InOutBuf::from(inner),
                );
                match tag {
                    Ok(tag) => self.written.extend_from_slice(&tag),
                    // Only gigabytes cannot be sealed. The receiver ignores an empty datagram.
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

    /// Opens a frame. Cheap checks come first.
    pub(super) fn open(
        &mut self,
        datagram: &[u8],
        knows: impl Fn(NodeId) -> bool,
    ) -> Result<Frame, DropReason> {
        self.sender = None;
        if datagram.len() > MAX_DATAGRAM {
            return Err(DropReason::Malformed);
        }
        match (datagram.first(), &self.keys) {
            (None, _) => return Err(DropReason::Malformed),
            (Some(first), _) if first & VERSION_MASK != VERSION => return Err(DropReason::Version),
            (Some(&SEALED), Some(_)) | (Some(&UNSEALED), None) => {}
            (Some(&SEALED), None) => return Err(DropReason::Sealed),
            (Some(&UNSEALED), Some(_)) => return Err(DropReason::Unsealed),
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
        if !knows(header.source) {
            return Err(DropReason::UnknownPeer);
        }
        let (clear, _) = datagram.split_at(datagram.len() - rest.len());
        self.associated.truncate(self.named);
        self.associated.extend_from_slice(clear);
        self.unseal(header.key, rest)?;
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

    /// Authenticates the bytes after the header and leaves them in `read`.
    fn unseal(&mut self, key: u8, rest: &[u8]) -> Result<(), DropReason> {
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

fn read_content(bytes: &[u8]) -> Result<Content, DropReason> {
    match bytes {
        [] => return Ok(Content::Nothing),
        [DATAGRAM, rest @ ..] if rest.len() <= Packet::MAX_DATAGRAM => {
            return Ok(Content::Datagram(Bytes::copy_from_slice(rest)));
        }
        [HELLO, rest @ ..] => {
            return Piece::read(rest)
                .map(Content::Hello)
                .ok_or(DropReason::Malformed);
        }
        _ => {}
    }
    if let Some(address) = bytes.strip_prefix(&CALL) {
        let address = str::from_utf8(address).ok().and_then(|it| it.parse().ok());
        return address
            .filter(PeerAddress::is_one_host)
            .map(Content::Call)
            .ok_or(DropReason::Malformed);
    }
    if let Some(talk) = report::read(bytes) {
        return talk.map(Content::Talk);
    }
    let message = wire::decode(bytes).map_err(|_| DropReason::Malformed)?;
    // The next campaign needs a higher term that other nodes and the disk still accept.
    if message.term() >= MAX_TERM {
        return Err(DropReason::ImplausibleTerm);
    }
    Ok(Content::Message(message))
}

/// Appends a value of at most `N` bytes.
fn append<const N: usize>(to: &mut Vec<u8>, value: &impl Serialize) {
    let mut buffer = [0; N];
    if let Ok(bytes) = postcard::to_slice(value, &mut buffer) {
        to.extend_from_slice(bytes);
    }
}

fn checksum(associated: &[u8], inner: &[u8]) -> [u8; CHECKSUM] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(associated);
    hasher.update(inner);
    hasher.finalize().to_le_bytes()
}
