//! Whole members, with their real files and packets, under a schedule that the input dictates.
//!
//! The first byte selects a mode and the disks to start from. In the main mode, every further pair
//! of bytes is one step, such as delivering a packet or cutting the power. A small change of the
//! input is then a small change of the run, which lets coverage guide the fuzzer. Two rarer modes
//! feed the members forged packets and damaged files.
//!
//! The target runs three members and a spare node on simulated disks, with limits so small that a
//! few writes cause a snapshot. The main mode checks `Member::check` after every turn, and that
//! Raft's safety properties, linearizability and durability hold. Liveness, full disks, clock drift
//! and recovery are left to the members' swarm.
//!
//! A first byte from `0xe8` to `0xf7` forges and corrupts packets. A lying peer can violate Raft's
//! guarantees, and can get a member marked as lost, retired or diverged. But it must not cause a
//! panic, or make a member write a file that it later refuses. A first byte from `0xf8` overwrites
//! parts of one member's files, and the other two must stay safe and acknowledge a write.
//!
//! `fuzz/run.sh member 120` makes about 600 runs a second on one core, starting from the committed
//! inputs.

mod bad_input;
mod cluster;
mod history;
mod network;
mod node;
mod prepared;
mod step;

use cluster::Cluster;
use prepared::Prepared;
use step::Step;

/// A run ends after this many turns of its members, so that long inputs do not slow the fuzzer
/// down.
const MAX_TURNS: u32 = 600;

/// Runs an input.
///
/// # Panics
///
/// If an invariant is violated.
pub fn check(input: &[u8]) {
    match *input {
        [] => {}
        [0xf8..=0xff, ref rest @ ..] => bad_input::damage_files(rest),
        [first @ 0xe8..=0xf7, ref rest @ ..] => {
            bad_input::forge_packets(Prepared::select(first), rest).check_restart();
        }
        [first, ref rest @ ..] => run_steps(Prepared::select(first), rest).check_restart(),
    }
}

fn run_steps(disks: Prepared, input: &[u8]) -> Cluster {
    let mut cluster = disks.cluster();
    cluster.start_all();
    cluster.turns_left = MAX_TURNS;
    for &[step, argument] in input.as_chunks().0 {
        if cluster.turns_left == 0 {
            break;
        }
        Step::decode(step).perform(&mut cluster, argument);
    }
    cluster
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When the format of an input changes, the committed ones may silently stop doing anything.
    #[test]
    fn the_committed_schedules_get_writes_acknowledged() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/seeds/member");
        for name in ["bootstrap", "failover", "snapshot", "add-node", "healing"] {
            let input = std::fs::read(format!("{folder}/{name}")).unwrap();
            let disks = Prepared::select(input[0]);
            let after = run_steps(disks, &input[1..]).history.observed();
            assert!(after > disks.cluster().history.observed(), "{name}");
        }
    }
}
