//! Merges the traces of real nodes into one recording. Their clocks differ, so times are adjusted
//! to keep causes before effects.

use std::collections::{BTreeSet, HashMap, VecDeque};

use raft_core::{Action, Event, Membership, Message, NodeId};

use super::record::{Record, Recording, RecordingError, What};
use crate::world::ObservedFault;

/// Merges the traces of the nodes of one cluster. Each trace is placed at its Unix start time, and
/// then shifted so that no message arrives before it was sent. Several traces of one node are
/// treated as successive runs of its process.
///
/// # Errors
///
/// Returns [`RecordingError`] if there is no trace, if one of several traces is not from a real
/// node, or if there are too many voters.
pub fn merge(recordings: Vec<Recording>) -> Result<Recording, RecordingError> {
    let recordings = match <[Recording; 1]>::try_from(recordings) {
        Ok([single]) => return Ok(single),
        Err(several) => several,
    };
    let mut runs = Vec::new();
    for (index, recording) in recordings.into_iter().enumerate() {
        let (Some(node), Some(start)) = (recording.header.node, recording.header.unix_time) else {
            return Err(RecordingError(format!(
                "trace {}: only traces of real nodes can be merged: view this one separately",
                index + 1
            )));
        };
        runs.push((start, node, recording));
    }
    runs.sort_by_key(|(start, ..)| *start);
    let Some((first, _, Recording { header, .. })) = runs.first() else {
        return Err(RecordingError("there is no trace".to_owned()));
    };
    let first = *first;
    let mut header = header.clone();
    let last_start: HashMap<NodeId, u64> = runs.iter().map(|run| (run.1, run.0)).collect();
    let mut voters = BTreeSet::new();
    let mut records = Vec::new();
    let mut end = 0;
    for (start, node, recording) in runs {
        voters.extend(recording.header.voters.iter().copied());
        let offset = start - first;
        let ended = recording.end().saturating_add(offset);
        end = end.max(ended);
        let last = recording.records.last().map(|record| &record.what);
        let killed = last != Some(&What::Stopped {}) && last_start[&node] > start;
        records.extend(recording.records.into_iter().map(|record| Record {
            t: record.t.saturating_add(offset),
            ..record
        }));
        records.extend(killed.then_some(Record {
            t: ended,
            node,
            what: What::Fault(ObservedFault::Kill),
            state: None,
        }));
    }
    if voters.len() > Membership::MAX_MEMBERS {
        let error = "the traces have too many voters for one cluster: view each cluster separately";
        return Err(RecordingError(error.to_owned()));
    }
    records.sort_by_key(|record| record.t);
    header.voters = voters.into_iter().collect();
    correct_clocks(&mut records, &header.voters);
    header.node = None;
    header.end = Some(end.max(records.last().map_or(0, |record| record.t)));
    Ok(Recording { header, records })
}

/// Shifts the nodes' clocks until no message arrives before it was sent.
fn correct_clocks(records: &mut [Record], voters: &[NodeId]) {
    let delays = shortest_delays(records);
    // The correction of each clock, at most 0: the longest chain of messages that arrived too
    // early.
    let mut corrections: HashMap<NodeId, i128> = voters.iter().map(|voter| (*voter, 0)).collect();
    for _ in voters {
        for ((from, to), delay) in &delays {
            // Allow at least one nanosecond per message, so that its receipt sorts after its
            // sending.
            let limit = corrections[to] + delay - 1;
            let sender = corrections.entry(*from).or_default();
            *sender = (*sender).min(limit);
        }
    }
    let least = corrections.values().copied().min().unwrap_or(0);
    for record in records.iter_mut() {
        let forward = corrections
            .get(&record.node)
            .map_or(0, |correction| correction - least);
        record.t = record.t.saturating_add(u64::try_from(forward).unwrap_or(0));
    }
    records.sort_by_key(|record| record.t);
}

/// The shortest measured delay of each link. It is negative if the clocks differ by more than the
/// delay.
fn shortest_delays(records: &[Record]) -> HashMap<(NodeId, NodeId), i128> {
    let mut sent: HashMap<(NodeId, NodeId, Message), VecDeque<u64>> = HashMap::new();
    for record in records {
        if let What::Action(Action::Send { to, message }) = record.what {
            let queue = sent.entry((record.node, to, message)).or_default();
            queue.push_back(record.t);
        }
    }
    let mut shortest = HashMap::new();
    for record in records {
        if let What::Event(Event::Receive { from, message }) = record.what
            && let Some(queue) = sent.get_mut(&(from, record.node, message))
            && let Some(at) = queue.pop_front()
        {
            let delay = i128::from(record.t) - i128::from(at);
            let least = shortest.entry((from, record.node)).or_insert(delay);
            *least = delay.min(*least);
        }
    }
    shortest
}

#[cfg(test)]
mod tests {
    use raft_core::message::TimeoutNow;
    use raft_core::{Config, Options, Term};

    use super::*;
    use raft_core::trace::Header;

    fn recording(node: u64, unix_time: u64, records: Vec<(u64, What)>) -> Recording {
        let node = NodeId(node);
        let config = Config::new(node, Options::default()).expect("a configuration");
        let header = Header {
            node: Some(node),
            unix_time: Some(unix_time),
            ..Header::of_config(&config, [NodeId(1), NodeId(2)])
        };
        let record = |(t, what)| Record {
            t,
            node,
            what,
            state: None,
        };
        let records = records.into_iter().map(record).collect();
        Recording { header, records }
    }

    const MESSAGE: Message = Message::TimeoutNow(TimeoutNow {
        term: Term(1),
        stopped: false,
    });

    #[test]
    fn clocks_are_shifted_until_no_message_arrives_before_it_was_sent() {
        let send = What::Action(Action::Send {
            to: NodeId(2),
            message: MESSAGE,
        });
        let receive = What::Event(Event::Receive {
            from: NodeId(1),
            message: MESSAGE,
        });
        // By its own clock, node 2 starts 50 ns later and receives the message 40 ns before it was
        // sent.
        let merged = merge(vec![
            recording(1, 1_000, vec![(100, send)]),
            recording(2, 1_050, vec![(10, receive)]),
        ])
        .expect("they fit");
        let times: Vec<(u64, u64)> = merged
            .records
            .iter()
            .map(|record| (record.node.0, record.t))
            .collect();
        assert_eq!(times, [(1, 100), (2, 101)]);
    }

    #[test]
    fn a_node_that_restarts_without_a_stop_was_killed() {
        let merged = merge(vec![
            recording(1, 500, vec![(0, What::Started {})]),
            recording(1, 0, vec![(0, What::Started {}), (70, What::Synced {})]),
        ])
        .expect("they fit");
        let killed = |record: &&Record| record.what == What::Fault(ObservedFault::Kill);
        let killed = merged.records.iter().find(killed);
        assert_eq!(killed.map(|record| record.t), Some(70));
        assert_eq!(merged.header.end, Some(500));
    }

    #[test]
    fn the_trace_of_a_world_cannot_be_merged() {
        let mut world = recording(1, 0, Vec::new());
        world.header.node = None;
        let error = merge(vec![world, recording(2, 0, Vec::new())]).expect_err("not a real node");
        assert!(error.to_string().starts_with("trace 1: "), "{error}");
    }
}
