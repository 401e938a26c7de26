//! Runs of nodes, recorded so that they can be drawn.

use core::any::Any;
use core::time::Duration;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use raft_core::NodeId;
use raft_driver_sim::timeline::{Header, Recorder, Recording};
use raft_driver_sim::{Observation, Observer, Time};

/// An input that runs nodes, optionally recorded by an [`Observer`].
pub trait Scene {
    /// The first line of the recording, or `None` if the input makes no node.
    fn header(&self) -> Option<Header>;

    /// Runs the input. It panics, or returns an error, if a check fails.
    ///
    /// # Errors
    ///
    /// The check that failed.
    fn run<O: Observer>(&self, observer: O) -> Result<(), String>;

    /// Runs the input without an observer.
    ///
    /// # Panics
    ///
    /// If a check fails.
    fn check(self)
    where
        Self: Sized,
    {
        if let Err(failure) = self.run(()) {
            panic!("{failure}");
        }
    }
}

/// Keeps what was observed, also after a panic.
#[derive(Clone, Default)]
struct Sketch(Rc<RefCell<Recorder>>);

impl Observer for Sketch {
    fn observe(&mut self, time: Time, node: NodeId, observation: Observation<'_>) {
        self.0.borrow_mut().observe(time, node, observation);
    }
}

/// Records a run and the check that it fails, if it fails one.
pub(crate) fn record(scene: &impl Scene) -> Option<Recording> {
    let mut header = scene.header()?;
    let sketch = Sketch::default();
    let result = catch_unwind(AssertUnwindSafe(|| scene.run(sketch.clone())));
    header.failure = result.unwrap_or_else(|panic| Err(text(&*panic))).err();
    let records = sketch.0.take().take();
    if records.is_empty() && header.failure.is_none() {
        return None;
    }
    // One millisecond more shows the effect of the last event.
    let last = records.last().map_or(0, |record| record.t);
    header.end = Some(last.saturating_add(1_000_000));
    Some(Recording { header, records })
}

fn text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(ToString::to_string);
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "a panic without a message".to_owned())
}

pub(crate) fn time(since_start: Duration) -> Time {
    Time::from_nanos(u64::try_from(since_start.as_nanos()).unwrap_or(u64::MAX))
}
