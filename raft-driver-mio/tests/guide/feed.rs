use std::collections::VecDeque;
use std::error::Error;

use raft_driver_mio::{LogIndex, Replicated};

/// The latest events, each with its number.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Feed(VecDeque<(u64, String)>);

impl StateMachine for Feed {
    type Command = String;
    /// The entry of the command.
    type Answer = LogIndex;

    fn apply(&mut self, event: String, at: &At) -> LogIndex {
        let number = self.0.back().map_or(1, |(last, _)| last + 1);
        self.0.push_back((number, event));
        if self.0.len() > 1_000 {
            self.0.pop_front();
        }
        at.index
    }
}

/// Waits for the events after the one with the number `cursor`. A new client passes 0.
async fn events_after(
    node: &Replicated<Feed>,
    cursor: u64,
) -> Result<Vec<(u64, String)>, Box<dyn Error>> {
    let later =
        |feed: &Feed| Vec::from_iter(feed.0.iter().filter(|event| event.0 > cursor).cloned());
    loop {
        // In this order, no entry can slip between the look and the wait.
        let seen = node.applied();
        let events = node.peeking(later).await?;
        match events.first() {
            Some((first, _)) if *first == cursor + 1 => return Ok(events),
            Some(_) => return Err("some events are gone: read the whole state".into()),
            None => _ = node.changed(seen).await?,
        }
    }
}
