//! Input values that are usually plausible, so that a random input gets past the first checks.

use arbitrary::{Arbitrary, Result, Unstructured};

/// Further operations of an input are ignored.
const MAX_OPERATIONS: usize = 1_000;

/// All operations that the bytes make. A `Vec` ends after each of them with a chance of one half.
#[derive(Debug)]
pub(crate) struct Operations<T>(pub(crate) Vec<T>);

impl<'a, T: Arbitrary<'a>> Arbitrary<'a> for Operations<T> {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        let mut operations = Vec::new();
        while !input.is_empty() && operations.len() < MAX_OPERATIONS {
            operations.push(T::arbitrary(input)?);
        }
        Ok(Operations(operations))
    }
}

/// A value that one of sixteen inputs has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rare<T>(pub(crate) Option<T>);

impl<'a, T: Arbitrary<'a>> Arbitrary<'a> for Rare<T> {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        let is_rare = u8::arbitrary(input)? >= 240;
        Ok(Rare(if is_rare {
            Some(T::arbitrary(input)?)
        } else {
            None
        }))
    }
}

/// A number near one that the node knows, so that the message passes the first checks, or any
/// number.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Near(i8),
    Any(u64),
}

impl<'a> Arbitrary<'a> for Number {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        Ok(match u8::arbitrary(input)? {
            0..160 => Number::Near(0),
            160..200 => Number::Near(1),
            200..220 => Number::Near(-1),
            220..230 => Number::Near(2),
            230..240 => Number::Near(-2),
            _ => Number::Any(u64::arbitrary(input)?),
        })
    }
}

impl Number {
    pub(crate) fn near(self, known: u64) -> u64 {
        match self {
            Number::Near(offset) => known.saturating_add_signed(offset.into()),
            Number::Any(number) => number,
        }
    }
}

/// A number of entries: few, or any.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Count(pub(crate) u32);

impl<'a> Arbitrary<'a> for Count {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        Ok(Count(match u8::arbitrary(input)? {
            few @ 0..240 => (few % 6).into(),
            _ => u32::arbitrary(input)?,
        }))
    }
}
