//! Tracks the commands that servers apply, and checks that all apply the same commands in the same
//! order, as the lab's `config.go` does.

use raft_core::LogIndex;

use crate::world::Entry;

/// The state machines of all servers. Commands are numbered separately from entries, because the
/// no-op entry of a new leader is not a command.
#[derive(Debug, Default)]
pub(super) struct Applied {
    /// Each committed entry: its command, and the number of commands up to it.
    entries: Vec<(Option<u64>, usize)>,
    /// The committed commands.
    commands: Vec<u64>,
    /// How many entries the state machine of each server holds.
    servers: Vec<usize>,
    /// The first error.
    pub(super) error: Option<String>,
}

impl Applied {
    /// The server applies an entry. Entries come in order, and each is the same on all servers.
    pub(super) fn apply(&mut self, server: usize, index: LogIndex, entry: &Entry) {
        let held = *self.server(server);
        let at = index.0 as usize;
        if at != held + 1 {
            self.fail(format!(
                "server {server} applies entry {at} after entry {held}"
            ));
            return;
        }
        match self.entries.get(held) {
            None => {
                self.commands.extend(entry.command);
                self.entries.push((entry.command, self.commands.len()));
            }
            Some((command, _)) if *command != entry.command => {
                let command = *command;
                self.fail(format!(
                    "server {server} applies {:?} as entry {at}, and another applied {command:?}",
                    entry.command
                ));
            }
            Some(_) => {}
        }
        *self.server(server) = at;
    }

    /// The server loads a snapshot of the first entries, or starts without one.
    pub(super) fn load(&mut self, server: usize, through: LogIndex) {
        let through = through.0 as usize;
        if through > self.entries.len() {
            self.fail(format!(
                "server {server} loads a snapshot up to entry {through}, which no server has applied"
            ));
        }
        *self.server(server) = through;
    }

    /// The number of committed commands.
    pub(super) fn len(&self) -> usize {
        self.commands.len()
    }

    /// The number of commands up to an entry that a server has applied.
    pub(super) fn up_to(&self, index: LogIndex) -> usize {
        let entry = (index.0 as usize).checked_sub(1);
        entry.map_or(0, |entry| self.entries[entry].1)
    }

    /// `nCommitted`: the number of servers that hold this command, and the command. Command 1 is
    /// the first.
    pub(super) fn committed(&self, number: usize) -> (usize, Option<u64>) {
        let holds = |held: &&usize| self.up_to(LogIndex(**held as u64)) >= number;
        let command = self.commands.get(number - 1).copied();
        (self.servers.iter().filter(holds).count(), command)
    }

    fn server(&mut self, server: usize) -> &mut usize {
        if self.servers.len() <= server {
            self.servers.resize(server + 1, 0);
        }
        &mut self.servers[server]
    }

    fn fail(&mut self, error: String) {
        self.error.get_or_insert(error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::Term;

    fn entry(command: Option<u64>) -> Entry {
        Entry {
            term: Term(1),
            change: None,
            command,
        }
    }

    /// Two servers. The first one has applied a leader's first entry and the commands 10 and 20.
    fn applied() -> Applied {
        let mut applied = Applied::default();
        for (at, command) in [None, Some(10), Some(20)].into_iter().enumerate() {
            applied.apply(0, LogIndex(at as u64 + 1), &entry(command));
        }
        applied.load(1, LogIndex(0));
        assert_eq!(applied.error, None);
        applied
    }

    #[test]
    fn commands_are_counted_and_no_op_entries_are_not() {
        let mut applied = applied();
        assert_eq!(applied.committed(2), (1, Some(20)));
        applied.load(1, LogIndex(2));
        assert_eq!(applied.committed(1), (2, Some(10)));
        assert_eq!(applied.committed(2), (1, Some(20)));
        assert_eq!(applied.committed(3), (0, None));
    }

    #[test]
    fn a_gap_another_command_and_an_unknown_snapshot_are_errors() {
        let errs = |step: fn(&mut Applied)| {
            let mut applied = applied();
            step(&mut applied);
            applied.error.is_some()
        };
        assert!(!errs(|applied| applied.apply(1, LogIndex(1), &entry(None))));
        assert!(errs(|applied| applied.apply(
            1,
            LogIndex(2),
            &entry(Some(10))
        )));
        assert!(errs(|applied| applied.apply(
            1,
            LogIndex(1),
            &entry(Some(10))
        )));
        assert!(errs(|applied| applied.apply(
            0,
            LogIndex(3),
            &entry(Some(20))
        )));
        assert!(!errs(|applied| applied.load(1, LogIndex(3))));
        assert!(errs(|applied| applied.load(1, LogIndex(4))));
    }
}
