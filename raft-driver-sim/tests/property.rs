use raft_driver_sim::explore::{Bounds, Options, Transition, explore_with};
use raft_driver_sim::raft_core::state::RoleKind;
use raft_driver_sim::timeline::Timeline;

fn one_leader(step: &Transition) -> Result<(), String> {
    let roles = step.cluster.iter().map(|node| node.role().kind());
    match roles.filter(|role| *role == RoleKind::Leader).count() {
        0 | 1 => Ok(()),
        _ => Err(format!("node {} is a second leader", step.node)),
    }
}

#[test]
fn two_nodes_can_lead_at_once_but_not_in_one_term() -> Result<(), Box<dyn std::error::Error>> {
    // Three nodes and one term. `exhausted` means that the search has ended without a violation.
    let report = explore_with(Bounds::plain(3, 1), Options::default(), one_leader)?;
    assert!(report.exhausted);

    let report = explore_with(Bounds::plain(3, 2), Options::default(), one_leader)?;
    let trace = report.violation.ok_or("no counterexample")?;
    println!(
        "{}\n{}",
        trace.replay()?.lines.join("\n"),
        trace.violation()
    );
    let page = Timeline::new(&trace.record()?).page();
    std::fs::write(std::env::temp_dir().join("two-leaders.html"), page)?;
    Ok(())
}
