//! The message codec (feature `wire`), in postcard format. All drivers use it, so they can
//! interoperate.

use core::fmt;

use crate::message::Message;

/// The largest size of a message in bytes.
pub const MAX_LEN: usize = 96;

/// Encodes a message at the start of `buffer` and returns its bytes. Create the buffer with
/// `[0; wire::MAX_LEN]`.
pub fn encode<'a>(message: &Message, buffer: &'a mut [u8; MAX_LEN]) -> &'a [u8] {
    match postcard::to_slice(message, buffer) {
        Ok(bytes) => bytes,
        // Every message fits: a test encodes the longest one.
        Err(_) => &[],
    }
}

/// Decodes a message that occupies all of `bytes`.
///
/// # Errors
///
/// [`Malformed`] if `bytes` are not a message, or if bytes follow the message.
pub fn decode(bytes: &[u8]) -> Result<Message, Malformed> {
    postcard::from_bytes_exact(bytes).map_err(|_| Malformed)
}

/// The bytes are not a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Malformed;

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes are not a message")
    }
}

impl core::error::Error for Malformed {}
