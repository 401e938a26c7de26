//! Random numbers for new disk ids and for replacement cores. The driver's generator has moved into
//! the first core.

use std::convert::Infallible;

use rand_core::TryRng;

/// A hash of what tells one start from another. It is XORed into every random number that must be
/// unique, because a driver may reuse a seed. With equal nonces, for example, a caller takes
/// another session's results for its own, and its commands are never applied.
pub(crate) fn salt(facts: &[u64]) -> u64 {
    facts
        .iter()
        .fold(0, |hash, fact| Random(hash ^ fact).next())
}

/// `SplitMix64`.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        Random(seed)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let rounds = [
            (30, 0xbf58_476d_1ce4_e5b9),
            (27, 0x94d0_49bb_1331_11eb),
            (31, 1),
        ];
        rounds.iter().fold(self.0, |mixed, (shift, factor)| {
            (mixed ^ (mixed >> shift)).wrapping_mul(*factor)
        })
    }
}

impl TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.next() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.next())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill_with(|| self.next() as u8);
        Ok(())
    }
}
