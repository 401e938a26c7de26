//! Simulated time and the readings of node clocks. They are separate types, so that code cannot
//! confuse true time with a drifting clock.

use core::fmt;
use core::ops::{Add, AddAssign, Sub};
use core::time::Duration;

macro_rules! nanoseconds {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u64);

        impl $name {
            /// A time in nanoseconds.
            pub const fn from_nanos(nanos: u64) -> Self {
                $name(nanos)
            }

            /// The time in nanoseconds.
            pub const fn as_nanos(self) -> u64 {
                self.0
            }

            /// The duration since `earlier`. Zero if `earlier` is later.
            pub const fn since(self, earlier: Self) -> Duration {
                Duration::from_nanos(self.0.saturating_sub(earlier.0))
            }
        }

        impl Add<Duration> for $name {
            type Output = Self;

            #[inline]
            fn add(self, duration: Duration) -> Self {
                $name(self.0.saturating_add(nanos(duration)))
            }
        }

        impl AddAssign<Duration> for $name {
            fn add_assign(&mut self, duration: Duration) {
                *self = *self + duration;
            }
        }

        impl Sub for $name {
            type Output = Duration;

            /// The same as [`Self::since`].
            fn sub(self, earlier: Self) -> Duration {
                self.since(earlier)
            }
        }

        impl fmt::Display for $name {
            /// Seconds with nine decimals.
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}.{:09}", self.0 / 1_000_000_000, self.0 % 1_000_000_000)
            }
        }
    };
}

nanoseconds! {
    /// Simulated time, in nanoseconds since the start of the run. Nodes cannot observe it: they
    /// have only their [`LocalTime`].
    Time
}

nanoseconds! {
    /// A reading of a machine's monotonic clock, in nanoseconds. The clock keeps running while the
    /// node is down.
    LocalTime
}

/// A duration in nanoseconds. Saturates on overflow.
#[inline]
pub(crate) fn nanos(duration: Duration) -> u64 {
    duration
        .as_secs()
        .saturating_mul(1_000_000_000)
        .saturating_add(u64::from(duration.subsec_nanos()))
}
