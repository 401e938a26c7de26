//! The output of a process, line by line.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Instant;

use crate::PATIENCE;

/// The lines that a process writes, which can be consumed one by one or inspected as a whole.
pub struct Lines {
    pipe: Receiver<String>,
    all: RefCell<Vec<String>>,
    /// How many were read one by one.
    read: Cell<usize>,
    /// The numbers of the lines that `take` has returned.
    taken: RefCell<BTreeSet<usize>>,
}

impl Lines {
    /// Reads the pipe on a thread of its own, so that it never blocks the process.
    pub fn of(pipe: impl Read + Send + 'static) -> Lines {
        let (sender, receiver) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(pipe).lines().map_while(Result::ok) {
                let _ = sender.send(line);
            }
        });
        Lines {
            pipe: receiver,
            all: RefCell::default(),
            read: Cell::default(),
            taken: RefCell::default(),
        }
    }

    /// The next line, or `None` after the last.
    pub fn next(&self) -> Option<String> {
        self.next_until(Instant::now() + PATIENCE)
    }

    fn next_until(&self, deadline: Instant) -> Option<String> {
        let mut all = self.all.borrow_mut();
        let index = self.read.get();
        if index == all.len() {
            let patience = deadline.saturating_duration_since(Instant::now());
            match self.pipe.recv_timeout(patience) {
                Ok(line) => all.push(line),
                Err(RecvTimeoutError::Disconnected) => return None,
                Err(RecvTimeoutError::Timeout) => {
                    let lines = all.join("\n");
                    drop(all);
                    panic!("no such line came after:\n{lines}");
                }
            }
        }
        self.read.set(index + 1);
        all.get(index).cloned()
    }

    /// Waits for the next line that contains all of `parts`. Use it only where the order of the
    /// lines is certain.
    pub fn find(&self, parts: &[&str]) -> String {
        let deadline = Instant::now() + PATIENCE;
        let mut lines = std::iter::from_fn(|| self.next_until(deadline));
        let found = lines.find(|line| parts.iter().all(|part| line.contains(part)));
        found.unwrap_or_else(|| panic!("no line contains {parts:?}:\n{}", self.text()))
    }

    /// Waits for a line that contains all of `parts` and has not been returned before. It may
    /// precede one that has.
    pub fn take(&self, parts: &[&str]) -> String {
        let read = self.read.replace(0);
        loop {
            let line = self.find(parts);
            if self.taken.borrow_mut().insert(self.read.get()) {
                self.read.set(read.max(self.read.get()));
                return line;
            }
        }
    }

    /// Waits for the last line.
    pub fn wait_for_end(&self) {
        let mut all = self.all.borrow_mut();
        while let Ok(line) = self.pipe.recv_timeout(PATIENCE) {
            all.push(line);
        }
    }

    /// All lines so far.
    pub fn text(&self) -> String {
        let mut all = self.all.borrow_mut();
        all.extend(self.pipe.try_iter());
        all.iter().map(|line| format!("{line}\n")).collect()
    }
}

#[test]
fn each_line_is_taken_once_in_any_order() {
    let lines = Lines::of(&b"reloaded 1\nreplaced\nreloaded 2\n"[..]);
    assert_eq!(lines.take(&["replaced"]), "replaced");
    assert_eq!(lines.take(&["reloaded"]), "reloaded 1");
    assert_eq!(lines.take(&["reloaded"]), "reloaded 2");
}
