//! Tests of the exit status and the JSON output of `raft-sim`.

mod explore;
mod input;
mod released;
#[cfg(unix)]
mod shell;

use std::process::{Command, Output};

fn raft_sim(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_raft-sim"))
        .args(arguments)
        .output()
        .expect("raft-sim starts")
}

fn json(arguments: &[&str]) -> serde_json::Value {
    let output = raft_sim(arguments);
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}

#[test]
fn the_suite_prints_pass_and_exits_with_status_0() {
    let output = raft_sim(&["lab3a", "--seed", "7"]);
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(printed.matches("... Passed --").count(), 3, "{printed}");
    assert!(printed.ends_with("PASS\n"), "{printed}");
}

#[test]
fn a_usage_error_names_the_argument_and_exits_with_status_2() {
    for (arguments, named) in [
        (vec!["lab3a", "--runs", "0"], "--runs"),
        (vec!["lab3a", "--test", "3b"], "--test"),
        (vec!["lab3b", "--test", "initial"], "basic-agree"),
        (vec!["lab3a", "--trace", "--runs", "2"], "--trace"),
        (vec!["run", "--seed", "1"], "--scenario"),
        (vec!["run", "--scenario", "nowhere"], "leader-crash"),
        (vec!["run", "--scenario", "no/such.toml"], "no/such.toml"),
        (vec!["run", "--swarm"], "--seed"),
        (vec!["run", "--row", "S99"], "S22"),
        (vec!["run", "--failure", "no/such.json"], "no/such.json"),
        (vec!["view", "no/such.jsonl"], "no/such.jsonl"),
        (vec!["lab5"], "lab5"),
        (vec![], "Usage"),
    ] {
        let output = raft_sim(&arguments);
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(error.contains(named), "{arguments:?}: {error}");
    }
}

#[test]
fn json_output_is_one_object_with_the_results() {
    let one = json(&["lab3a", "--seed", "3", "--test", "initial", "--json"]);
    assert_eq!(one["passed"], true);
    assert_eq!(one["tests"][0]["peers"], 3);
    assert_eq!(one["tests"][0]["terms"], 1);
    let many = json(&["lab3a", "--runs", "5", "--json"]);
    assert_eq!(many["tests"].as_array().map(Vec::len), Some(3));
    assert_eq!(many["tests"][2]["runs"], 5);
    let named = json(&["lab3d", "--test", "TestSnapshotInit3D", "--json"]);
    assert_eq!(named["tests"][0]["test"], "snapshot-init");
    let compared = json(&["lab3a", "--compare", "--runs", "2", "--json"]);
    assert_eq!(compared["rows"].as_array().map(Vec::len), Some(15));
}

#[test]
fn the_same_seed_writes_the_same_trace() {
    let trace = || raft_sim(&["lab3a", "--seed", "9", "--test", "many", "--trace"]).stderr;
    let first = trace();
    assert!(!first.is_empty());
    assert_eq!(first, trace());
}

#[test]
fn a_run_is_recorded_drawn_and_drawn_again_from_its_trace() {
    let directory = std::env::temp_dir().join(format!("raft-sim-cli-{}", std::process::id()));
    std::fs::create_dir_all(&directory).expect("a directory");
    let file = |name: &str| directory.join(name).to_string_lossy().into_owned();
    let files = [file("a.jsonl"), file("a.html"), file("b.html")];
    let [trace, page, again] = &files;
    let ran = raft_sim(&[
        "run", "--swarm", "--seed", "3", "--trace", trace, "--html", page,
    ]);
    assert_eq!(ran.status.code(), Some(0));
    for option in ["--trace", "--html", "--svg"] {
        let error = raft_sim(&["run", "--swarm", "--seed", "3", option, "/nonexistent/file"]);
        let words = String::from_utf8_lossy(&error.stderr).into_owned();
        assert_ne!(error.status.code(), Some(0));
        let named = format!("{option}: /nonexistent/file: ");
        assert!(
            words.contains(&named) && words.contains("choose a file"),
            "{words}"
        );
    }
    let viewed = raft_sim(&["view", trace, "--html", again]);
    assert_eq!(viewed.stdout, ran.stdout);
    let read = |name: &String| std::fs::read_to_string(name).expect("it was written");
    assert!(
        read(page) == read(again),
        "a trace tells all that a page shows"
    );
    std::fs::write(trace, "{\"raft_trace\":9}").expect("the directory is there");
    let error = raft_sim(&["view", trace]);
    assert_eq!(error.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&error.stderr).contains("line 1"));
    std::fs::remove_dir_all(&directory).expect("it is ours");
}

