//! Carries packets over the simulated network. Each copy is encoded and decoded, as a real transport would do.

use raft_core::{Action, Packet};

use super::Driver;
use super::run::{Event, Input, Run, id};
use crate::timeline::What;

impl<D: Driver> Run<D> {
    pub(super) fn send(
        &mut self,
        from: usize,
        destination: &str,
        packet: &Packet,
    ) -> Result<(), String> {
        let to = self
            .plan
            .addresses
            .iter()
            .position(|address| address == destination);
        let to = to.ok_or_else(|| {
            format!(
                "node {from} sends a packet to {destination:?}, which is the address of no node"
            )
        })?;
        self.drill.check_sender(from, self.now)?;
        self.totals.packets += 1;
        let copies = self.network.copies_of(from, to, true);
        if let Some(&message) = packet.message() {
            let to = id(to);
            self.record(from, What::Action(Action::Send { to, message }));
            for delay in copies.into_iter().flatten() {
                let arrives = (self.now + delay).as_nanos();
                self.record(
                    from,
                    What::InFlight {
                        to,
                        message,
                        arrives,
                    },
                );
            }
            if copies == [None, None] {
                self.record(from, What::Lost { to, message });
            }
            self.votes.sent(id(from), to, &message)?;
        }
        for delay in copies.into_iter().flatten() {
            let packet = Packet::decode(&packet.encode())
                .map_err(|error| format!("a packet of node {from} cannot be decoded: {error}"))?;
            self.agenda
                .push(self.now + delay, Event::Arrival { from, to, packet });
        }
        Ok(())
    }

    pub(super) fn arrive(&mut self, from: usize, to: usize, packet: Packet) -> Result<(), String> {
        let receiver = self.machines[to].process.as_ref();
        if packet.state().is_some()
            && receiver.is_some_and(|process| process.driver.applied().is_some())
        {
            return self.download_export(from, to, packet);
        }
        if let (None, Some(&message)) = (&self.machines[to].process, packet.message()) {
            self.record(
                from,
                What::Lost {
                    to: id(to),
                    message,
                },
            );
        }
        self.deliver(to, Input::Packet(from, packet));
        Ok(())
    }

    /// The packet is lost if its sender is down.
    fn download_export(&mut self, from: usize, to: usize, packet: Packet) -> Result<(), String> {
        let export = self.call(from, "in `export`", |machine| {
            let process = machine.process.as_mut();
            process.map(|process| process.driver.export()).transpose()
        })?;
        if let Some(export) = export.flatten() {
            let input = Input::Export(from, packet, export);
            self.finish_job(to, input);
        }
        Ok(())
    }
}
