//! rustix with the scheduler's clock.

pub use rustix::*;

pub mod time {
    pub use rustix::time::*;

    pub fn clock_gettime(_: ClockId) -> Timespec {
        scheduler::now().try_into().expect("a short run")
    }
}
