//! Runs the binaries in `examples/`. `cargo test -p raft-files` builds them, but not with a filter
//! or `--test`.

mod conformance;
mod descriptors;
mod kernel;

use std::path::Path;
use std::process::Command;

use testkit::{Lines, Ports, Process, wait_for};

fn example(name: &str) -> Command {
    let test = std::env::current_exe().unwrap();
    let file = format!("examples/{name}{}", std::env::consts::EXE_SUFFIX);
    let mut paths = test.ancestors().map(|dir| dir.join(&file));
    let path = paths.find(|path| path.exists());
    Command::new(path.expect("run cargo build -p raft-files --examples"))
}

#[test]
fn on_one_thread_a_repeated_command_runs_once() {
    let output = example("one_thread").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let ends = text.lines().filter_map(|line| line.rsplit(' ').next());
    assert!(ends.eq(["follower", "5", "7", "7"]), "{text}");
}

#[test]
fn the_manual_shows_the_loop_on_one_thread() {
    let chapter = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/manual/runtime.md");
    let chapter = std::fs::read_to_string(chapter).unwrap();
    let mut blocks = chapter.split("```");
    let code = blocks
        .find_map(|block| block.strip_prefix("rust,ignore\n"))
        .unwrap();
    assert!(include_str!("../examples/one_thread.rs").contains(code));
}

/// A process of the tokio example, which is killed on drop.
struct Member {
    id: u64,
    process: Process,
    lines: Lines,
}

impl Member {
    fn start(folder: &Path, ports: &Ports, id: u64, start: &str) -> Member {
        let mut command = example("tokio");
        command.args([&id.to_string(), start]).current_dir(folder);
        command.env("VISITS_BASE_PORT", ports.base().to_string());
        let (process, lines) = Process::interactive(&mut command);
        Member { id, process, lines }
    }

    #[track_caller]
    fn result(&self) -> String {
        wait_for("a result", || {
            let line = self.lines.next().expect("a result");
            (!line.starts_with("Waiting")).then_some(line)
        })
    }

    #[track_caller]
    fn ask(&self, line: &str) -> String {
        self.process.tell(line);
        self.result()
    }

    /// Reads the visits of the only page.
    #[track_caller]
    fn read(&self) -> u64 {
        let state = self.ask("read");
        state
            .trim_matches(|character: char| !character.is_ascii_digit())
            .parse()
            .expect(&state)
    }
}

fn take_leader(members: &mut Vec<Member>) -> Member {
    loop {
        // A read waits for a leader.
        members[0].read();
        let leads = |member: &Member| {
            member.ask("leader") == format!("{:?}", Some(raft_core::NodeId(member.id)))
        };
        if let Some(index) = members.iter().position(leads) {
            return members.remove(index);
        }
    }
}

#[test]
fn tokio_members_are_killed_restarted_and_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let ports = Ports::claim();
    let start = |id, how| Member::start(folder.path(), &ports, id, how);
    let mut members = Vec::from([1, 2, 3].map(|id| start(id, "found")));
    let visit = format!("visit {}", "x".repeat(2_000));

    // Followers forward commands, and a read on another member sees every acknowledged command.
    for count in 1..=3 {
        assert_eq!(members[count - 1].ask(&visit), format!("Ok({count})"));
        assert_eq!(members[count % 3].read(), count as u64);
    }
    assert!(members[0].ask("add four").starts_with("type:"));

    // Exactly once: ten commands are in flight when the leader is killed.
    let leader = take_leader(&mut members);
    let old = leader.id;
    let mut leader = Some(leader);
    (0..10).for_each(|_| members[0].process.tell(&visit));
    for count in 4..=200 {
        assert_eq!(members[0].result(), format!("Ok({count})"));
        if count <= 190 {
            members[0].process.tell(&visit);
        }
        leader.take_if(|_| count == 20);
    }

    // Snapshots have replaced the start of the log. The first read on a lagging member waits until
    // it has caught up.
    let dir = folder.path().join(format!("tokio-{}", members[0].id));
    assert!(dir.join("snapshots").read_dir().unwrap().count() > 0);
    assert!(!dir.join("log/0000000001").exists());
    let restarted = start(old, "restart");
    assert_eq!(restarted.read(), 200);

    let joined = start(4, "join");
    assert_eq!(restarted.ask("add 4"), "Done");
    assert_eq!(joined.ask(&format!("remove {old}")), "Done");
    assert_eq!(members[0].ask(&visit), "Ok(201)");

    // All are killed. These two are a majority only if both changes are on their disks.
    let survivor = members[0].id;
    drop((members, restarted, joined));
    let [survivor, joined] = [survivor, 4].map(|id| start(id, "restart"));
    assert_eq!(joined.read(), 201);
    assert_eq!(survivor.ask(&visit), "Ok(202)");
}
