//! Keeps the data directories that a run has had, so that the swarm can attach any of them to a
//! host later.
//!
//! Every directory that leaves a machine goes onto the shelf, whichever fault removes it. So a new
//! kind of fault adds its own cases.

use raft_core::NodeId;

use super::dir::SimDir;
use super::hosts::Hosts;
use super::placement::Placement;

/// A directory as a power cut would have left it, with its database.
pub(super) struct Kept {
    pub(super) dir: SimDir,
    /// The node id under which it has run.
    pub(super) owner: NodeId,
    /// Whether it is the survivor of a recovery that was neither meant nor declared a rehearsal.
    pub(super) is_undeclared: bool,
}

impl Hosts<'_> {
    /// Puts a copy of a machine's directory onto the shelf, unless it has never been used.
    pub(super) fn keep_directory(&mut self, machine: NodeId) {
        let host = &self.hosts[machine.0 as usize];
        if let Some(shelf) = &mut self.shelf
            && host.placement != Placement::WrongDirectory
            && !host.dir.files("state").is_empty()
        {
            shelf.push(Kept {
                dir: host.dir.copy(),
                owner: host.settings.config.id(),
                is_undeclared: host.placement == Placement::Mistaken,
            });
        }
    }

    pub(super) fn kept(&self) -> &[Kept] {
        self.shelf.as_deref().unwrap_or_default()
    }
}
