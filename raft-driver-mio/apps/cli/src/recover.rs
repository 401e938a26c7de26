//! `raft recover` continues with a single node after the majority is permanently lost, or only
//! raises the term after all nodes were restored from copies.

use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::UNIX_EPOCH;

use raft_core::NodeId;
use raft_driver_mio::error::{StartError, StoreError};
use raft_driver_mio::recover;
use raft_driver_mio::recovery::{Survivor, rehearse_recovery};
use raft_files::{Owner, StateDir};
use raft_replica::member::raise_term;

use crate::ask::{self, Failure, NO, Target};
use crate::member;

const DIFFERS: &str = "\
Warning: a comparison has found that the state of this node differs from that of
other members. A recovery gives this state to all nodes. Recover from another
node, unless this one has the state that you want to keep.
";

const ENDS_REHEARSAL: &str = "\
Warning: this directory is from a rehearsal, and this command removes that mark.
It can then stop the real cluster, and it lacks that cluster's later writes.
To keep the mark, answer no, and add --rehearsal.
";

const INTERRUPTED: &str = "\
An earlier recovery of this directory was interrupted. The last entry may be one
that it has added, so do not compare it with those of other nodes.
";

/// Continue with this node alone, after the majority is permanently lost
///
/// If you can bring a majority back, do that instead. Run this on only one stopped node. If several
/// survived, choose the one whose last log entry has the highest term, and then the highest index.
/// The command removes all other members. Afterwards, start this node, and then start the others
/// with --auto and empty data directories (or see raft add).
///
/// The other nodes must list this one in --peer, and not in --learners, or they may bootstrap a
/// second cluster without it. An extra node of --auto-scale need not be listed if it runs before
/// they start, and if all of them start. A read replica becomes a voter by this command.
///
/// The other members exit for good when they reach this node at its address, even if they are
/// healthy. On a copy, use --rehearsal.
///
/// If the command is interrupted, the node refuses to start until you have run it again, with the
/// same options.
///
/// After restoring all nodes from snapshots, run this on the newest copy. Use --term-only only if
/// all copies are from one instant.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   this node is now the only member, or --term-only has raised its term
  1   nothing has changed: you did not confirm, the node is running, or the
      command must be run as the owner of the data directory
  78  the data directory is missing or corrupt, or --state-dir is missing

Example:
  systemctl stop raft
  raft recover --state-dir /var/lib/raft
  systemctl start raft")]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Recover a copy, to rehearse a recovery or to make a test cluster
    ///
    /// The new cluster stops no member of the original one, even if one of its volumes is later
    /// attached to a host of that cluster, and its status says that it is a rehearsal. Start it
    /// with another key all the same, so that the two clusters cannot hear each other. A later
    /// recovery without this option removes the mark.
    #[arg(long, conflicts_with = "term_only")]
    rehearsal: bool,
    /// Only raise the term, and keep all members and data
    ///
    /// Run this on every node after all were restored from snapshots of one moment, and before any
    /// of them starts. Otherwise they repeat the terms and fencing tokens that were issued after
    /// the snapshots. The new term is the Unix time in milliseconds, so the clock must be right.
    /// The command asks for no confirmation, and can be repeated.
    #[arg(long)]
    term_only: bool,
}

pub(crate) fn run(args: Args) -> ExitCode {
    ask::exit("recover", confirm_and_recover(&args))
}

