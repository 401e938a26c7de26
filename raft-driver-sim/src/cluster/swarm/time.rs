//! Checks that the cluster's time never runs ahead.
//!
//! An entry gets its time after its command was submitted, and before it is applied. So from the submission of one command to the
//! application of any later entry, cluster time must not advance by more than the fastest clock does.

use core::time::Duration;

use crate::time::Time;

/// The rate of the fastest clock that is drawn.
const FASTEST: f64 = 1.01;
/// For rounding.
const TOLERANCE: f64 = 0.001;

#[derive(Default)]
pub(super) struct Lead {
    /// The least amount by which cluster time may have been ahead of that clock, in seconds.
    least: Option<f64>,
    /// Whether a script has made a clock faster still.
    is_off: bool,
}

impl Lead {
    pub(super) fn clock_changed(&mut self, percent: u32) {
        self.is_off |= f64::from(percent) > 100.0 * FASTEST;
    }

    /// A recovery may take the time back.
    pub(super) fn forget(&mut self) {
        self.least = None;
    }

    /// A command has been applied for the first time, by a member whose cluster time is now `time`.
    pub(super) fn applied(
        &mut self,
        submitted: Time,
        now: Time,
        time: Duration,
    ) -> Result<(), String> {
        let lead =
            |at: Time| time.as_secs_f64() - FASTEST * at.since(Time::default()).as_secs_f64();
        let least = self.least.get_or_insert(f64::MAX);
        *least = least.min(lead(submitted));
        match lead(now) - *least {
            jump if jump > TOLERANCE && !self.is_off => {
                Err(format!("the cluster's time has run ahead by {jump:.3} s"))
            }
            _ => Ok(()),
        }
    }
}
