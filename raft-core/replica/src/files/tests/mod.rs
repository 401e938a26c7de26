//! The files of a member.
//!
//! These failures have lost data in other systems. `replica` stands for the tests of
//! `raft_replica::log`, and `exec` and `node` for those of raft-driver-mio.
//!
//! | trap | test |
//! |---|---|
//! | A sync fails, the next one succeeds, and the cache shows what the disk never took | `a_failed_sync_is_not_forgotten` |
//! | Damage is taken for a torn write, and a committed entry is cut off | replica, `only_damage_to_the_last_write_looks_like_a_torn_one` |
//! | The two are told apart by sectors of zeros | replica, `damage_to_an_entry_of_zeros_is_noticed` |
//! | Several writes are under way at a crash | exec, `the_log_is_synced_after_each_write` |
//! | What a killed process wrote is acknowledged, and lost with the power | `what_a_killed_process_wrote_is_synced_before_it_is_read` |
//! | A marker is rewritten in place | replica, `a_crash_at_any_time_loses_nothing_that_was_acknowledged`: its files refuse it |
//! | Replaced entries come back behind a snapshot | replica, `overwritten_entries_do_not_reappear_after_a_snapshot` |
//! | The log rests on a snapshot that has no directory entry | exec, `the_name_of_a_snapshot_is_synced_before_the_node_hears_of_it`; `a_log_without_its_snapshot_is_refused` |
//! | The log is cut exactly where a segment ends | replica, `a_log_is_cut_at_the_end_of_a_segment` |
//! | The node continues after a failed write | `nothing_is_written_after_an_error`, `a_full_disk_leaves_no_half_frame` |
//! | `sync_file_range` is taken for a sync | exec, `the_log_is_synced_after_each_write` |
//! | A large snapshot holds up the heartbeats | node, `nothing_waits_for_a_snapshot_that_takes_long` |
//! | The log is an old copy | `a_log_that_ends_too_early_is_refused` |
//! | An entry that holds a log looks like frames behind a torn one | replica, `an_entry_that_holds_the_log_is_torn_like_any_other` |

mod aside;
mod memory;
mod segments;
mod snapshots;
mod spares;

use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};

use crate::{At, StateMachine};
pub(crate) use memory::Memory;

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Text(pub(crate) String);

impl StateMachine for Text {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, command: String, _: &At) {
        self.0 += &command;
    }
}

fn members() -> Membership {
    Membership::new(&[1, 2, 3].map(NodeId)).unwrap()
}

pub(crate) fn at(term: u64, index: u64) -> LogPosition {
    LogPosition {
        term: Term(term),
        index: LogIndex(index),
    }
}

pub(crate) fn with_folder(folder: &str) -> Memory {
    let memory = Memory::default();
    memory.dir().create_folder(folder).unwrap();
    memory.dir().sync("").unwrap();
    memory
}