fn confirm_and_recover(args: &Args) -> Result<u8, Failure> {
    let state_dir = args.target.state_dir()?;
    let state = state_dir.join("state");
    if state.exists() && Owner::of(&state).is_out_of_reach() {
        let error = format!(
            "{} belongs to another user, and root lacks the capabilities to keep it so: run this command as that user",
            state.display()
        );
        return Err(Failure::new(error, NO));
    }
    if args.term_only {
        return raise(&state_dir).map_err(failure);
    }
    let confirm = |survivor: &Survivor| {
        crate::output::print(describe(survivor, args.rehearsal));
        for (applies, remark) in [
            (survivor.interrupted, INTERRUPTED),
            (survivor.rehearsal && !args.rehearsal, ENDS_REHEARSAL),
            (survivor.state_differs, DIFFERS),
        ] {
            if applies {
                crate::output::print(remark);
            }
        }
        args.yes || confirms()
    };
    let recovered = if args.rehearsal {
        rehearse_recovery(&state_dir, confirm)
    } else {
        recover(&state_dir, confirm)
    };
    if !recovered.map_err(failure)? {
        return Err(Failure::new("nothing has changed".to_owned(), NO));
    }
    if args.rehearsal {
        crate::output::print(
            "done: start this node with another key, and with a peer list that names only the hosts of the rehearsal. Then start \
             those with the same key, --auto and empty data directories\n",
        );
        return Ok(0);
    }
    crate::output::print(
        "done: start this node, then start the others with --auto and empty data directories, or add nodes with raft add. \
         They must list this node in --peer, unless it is an extra node. Keep their old directories until you have checked the data: \
         if one of them has writes that you need, recover from that one instead\n",
    );
    Ok(0)
}

fn raise(state_dir: &Path) -> Result<u8, StartError> {
    let dir = StateDir::open(state_dir).map_err(StartError::Store)?;
    let unix = UNIX_EPOCH.elapsed().unwrap_or_default();
    let term = raise_term(dir, unix)?;
    if u128::from(term.0) != unix.as_millis() {
        crate::output::print(
            "The clock is behind the stored term or was never set, so the term has risen by a million instead. \
             Restoring the same snapshots again would repeat it.\n",
        );
    }
    crate::output::print(format!(
        "done: the term is now {term}. If all nodes were restored from copies, do the same on the others before you start any of them\n"
    ));
    Ok(0)
}

fn failure(error: StartError) -> Failure {
    match error {
        StartError::Store(StoreError::Locked(_)) => {
            Failure::new("the node is running: stop it first".to_owned(), NO)
        }
        // The remedies of a start would lead to an empty cluster.
        StartError::Store(StoreError::NoLog(_)) => Failure::new(
            "this node has no log to recover: delete nothing, and run this command on a node that has data".to_owned(),
            member::status_of(&error),
        ),
        error => Failure::new(member::explain(&error), member::status_of(&error)),
    }
}

fn describe(survivor: &Survivor, is_rehearsal: bool) -> String {
    let Survivor {
        cluster,
        id,
        last,
        others,
        ..
    } = survivor;
    let list: Vec<_> = others.iter().map(NodeId::to_string).collect();
    let others = if list.is_empty() {
        "none".to_owned()
    } else {
        list.join(", ")
    };
    let consequences = if is_rehearsal {
        format!(
            "\
This directory becomes the only member of a rehearsal, and cannot return to
{cluster}, so it must be a copy. The real members keep running: {others}
Start it with another key, so that the two clusters cannot hear each other.
"
        )
    } else {
        format!(
            "\
Later entries that only other members have will be lost.
These members will be removed: {others}
Stop them if you can: until they reach this node, they could still elect a leader.
When they reach it, they exit for good, even if they are healthy. If this node
has a new address, or if they have removed or replaced it, both clusters keep
running, and report each other once they are in contact.
If this is a copy for a rehearsal or a test cluster, answer no, and add --rehearsal.
"
        )
    };
    format!(
        "This is node {id} of {cluster}. Its log ends with entry {} of term {}.\n{consequences}",
        last.index, last.term
    )
}

fn confirms() -> bool {
    crate::output::print("Continue with this node alone? Type yes: ");
    let mut line = String::new();
    // If the input is closed, the answer is no.
    io::stdin().read_line(&mut line).is_ok() && line.trim().eq_ignore_ascii_case("yes")
}
