//! Maps the reads of `Node`s to actions of the specification.
//!
//! A response can confirm a read only if its request was first sent after the read had reached the
//! sender. Otherwise it may be older than the read. `Node` ensures that by counting its requests.
//! The checker does not rely on those counts: it tracks which reads each request stands for.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::engine::journal::{ReadStep, Reader, RequestId};
use raft_core::{NodeId, Term};

use super::actions::Action;
use super::{Checked, Conformance, differs};

/// A read is named by its number in the specification, unless a comment says otherwise.
#[derive(Debug)]
pub(super) struct Reads {
    latest: u64,
    nodes: Vec<Known>,
    /// The reads that had reached the sender of each request when it first sent it.
    requests: BTreeMap<RequestId, Vec<u64>>,
}

/// The reads that have reached a node since it started.
#[derive(Clone, Debug, Default)]
struct Known {
    /// Its own reads in progress, by the numbers that it has given them.
    local: BTreeMap<u64, u64>,
    /// The reads for which others have asked it. Some of them may have ended.
    remote: BTreeSet<u64>,
}

impl Reads {
    pub(super) fn new(nodes: usize) -> Self {
        Reads {
            latest: 0,
            nodes: vec![Known::default(); nodes],
            requests: BTreeMap::new(),
        }
    }

    pub(super) fn crashed(&mut self, checker: &mut Conformance, id: NodeId) {
        let known = core::mem::take(&mut self.nodes[id.0 as usize]);
        for read in known.local.into_values() {
            checker.read_ended(id, read);
        }
    }

    pub(super) fn map_step(
        &mut self,
        checker: &mut Conformance,
        id: NodeId,
        step: ReadStep,
    ) -> Checked {
        let known = &mut self.nodes[id.0 as usize];
        match step {
            ReadStep::Began(number) => {
                self.latest += 1;
                known.local.insert(number, self.latest);
                checker.take(id, Action::BeginRead { read: self.latest })?;
            }
            ReadStep::Asked(request) => {
                self.requests.entry(request).or_insert_with(|| {
                    known
                        .remote
                        .retain(|read| checker.spec.reads.contains_key(read));
                    known.local.values().chain(&known.remote).copied().collect()
                });
            }
            ReadStep::Accepted(request) => {
                known
                    .remote
                    .extend(self.requests.get(&request).into_iter().flatten());
            }
            ReadStep::Answered(request, term) => self.answered(checker, id, request, term)?,
            ReadStep::Confirmed(reader, index) => {
                for read in self.in_progress(checker, id, reader) {
                    checker.read_confirmed(id, read, index)?;
                }
            }
            // Leases are outside the specification, so these reads are checked no further.
            ReadStep::Leased(reader) => {
                for read in self.in_progress(checker, id, reader) {
                    checker.read_ended(id, read);
                }
            }
            ReadStep::Served(number, entry) => {
                for read in self.in_progress(checker, id, Reader::Local(number)) {
                    checker.read_served_from(id, read, entry)?;
                }
                self.ended(checker, id, number);
            }
            ReadStep::Failed(number) => self.ended(checker, id, number),
        }
        Ok(())
    }

    fn answered(
        &self,
        checker: &mut Conformance,
        id: NodeId,
        request: RequestId,
        term: Term,
    ) -> Checked {
        // A node may report a term that is not durable yet, which only confirms fewer reads.
        let durable = checker.spec.node(id).term;
        if term < durable {
            return Err(differs("the term in a response", &term, &durable));
        }
        for &read in self.requests.get(&request).into_iter().flatten() {
            let state = checker.spec.reads.get(&read);
            if state.is_some_and(|state| !state.answers.contains_key(&id)) {
                checker.take(id, Action::AnswerRead { read })?;
            }
        }
        Ok(())
    }

    /// The reads of a reader that the specification still follows.
    fn in_progress(&self, checker: &Conformance, id: NodeId, reader: Reader) -> Vec<u64> {
        let reads = match reader {
            Reader::Local(number) => {
                let read = self.nodes[id.0 as usize].local.get(&number);
                read.map(core::slice::from_ref)
            }
            Reader::Follower(request) => self.requests.get(&request).map(Vec::as_slice),
        };
        let reads = reads.unwrap_or_default().iter().copied();
        reads
            .filter(|read| checker.spec.reads.contains_key(read))
            .collect()
    }

    fn ended(&mut self, checker: &mut Conformance, id: NodeId, number: u64) {
        if let Some(read) = self.nodes[id.0 as usize].local.remove(&number) {
            checker.read_ended(id, read);
        }
    }
}
