//! The recipe for scheduled jobs in docs/reference/services.md.

use std::path::Path;
use std::process::Command;

use crate::common::hosts::{Hosts, Process, leader, ready};

#[test]
fn a_job_that_is_due_during_a_failover_runs_once() {
    let mut blocks = include_str!("../../../../docs/reference/services.md").split("```");
    let recipe = blocks.find_map(|block| {
        block
            .strip_prefix("sh\n")
            .filter(|block| block.contains("--if-absent"))
    });
    // A fixed date keeps the test independent of midnight.
    let script = format!("date() {{ echo $DAY; }}\n{}", recipe.expect("the recipe"));
    let binaries = Path::new(env!("CARGO_BIN_EXE_raft")).with_file_name("");
    let path = format!(
        "{}:{}",
        binaries.display(),
        std::env::var("PATH").expect("a path")
    );

    let hosts = Hosts::new(3);
    let mut nodes = ready((1..=3).map(|id| hosts.start(id, &["--kv", &hosts.address(id)])));
    let dead = leader(&nodes);
    nodes[dead as usize - 1].kill();
    for day in ["monday", "tuesday", "monday"] {
        let jobs = [1, 2, 3].map(|id| {
            let mut cron = Command::new("sh");
            cron.args(["-c", &script, "once-a-day", "report"]);
            cron.args(["sh", "-c", "echo $DAY >> $0", &hosts.path("runs")]);
            cron.envs([
                ("PATH", &*path),
                ("DAY", day),
                ("RAFT_KV", &hosts.address(id)),
            ]);
            (id, Process(cron.spawn().expect("a shell")))
        });
        for (id, mut job) in jobs {
            assert_eq!(job.wait(), Some((id == dead).into()));
        }
    }
    let runs = std::fs::read_to_string(hosts.path("runs"));
    assert_eq!(runs.expect("a file"), "monday\ntuesday\n");
}
