//! What a session keeps of a [`Prepared`] command until its result arrives.
//!
//! Thousands of results can arrive at once. Freeing as many small allocations overflows the
//! allocator's fast cache, which also slows the next commands down. So a short command is copied
//! out of its buffer, which the next one then reuses.

use crate::request::{COMMAND_OVERHEAD, Prepared};

/// The longest command that is stored inline. With its length and the variant, it fills five words.
const MAX_INLINE_BYTES: usize = 38;

/// The fields mean the same as in [`Prepared`].
#[derive(Clone, Debug)]
pub(crate) struct Queued {
    bytes: Encoding,
    pub(super) needs: u32,
    pub(super) is_exact: bool,
    pub(super) shrinks: bool,
    pub(super) keeps_order: bool,
    pub(crate) yields: bool,
}

#[derive(Clone, Debug)]
enum Encoding {
    /// The length and the bytes.
    Inline(u8, [u8; MAX_INLINE_BYTES]),
    Allocated(Vec<u8>),
}

impl Queued {
    #[inline(always)]
    pub(super) fn new<S>(command: Prepared<S>) -> Queued {
        let written = command.written.bytes;
        let mut inline = [0; MAX_INLINE_BYTES];
        let bytes = match inline.get_mut(..written.len()) {
            Some(start) => {
                start.copy_from_slice(&written);
                Encoding::Inline(written.len() as u8, inline)
            }
            None => Encoding::Allocated(written),
        };
        Queued {
            bytes,
            needs: command.needs,
            is_exact: command.written.is_exact,
            shrinks: command.shrinks,
            keeps_order: command.keeps_order,
            yields: command.yields,
        }
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        match &self.bytes {
            Encoding::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Encoding::Allocated(bytes) => bytes,
        }
    }

    /// The same as [`Prepared::size`].
    #[inline]
    pub(super) fn size(&self) -> usize {
        self.bytes().len() + COMMAND_OVERHEAD
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::tests::Text;

    #[test]
    fn a_command_keeps_its_bytes_and_its_size_on_both_sides_of_the_limit() {
        for length in 0..2 * MAX_INLINE_BYTES {
            let prepared = || Prepared::<Text>::new(&"x".repeat(length)).unwrap();
            let queued = Queued::new(prepared());
            assert_eq!(queued.bytes(), prepared().written.bytes);
            assert_eq!(queued.size(), prepared().size());
        }
    }
}
