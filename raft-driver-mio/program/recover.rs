//! `raft recover` continues with a single node after the majority is permanently lost.

use std::io;
use std::process::ExitCode;

use raft_core::NodeId;
use raft_driver_mio::{StartError, StoreError, Survivor, recover};

use crate::ask::{self, Failure, NO, Target};
use crate::member;

/// Go on with this node alone, after a majority of the cluster was lost for good
///
/// While a majority can come back, repair that instead. Run this on one stopped node only: of several survivors, on the
/// one whose last entry has the highest term, and then the highest number. It removes all other members. Then start the
/// node, and the others with --auto and empty state directories (or see raft add).
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   this node is the only member now
  1   nothing has changed: you did not agree, or the node runs
  78  the state is missing or damaged, or no state directory is named

Example:
  systemctl stop raft
  raft recover --state-dir /var/lib/raft
  systemctl start raft")]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

pub(crate) fn run(args: Args) -> ExitCode {
    ask::exit("recover", go_on(&args))
}

fn go_on(args: &Args) -> Result<u8, Failure> {
    let recovered = recover(&args.target.state_dir()?, |survivor| {
        crate::output::print(describe(survivor));
        args.yes || agrees()
    });
    match recovered {
        Ok(true) => {
            crate::output::print(
                "done: start the node, and then the others with --auto and empty state directories, or add others with raft add\n",
            );
            Ok(0)
        }
        Ok(false) => Err(Failure("nothing has changed".to_owned(), NO)),
        Err(StartError::Store(StoreError::Locked(_))) => {
            Err(Failure("the node runs: stop it first".to_owned(), NO))
        }
        Err(error) => Err(Failure(member::explain(&error), member::status_of(&error))),
    }
}

fn describe(survivor: &Survivor) -> String {
    let Survivor {
        cluster,
        id,
        last,
        others,
        ..
    } = survivor;
    let list: Vec<_> = others.iter().map(NodeId::to_string).collect();
    let others = list.join(", ");
    format!(
        "\
This is node {id} of {cluster}. Its log ends with entry {} of term {}.
Later entries that only other members have will be lost.
These members will be removed: {others}
Stop them if you can: until they reach this node, they could still elect a leader.
",
        last.index, last.term
    )
}

fn agrees() -> bool {
    crate::output::print("Go on with this node alone? Type yes: ");
    let mut line = String::new();
    // If the input is closed, the answer is no.
    io::stdin().read_line(&mut line).is_ok() && line.trim().eq_ignore_ascii_case("yes")
}
