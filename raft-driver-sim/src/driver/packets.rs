//! Carries packets and exports. Each copy of a packet is encoded and decoded, as by a transport.

use core::time::Duration;

use raft_core::state::RoleKind;
use raft_core::{Action, Message, Packet};

use super::Driver;
use super::process::Input;
use super::run::{Event, Run, Task, id};
use crate::time::Time;
use crate::timeline::What;
use crate::world::ObservedFault;

impl<D: Driver> Run<D> {
    pub(super) fn send(
        &mut self,
        from: usize,
        address: &str,
        packet: &Packet,
    ) -> Result<(), String> {
        let to = self.links.resolve(address);
        let Some(to) = to.map_err(|error| format!("node {from} {error}"))? else {
            return Ok(());
        };
        self.totals.packets += 1;
        if let Some(departures) = &mut self.departures {
            departures.at_packet(self.now, from, to);
        }
        let arrivals = self.links.arrivals(from, to, self.now);
        self.drilling
            .observe(from, to, packet, self.now, arrivals[0])?;
        if let Some(message) = packet.message() {
            self.note_message(from);
            self.record_message(from, to, *message, arrivals);
            let is_new = self.durability.sent(id(from), id(to), message)?;
            if is_new && self.machines[from].has_disk_error {
                self.schedule(from, self.now, Task::CutPower);
            }
        }
        for time in arrivals.into_iter().flatten() {
            let packet = Packet::decode(&packet.encode())
                .map_err(|error| format!("a packet of node {from} cannot be decoded: {error}"))?;
            self.last_arrival = self.last_arrival.max(time);
            self.agenda.push(time, Event::Arrival { from, to, packet });
        }
        Ok(())
    }

    /// A node sends no Raft message before its first record is durable. One of a candidate or a
    /// leader shows that its timer has fired.
    fn note_message(&mut self, from: usize) {
        let machine = &mut self.machines[from];
        machine.established_at = machine.established_at.min(self.now);
        if let Some(process) = &mut machine.process
            && process.driver.state().role().kind() != RoleKind::Follower
        {
            process.may_skip = Duration::ZERO;
        }
    }

    fn record_message(
        &mut self,
        from: usize,
        to: usize,
        message: Message,
        arrivals: [Option<Time>; 2],
    ) {
        if self.records.is_none() {
            return;
        }
        let to = id(to);
        self.record(from, What::Action(Action::Send { to, message }));
        for arrives in arrivals.into_iter().flatten().map(Time::as_nanos) {
            self.record(
                from,
                What::InFlight {
                    to,
                    message,
                    arrives,
                },
            );
        }
        if arrivals == [None, None] {
            self.record(from, What::Lost { to, message });
        }
    }

    pub(super) fn cut(&mut self, from: usize, to: usize, length: Duration) {
        let end = self.disturb(length);
        let link = self.links.link(from, to);
        let was_cut = self.now < link.cut_until;
        link.cut_until = link.cut_until.max(end);
        self.agenda.push(end, Event::Heal { from, to });
        if !was_cut {
            self.record(from, What::Fault(ObservedFault::Cut { to: id(to) }));
        }
    }

    pub(super) fn record_healing(&mut self, from: usize, to: usize) {
        if self.links.link(from, to).cut_until == self.now {
            self.record(from, What::Fault(ObservedFault::Heal { to: id(to) }));
        }
    }

    pub(super) fn arrive(&mut self, from: usize, to: usize, packet: Packet) -> Result<(), String> {
        match &self.machines[to].process {
            Some(process) if packet.state().is_some() && process.driver.exports() => {
                self.download_export(from, to, packet)?;
            }
            Some(_) => self.deliver(to, Input::Packet(from, packet)),
            None => {
                if let Some(&message) = packet.message() {
                    self.record(
                        from,
                        What::Lost {
                            to: id(to),
                            message,
                        },
                    );
                }
            }
        }
        Ok(())
    }

    /// The packet is lost if its sender is down, or no longer has the file.
    fn download_export(&mut self, from: usize, to: usize, packet: Packet) -> Result<(), String> {
        let state = packet.state().unwrap_or_default();
        let export = self.call_driver(from, "in `export`", |driver| driver.export(state))?;
        if let Some(export) = export.flatten() {
            self.totals.exports += 1;
            self.begin_job(to, Task::Finish(Input::Export(from, packet, export)));
        }
        Ok(())
    }
}