#[test]
fn the_swarm_reports_its_runs_and_replays_a_saved_run() {
    let swarm = json(&[
        "swarm", "--seed", "5", "--runs", "3", "--nodes", "5", "--json",
    ]);
    assert_eq!(swarm["runs"], 3);
    assert_eq!(swarm["failed"].as_array().map(Vec::len), Some(0));
    assert!(
        swarm["cluster_hours"]
            .as_f64()
            .is_some_and(|hours| hours > 0.0)
    );

    let directory = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"));
    let file = directory.join("swarm-replay.json");
    let run = raft_driver_sim::campaign::swarm::Swarm::new(3);
    let text = serde_json::to_string(&run).expect("plain data");
    std::fs::write(&file, text).expect("the directory is there");
    let file = file.to_str().expect("a path of letters");
    let output = raft_sim(&["swarm", "--replay", file]);
    assert_eq!(output.status.code(), Some(0));

    let wrong = directory.join("swarm-wrong.json");
    let mut run = run;
    run.steps = vec!["1s crash 99".parse().expect("a step")];
    let text = serde_json::to_string(&run).expect("plain data");
    std::fs::write(&wrong, text).expect("the directory is there");
    let refused = raft_sim(&[
        "swarm",
        "--replay",
        wrong.to_str().expect("a path of letters"),
    ]);
    assert_eq!(refused.status.code(), Some(2));
    let error = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(error.contains("there is no node 99"), "{error}");

    let missing = raft_sim(&["swarm", "--replay", "no-such-file.json"]);
    let error = String::from_utf8_lossy(&missing.stderr).into_owned();
    assert_eq!(missing.status.code(), Some(2));
    assert!(error.contains("no-such-file.json"), "{error}");
}

#[test]
fn a_bad_network_is_drawn_with_the_default_protocol_and_with_plain_raft() {
    let leaderships = |more: &[&str]| {
        let arguments = [&["run", "--row", "S3"], more].concat();
        let output = raft_sim(&arguments);
        assert_eq!(output.status.code(), Some(0));
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let count = said
            .split(", ")
            .nth(3)
            .and_then(|part| part.split(' ').next());
        count
            .and_then(|count| count.parse::<u32>().ok())
            .unwrap_or_else(|| panic!("{said}"))
    };
    assert!(leaderships(&["--plain"]) > leaderships(&[]));
}

#[test]
fn swarm_replays_a_member_script_and_names_what_is_wrong_with_it() {
    let text = include_str!("../members/scripts/slow-clock.toml");
    let file = tempfile::NamedTempFile::new().unwrap();
    for (from, to, status, printed) in [
        ("", "", 1, "both hold a lease"),
        ("percent 10", "percent 100", 0, "all invariants hold"),
        ("load busy", "load heavy", 2, "`load heavy` is not a step"),
        ("keys = 32", "keys = 0", 2, "`keys` must be from 1 to 32"),
        ("keys", "locks", 2, "unknown field `locks`"),
    ] {
        std::fs::write(&file, text.replace(from, to)).unwrap();
        let output = raft_sim(&[
            "swarm",
            "--members",
            "--replay",
            file.path().to_str().unwrap(),
        ]);
        let all = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(status) && all.contains(printed),
            "{to}: {all}"
        );
    }
}
