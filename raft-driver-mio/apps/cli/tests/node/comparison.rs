//! A member whose `apply` differs is named by the library, the binary and the metrics.

use raft_driver_mio::{At, CommandError, NodeId, Refusal, StateMachine, replicate};
use serde::{Deserialize, Serialize};

use crate::common::cluster::{Cluster, Member, when_free};
use crate::common::hosts::{raft, said};
use crate::common::wait_until;

#[derive(Clone, Serialize, Deserialize)]
struct Sum {
    value: u64,
    /// It stands for an edit of the binary.
    #[serde(skip)]
    bonus: u64,
}

impl StateMachine for Sum {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, by: u64, _: &At) {
        self.value += by + self.bonus;
    }
}

#[test]
fn a_member_that_differs_is_named_and_refuses_its_clients() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let start = |(member, bonus): (&Member, u64)| {
        when_free(|| {
            let mut settings = member.settings(true);
            settings.control_socket = true;
            replicate(settings, Sum { value: 0, bonus })
        })
    };
    let members: Vec<_> = cluster.members.iter().zip([0, 0, 10]).map(start).collect();
    let run = |command: &str| {
        let dir = &cluster.members[0].state_dir;
        said(raft([command, "--state-dir"]).arg(dir))
    };
    // A member that has not been heard from yet is left out.
    wait_until("all are equal", || run("compare").0 == Some(0));

    members[0].propose(10).expect("a result");
    let odd: NodeId = members[2].id();
    wait_until("it differs", || {
        members[1]
            .compare()
            .is_ok_and(|comparison| comparison.differing() == [odd])
    });
    let sentence = format!("the state of node {odd} differs");
    wait_until("the binary names it", || {
        let (code, output, _) = run("compare");
        code == Some(1) && output.contains(&sentence)
    });
    wait_until("the verdict names it", || {
        ["members", "status"]
            .into_iter()
            .all(|command| run(command).1.contains(&sentence))
    });
    let is_raised =
        |line: &str| line.starts_with("raft_differing_members{") && line.ends_with(" 1");
    wait_until("the metric shows it", || {
        members[2].metrics().lines().any(is_raised)
    });
    wait_until("it is unready", || !members[2].latest().is_ready());
    let refused = Err(CommandError::Refused(Refusal::WrongState));
    assert_eq!(members[2].propose(1), refused);
    assert_eq!(members[2].read(|sum| sum.value), Err(Refusal::WrongState));
    assert_eq!(members[2].peek(|sum| sum.value), 20);
    assert_eq!(members[0].read(|sum| sum.value), Ok(10));
    assert!(members[2].diagnosis().contains("upgrade the next member"));

    let dir = crate::common::directory();
    let file = dir.path().join("backup");
    assert!(members[2].backup(&file).is_err() && !file.exists());
    members[2].force_backup(&file).expect("a backup");
    assert!(file.exists());
}

#[test]
fn only_the_remedies_of_the_binary_name_its_options() {
    for (is_embedded, expected, other) in [
        (true, "Start::Auto", "--auto"),
        (false, "--auto", "Start::Auto"),
    ] {
        // The other initial members never start.
        let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
        let member = &cluster.members[0];
        let _node = when_free(|| {
            let mut settings = member.settings(true);
            settings.control_socket = true;
            settings.embedded &= is_embedded;
            replicate(settings, Sum { value: 0, bonus: 0 })
        });
        for command in [&["status"][..], &["wait", "--ready", "--timeout=1s"]] {
            wait_until("the remedy is named", || {
                let mut command = raft(command.iter().copied());
                let (_, output, error) = said(command.arg("--state-dir").arg(&member.state_dir));
                let text = output + &error;
                text.contains(expected) && !text.contains(other)
            });
        }
    }
}
