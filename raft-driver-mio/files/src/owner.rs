//! Keeps a service's files usable after root has run a command on them.
//!
//! A file that root creates belongs to root, and a member's files have mode 0600. So after
//! `sudo raft recover`, the service could not read its own state. Root therefore gives each new
//! file to the user whose files it is working on. It does not become that user, who may be unable
//! to reach the directory from outside the service, as under systemd's `DynamicUser`.

use std::path::Path;

use crate::system::Policy;

/// The user to whom root gives the files that it creates. In a process of any other user, and on
/// Windows, it does nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner(Policy);

impl Owner {
    /// The owner of `file`, or of its directory if there is no such file yet.
    pub fn of(file: &Path) -> Owner {
        Owner(Policy::of(file))
    }

    /// Whether the owner is another user, whom this process would lock out because it lacks the
    /// capabilities to give files away.
    pub fn is_out_of_reach(self) -> bool {
        self.0.is_out_of_reach()
    }

    /// Gives the owner a file, folder or socket that this process has just created. On a file
    /// system that does not allow it, such as NFS with `root_squash`, the file stays as it is.
    pub fn give(self, path: &Path) {
        self.0.give(path);
    }
}
