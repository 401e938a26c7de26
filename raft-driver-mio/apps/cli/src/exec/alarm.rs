//! Wakes the keeper at its deadline, even if SIGSTOP has suspended it. Nobody else could kill the
//! child if the supervisor is suspended too.
//!
//! Timers send SIGCONT at that deadline, and three more times within a second in case another
//! SIGSTOP follows. A keeper without a child has a deadline every second.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use nix::sys::signal::{SigEvent, SigevNotify, Signal};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;
use raft_driver_mio::driver::Instant;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

use crate::system_call::failed;

/// How long after the deadline the keeper gets SIGCONT. The later signals are for a SIGSTOP that
/// arrives before the keeper has finished its work. Each has a timer of its own, because a periodic
/// timer stops repeating when SIGSTOP discards its pending signal.
const RESUME_DELAYS: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_millis(10),
    Duration::from_millis(40),
    Duration::from_secs(1),
];

/// The latest time that a `time_t` holds on every architecture.
const LATEST: Duration = Duration::from_secs(i32::MAX as u64);

pub(super) const ENFORCE: &str = "kill the child when the lease ends";

/// Its file becomes readable at the deadline.
pub(super) struct Alarm {
    file: OwnedFd,
    /// They last until the process exits, because a SIGSTOP can arrive until then.
    resumers: &'static mut [Timer],
}

impl Alarm {
    pub(super) fn new() -> io::Result<Alarm> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let file = timerfd_create(TimerfdClockId::Boottime, flags)
            .map_err(failed("timerfd_create(CLOCK_BOOTTIME)", ENFORCE))?;
        let resumers = io::Result::from_iter(RESUME_DELAYS.map(|_| resume_timer()))
            .map_err(failed("timer_create(CLOCK_BOOTTIME)", ENFORCE))?;
        Ok(Alarm {
            file,
            resumers: Vec::leak(resumers),
        })
    }

    /// Replaces the deadline.
    pub(super) fn set(&mut self, deadline: Instant) -> io::Result<()> {
        let at = deadline.since_start();
        let time = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec {
                tv_sec: i64::try_from(at.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: at.subsec_nanos().into(),
            },
        };
        timerfd_settime(&self.file, TimerfdTimerFlags::ABSTIME, &time)
            .map_err(failed("timerfd_settime", ENFORCE))?;
        // A deadline that has passed would use up the signals at once.
        let at = deadline.max(Instant::now()).since_start();
        for (timer, delay) in self.resumers.iter_mut().zip(RESUME_DELAYS) {
            let once = Expiration::OneShot(at.saturating_add(delay).min(LATEST).into());
            timer
                .set(once, TimerSetTimeFlags::TFD_TIMER_ABSTIME)
                .map_err(io::Error::from)
                .map_err(failed("timer_settime", ENFORCE))?;
        }
        Ok(())
    }
}

/// A timer that sends SIGCONT to this process, and so resumes it if it is suspended.
fn resume_timer() -> io::Result<Timer> {
    let event = SigEvent::new(SigevNotify::SigevSignal {
        signal: Signal::SIGCONT,
        si_value: 0,
    });
    Ok(Timer::new(ClockId::CLOCK_BOOTTIME, event)?)
}

impl AsFd for Alarm {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
