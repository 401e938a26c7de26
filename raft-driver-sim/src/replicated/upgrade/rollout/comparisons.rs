//! Compares the states of the two binaries, and each node with the reference of its binary.

use super::{Rollout, fails};
use crate::replicated::Coverage;
use crate::replicated::difference::Difference;
use crate::replicated::upgrade::binary::Command;
use crate::replicated::upgrade::mistakes::Side::{self, New, Old};
use crate::replicated::upgrade::mistakes::{lost_initial_value, narrowed};

impl<P: Default> Rollout<'_, P> {
    pub(super) fn compare_initial_states(&self) -> Result<(), String> {
        let old = &self.references[Old as usize].content;
        let new = self.binaries[New as usize];
        let export = old.export().map_err(fails(Old))?;
        let lost = old
            .shape()
            .and_then(|shape| new.lost_initial_value(&export, &shape));
        lost.map_or(Ok(()), |difference| Err(lost_initial_value(&difference)))
    }

    /// Tries the integers of the old binary's state, and of a command that it has sent.
    pub(super) fn compare_widths(&mut self, command: Option<&Command>) -> Result<(), String> {
        let Some(Command { bytes, shape, .. }) = command else {
            return Ok(());
        };
        let [old, new] = &mut self
            .binaries
            .map(|binary| move |bytes: &[u8]| binary.decodes(bytes));
        self.command_widths
            .compare(bytes, shape, [old, new])
            .map_err(|value| narrowed("a command", &value))?;
        let reference = &self.references[Old as usize].content;
        let Some(shape) = reference.shape() else {
            return Ok(());
        };
        let export = reference.export().map_err(fails(Old))?;
        let scratches = self.scratches.each_mut();
        let [old, new] =
            &mut scratches.map(|scratch| move |bytes: &[u8]| scratch.content.import(bytes).is_ok());
        self.state_widths
            .compare(&export, &shape, [old, new])
            .map_err(|value| narrowed("the state", &value))
    }

    /// Checks the application's invariants, and counts the latest command.
    pub(super) fn review(&mut self) -> Result<(), String> {
        let [old, new] = &mut self.references;
        old.content
            .review(&mut Coverage::default())
            .map_err(|error| self.at.breaks_invariant(Old, &error))?;
        new.content
            .review(&mut self.tested.coverage)
            .map_err(|error| self.at.breaks_invariant(New, &error))
    }

    pub(super) fn compare_nodes(&mut self) -> Result<(), String> {
        (0..self.nodes.len()).try_for_each(|node| self.compare_with_reference(node))
    }

    /// Whether one binary loads from the other's snapshot what it has computed itself. If not,
    /// returns the difference, if it has a name.
    fn load(&mut self, reader: Side, writer: Side) -> Result<Option<Option<Difference>>, String> {
        let export = self.references[writer as usize]
            .content
            .export()
            .map_err(fails(writer))?;
        let own = &self.references[reader as usize].content;
        let loaded = &mut self.scratches[reader as usize].content;
        let cannot_load = |error: String| self.at.cannot_load(reader, writer, &error);
        loaded.import(&export).map_err(cannot_load)?;
        let expected = own.fingerprint().map_err(fails(reader))?;
        if loaded.fingerprint().map_err(cannot_load)? == expected {
            return Ok(None);
        }
        let old = self.references[Old as usize].content.shape();
        let shapes = own.shape().zip(loaded.shape());
        Ok(Some(shapes.map(|(own, loaded)| {
            Difference::between([&own, &loaded], old.as_ref())
        })))
    }

    pub(super) fn compare_references(&mut self) -> Result<(), String> {
        for side in [Old, New] {
            self.references[side as usize]
                .content
                .save()
                .map_err(fails(side))?;
        }
        if self.at.is_activated {
            return self.check_own_snapshot(New);
        }
        if let Some(difference) = self.load(New, Old)? {
            self.check_own_snapshot(Old)?;
            return Err(self.at.effect_differs(difference));
        }
        if let Some(difference) = self.load(Old, New)? {
            return Err(self.at.data_is_lost(difference));
        }
        let alarms = self
            .references
            .each_ref()
            .map(|reference| reference.content.alarm(self.at.active));
        if let [Some(_), None] = alarms {
            return Err(self.at.alarm_is_lost());
        }
        let fingerprint = |side: Side| self.references[side as usize].content.fingerprint();
        if self.at.versions[0] == self.at.versions[1] && fingerprint(Old) != fingerprint(New) {
            Err(self.at.fingerprints_differ())
        } else {
            Ok(())
        }
    }

    fn check_own_snapshot(&mut self, side: Side) -> Result<(), String> {
        match self.load(side, side)? {
            Some(difference) => {
                Err(self.differs(side, "after loading its own snapshot", difference))
            }
            None => Ok(()),
        }
    }

    fn differs(&self, side: Side, origin: &str, difference: Option<Difference>) -> String {
        let detail = difference.map_or("another state".to_owned(), |difference| {
            format!(
                "another state ({} is {} instead of {})",
                difference.place(),
                difference.values[1],
                difference.values[0]
            )
        });
        self.at.replica_differs(side, origin, &detail)
    }

    pub(super) fn compare_with_reference(&mut self, node: usize) -> Result<(), String> {
        let side = self.nodes[node].side;
        let own = self.nodes[node].process();
        let reference = &self.references[side as usize].content;
        let fingerprint = own.save().and_then(|()| own.fingerprint());
        let shapes = match fingerprint {
            Ok(_) if fingerprint == reference.fingerprint() => return Ok(()),
            Ok(_) => reference.shape().zip(own.shape()),
            Err(error) => {
                return Err(self.differs(
                    side,
                    &format!("{} ({error})", self.nodes[node].origin),
                    None,
                ));
            }
        };
        let difference = shapes.map(|(expected, own)| Difference::between([&expected, &own], None));
        Err(self.differs(side, &self.nodes[node].origin, difference))
    }
}
