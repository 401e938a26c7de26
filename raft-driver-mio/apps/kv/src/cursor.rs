//! Reads MessagePack of a known layout from memory, without the overhead of serde.
//!
//! The reader of snapshots accepts only the forms that serde writes, and leaves a key of any other
//! form to serde. The fuzz target `decoders` checks that it agrees with serde on what it does
//! accept.

use rmp::Marker;

/// The unread bytes. After a method has returned `None`, the position is arbitrary.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    #[inline(always)]
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }

    #[inline(always)]
    pub(crate) fn marker(&mut self) -> Option<Marker> {
        self.take().map(|[byte]| Marker::from_u8(byte))
    }

    /// Skips these bytes, such as the name of a field.
    #[inline(always)]
    pub(crate) fn after<const N: usize>(&mut self, expected: &[u8; N]) -> Option<&mut Self> {
        (self.take()? == *expected).then_some(self)
    }

    #[inline(always)]
    pub(crate) fn number(&mut self) -> Option<u64> {
        Some(match self.marker()? {
            Marker::FixPos(number) => number.into(),
            Marker::U8 => u8::from_be_bytes(self.take()?).into(),
            Marker::U16 => u16::from_be_bytes(self.take()?).into(),
            Marker::U32 => u32::from_be_bytes(self.take()?).into(),
            Marker::U64 => u64::from_be_bytes(self.take()?),
            _ => return None,
        })
    }

    #[inline(always)]
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = match self.marker()? {
            Marker::Bin8 => u8::from_be_bytes(self.take()?).into(),
            Marker::Bin16 => u16::from_be_bytes(self.take()?).into(),
            Marker::Bin32 => u32::from_be_bytes(self.take()?) as usize,
            _ => return None,
        };
        self.0.split_off(..length)
    }
}
