//! `raft keygen`.

use std::path::PathBuf;
use std::process::ExitCode;

use raft_driver_mio::Keyring;

/// Create a key file for the nodes of a cluster, or a password for the store
///
/// Copy the file to every host with mode 0600, and pass it to the nodes with --key-file or
/// --kv-password-file.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0  success
  1  the file already exists, or cannot be written
  2  invalid command line

Examples:
  raft keygen /etc/raft/key
  raft keygen --password /etc/raft/password

To rotate the key without downtime, create one with a new id, and copy it to
every host:
  raft keygen --id 2 /etc/raft/key.2
  cd /etc/raft && cp -p key key.1
Then run the following three steps. Complete each on all hosts before the next:
raft reload must show the same key fingerprints on all of them. A node encrypts
with the first key in the file, and accepts all of them.
  1. cat key.1 key.2 > key
  2. cat key.2 key.1 > key
  3. cat key.2 > key")]
pub(crate) struct Args {
    /// File to create. It must not exist
    #[arg(value_parser = crate::input::path::parser())]
    file: PathBuf,
    /// Id of the key, 0 to 255, unique within a key file
    #[arg(long, value_name = "N", default_value_t = 1)]
    id: u8,
    /// Create a random password for --kv-password-file instead of a key
    #[arg(long, conflicts_with = "id")]
    password: bool,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let written = if args.password {
        Keyring::write_new_password(&args.file)
    } else {
        Keyring::write_new_with_id(&args.file, args.id)
    };
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::output::print_error("keygen", error);
            ExitCode::FAILURE
        }
    }
}
