//! getrandom with numbers that follow from the seed.

pub use getrandom::Error;

pub fn fill(bytes: &mut [u8]) -> Result<(), Error> {
    bytes.fill_with(|| scheduler::random() as u8);
    Ok(())
}

pub struct SysRng;

impl rand_core::TryCryptoRng for SysRng {}

impl rand_core::TryRng for SysRng {
    type Error = Error;

    fn try_next_u32(&mut self) -> Result<u32, Error> {
        Ok(scheduler::random() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Error> {
        Ok(scheduler::random())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        fill(bytes)
    }
}
