//! TCP connections on the simulated links. They keep the order and lose nothing: a lost segment
//! stalls its direction, with a backoff as in the kernel, and a connection ends only by a reset.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use raft_core::NodeId;
use raft_net::Connection;

use super::super::traffic::{Flow, PacketFault};
use super::super::transport::{Agenda, Restart, Wires};
use super::links::Links;
use super::receiver_at;
use crate::time::Time;

const SEGMENT: usize = 1_448;
const SEND_BUFFER: usize = 64 << 10;
/// The first retransmission follows after this fraction of an election timeout. The delay doubles
/// at most this often.
const RETRANSMISSIONS_PER_TIMEOUT: u32 = 64;
const MAX_BACKOFFS: u32 = 9;
const OPENER: usize = 0;
const ACCEPTOR: usize = 1;

/// A connection, and one of its two sides.
pub(super) type Side = (u64, usize);

/// What a process learns about a connection.
pub(super) enum News {
    Accepted(SocketAddr),
    Writable,
    Bytes(Vec<u8>),
    Closed,
}

enum Segment {
    Syn,
    Bytes(Vec<u8>),
    Reset,
}

enum Due {
    Arrival(Segment),
    Retransmission,
}

pub(super) struct Connections {
    all: BTreeMap<u64, Pair>,
    opened: u64,
    /// Each event concerns the direction that begins at its side.
    agenda: Agenda<(Side, Due)>,
    timeout: Duration,
    /// The latest restart of each machine's proxy, and its end.
    restarts: BTreeMap<usize, (Restart, Time)>,
    /// The news that the processes of these machines have yet to get.
    pub(super) news: Vec<(usize, Side, News)>,
}

struct Pair {
    /// The address that was connected to.
    address: SocketAddr,
    halves: [Half; 2],
}

#[derive(Default)]
struct Half {
    machine: Option<usize>,
    /// Whether a process holds this side.
    is_held: bool,
    /// The endpoint's name for it.
    name: Option<Connection>,
    is_established: bool,
    /// Whether a proxy keeps the connection on this machine, wherever its address leads now.
    is_kept: bool,
    unsent: VecDeque<Segment>,
    buffered: usize,
    /// Whether a write did not fit.
    is_blocked: bool,
    /// Consecutive losses of the first unsent segment.
    losses: u32,
    is_stalled: bool,
    last_arrival: Time,
}

impl Connections {
    pub(super) fn new(timeout: Duration) -> Connections {
        Connections {
            all: BTreeMap::new(),
            opened: 0,
            agenda: Agenda::new(),
            timeout,
            restarts: BTreeMap::new(),
            news: Vec::new(),
        }
    }

    fn half(&mut self, (id, side): Side) -> Option<&mut Half> {
        Some(&mut self.all.get_mut(&id)?.halves[side])
    }

    fn sides(&self, which: impl Fn(&Half, &Half) -> bool) -> Vec<Side> {
        let matching = self.all.iter().flat_map(|(id, Pair { halves, .. })| {
            let sides = [OPENER, ACCEPTOR].into_iter();
            let sides = sides.filter(|side| which(&halves[*side], &halves[1 - side]));
            sides.map(move |side| (*id, side))
        });
        matching.collect()
    }

    fn side_of(&self, machine: usize, name: Connection) -> Option<Side> {
        let is_it =
            |half: &Half, _: &Half| half.machine == Some(machine) && half.name == Some(name);
        self.sides(is_it).pop()
    }

    pub(super) fn name(&mut self, side: Side) -> Option<&mut Option<Connection>> {
        Some(&mut self.half(side).filter(|half| half.is_held)?.name)
    }

    pub(super) fn connect(&mut self, machine: usize, name: Connection, address: SocketAddr) {
        let opener = Half {
            machine: Some(machine),
            is_held: true,
            name: Some(name),
            unsent: [Segment::Syn].into(),
            ..Half::default()
        };
        let halves = [opener, Half::default()];
        self.opened += 1;
        self.all.insert(self.opened, Pair { address, halves });
    }

    pub(super) fn write(&mut self, machine: usize, name: Connection, bytes: &[u8]) -> usize {
        let half = self.side_of(machine, name).and_then(|side| self.half(side));
        let Some(half) = half.filter(|half| half.is_established) else {
            return 0;
        };
        let taken = bytes.len().min(SEND_BUFFER - half.buffered);
        let segments = bytes[..taken].chunks(SEGMENT);
        half.unsent
            .extend(segments.map(|segment| Segment::Bytes(segment.to_vec())));
        half.buffered += taken;
        half.is_blocked = taken < bytes.len();
        taken
    }

    pub(super) fn close(&mut self, machine: usize, name: Connection) {
        if let Some(side) = self.side_of(machine, name) {
            self.release(side, true);
        }
    }

    /// A process gives up its side. If that is not `announced`, the other side learns of it only by
    /// sending to a running machine.
    fn release(&mut self, side: Side, is_announced: bool) {
        let Some(half) = self.half(side) else { return };
        half.is_held = false;
        half.name = None;
        if is_announced && half.is_established {
            half.unsent.push_back(Segment::Reset);
        } else {
            half.unsent.clear();
        }
        if self.all[&side.0].halves.iter().all(|half| !half.is_held) {
            self.all.remove(&side.0);
        }
    }

    pub(super) fn stop(&mut self, machine: usize, is_announced: bool) {
        for side in self.sides(|half, _| half.machine == Some(machine) && half.is_held) {
            self.release(side, is_announced);
        }
    }

    /// Resets the connections between two machines, as a proxy does when it restarts.
    pub(super) fn reset_between(&mut self, a: usize, b: usize) {
        let is_between = |own: &Half, other: &Half| {
            [(a, b), (b, a)]
                .map(|(a, b)| (Some(a), Some(b)))
                .contains(&(own.machine, other.machine))
        };
        for side in self.sides(is_between) {
            self.tell(side, News::Closed);
        }
    }

    pub(super) fn restart_proxy(&mut self, machine: usize, how: Restart, until: Time) {
        self.restarts.insert(machine, (how, until));
        let sides = self.sides(|half, _| half.machine == Some(machine) && half.is_held);
        for side in sides.into_iter().filter(|side| side.1 == ACCEPTOR) {
            if how == Restart::KeepsConnections {
                self.half(side)
                    .into_iter()
                    .for_each(|half| half.is_kept = true);
            } else {
                self.tell(side, News::Closed);
                self.tell((side.0, OPENER), News::Closed);
            }
        }
    }

    fn tell(&mut self, side: Side, news: News) {
        let machine = self
            .half(side)
            .filter(|half| half.is_held)
            .and_then(|half| half.machine);
        self.news.extend(machine.map(|index| (index, side, news)));
    }

    /// Sends what the machine's connections hold.
    pub(super) fn transmit(&mut self, wires: &mut Wires, links: &mut Links, machine: usize) {
        let has_work = |half: &Half, _: &Half| {
            half.machine == Some(machine) && !half.is_stalled && !half.unsent.is_empty()
        };
        for side in self.sides(has_work) {
            self.transmit_from(wires, links, side);
        }
    }

    fn transmit_from(&mut self, wires: &mut Wires, links: &mut Links, side: Side) -> Option<()> {
        let Pair { address, halves } = self.all.get_mut(&side.0)?;
        let opener = halves[OPENER].machine?;
        // The connection does not follow an address to another machine.
        let kept = halves[ACCEPTOR]
            .machine
            .filter(|_| halves[ACCEPTOR].is_kept);
        let acceptor = kept.or_else(|| receiver_at(wires, opener, *address));
        let acceptor =
            acceptor.filter(|acceptor| halves[ACCEPTOR].machine.is_none_or(|own| own == *acceptor));
        halves[ACCEPTOR].machine = halves[ACCEPTOR].machine.or(acceptor);
        let path = acceptor.map(|acceptor| {
            if side.1 == OPENER {
                (opener, acceptor)
            } else {
                (acceptor, opener)
            }
        });
        let half = &mut halves[side.1];
        while let Some(segment) = half.unsent.front() {
            let length = match segment {
                Segment::Bytes(bytes) => bytes.len(),
                Segment::Syn | Segment::Reset => 0,
            };
            let arrival = path.and_then(|(from, to)| {
                let flow = Flow {
                    from: NodeId(from as u64),
                    to: NodeId(to as u64),
                    is_stream: length == SEGMENT,
                };
                match wires.fault_of(flow) {
                    None => links.segment_arrival(
                        wires,
                        (from, to),
                        length,
                        self.timeout / RETRANSMISSIONS_PER_TIMEOUT,
                    ),
                    Some(PacketFault::Delay(delay)) => Some(wires.now + delay),
                    // Only a reset loses data.
                    Some(PacketFault::Drop) => {
                        let both = [OPENER, ACCEPTOR].map(|role| (side.0, role));
                        both.into_iter().for_each(|end| {
                            self.agenda
                                .push(wires.now, (end, Due::Arrival(Segment::Reset)))
                        });
                        None
                    }
                }
            });
            let Some(arrival) = arrival else {
                let backoff = 1 << half.losses.min(MAX_BACKOFFS);
                let wait = self.timeout * backoff / RETRANSMISSIONS_PER_TIMEOUT;
                // A bulk sender halves its window. Otherwise it would keep the queue full, and
                // starve every other connection.
                let bulk = path.filter(|_| length == SEGMENT);
                let queued = bulk.map_or(Duration::ZERO, |path| links.queued(wires.now, path));
                let due = wires.now + wait.max(queued / 2);
                half.losses += 1;
                half.is_stalled = true;
                self.agenda.push(due, (side, Due::Retransmission));
                break;
            };
            half.losses = 0;
            half.buffered -= length;
            half.last_arrival = half.last_arrival.max(arrival);
            let segment = Due::Arrival(half.unsent.pop_front()?);
            self.agenda.push(half.last_arrival, (side, segment));
        }
        if half.buffered < SEND_BUFFER && core::mem::take(&mut half.is_blocked) {
            self.tell(side, News::Writable);
        }
        None
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.agenda.due()
    }

    /// Handles the events that are due. `listens` says whether a machine accepts connections, or is
    /// `None` if it is switched off.
    pub(super) fn advance(
        &mut self,
        wires: &mut Wires,
        links: &mut Links,
        listens: impl Fn(usize) -> Option<bool>,
    ) {
        while self.agenda.due().is_some_and(|at| at <= wires.now)
            && let Some((from, due)) = self.agenda.pop()
        {
            let to = (from.0, 1 - from.1);
            match due {
                Due::Retransmission => {
                    self.half(from)
                        .into_iter()
                        .for_each(|half| half.is_stalled = false);
                    self.transmit_from(wires, links, from);
                }
                Due::Arrival(segment) => {
                    self.arrive(wires, to, segment, &listens);
                    if self.half(to).is_some_and(|half| !half.is_stalled) {
                        self.transmit_from(wires, links, to);
                    }
                }
            }
        }
    }

    fn arrive(
        &mut self,
        wires: &Wires,
        to: Side,
        segment: Segment,
        listens: impl Fn(usize) -> Option<bool>,
    ) -> Option<()> {
        let sender = NodeId(self.half((to.0, 1 - to.1))?.machine? as u64);
        let machine = self.half(to)?.machine?;
        let restart = self
            .restarts
            .get(&machine)
            .filter(|restart| to.1 == ACCEPTOR && wires.now < restart.1)
            .map(|restart| restart.0);
        let half = self.half(to)?;
        let listens = listens(machine)?;
        match segment {
            Segment::Syn if restart == Some(Restart::Refuses) => {
                half.unsent.push_back(Segment::Reset)
            }
            // The first bytes then get a reset, because no process holds this side.
            Segment::Syn if restart == Some(Restart::AcceptsAndCloses) => {
                half.unsent.push_back(Segment::Syn)
            }
            Segment::Syn if to.1 == ACCEPTOR && listens => {
                half.is_held = true;
                half.is_established = true;
                half.unsent.push_back(Segment::Syn);
                let ip = wires.addresses.of(wires.names.node_id(sender)).ip();
                let source = SocketAddr::new(ip, to.0 as u16 | 0xc000);
                self.tell(to, News::Accepted(source));
            }
            Segment::Reset => self.tell(to, News::Closed),
            _ if !half.is_held => half.unsent.push_back(Segment::Reset),
            Segment::Syn => {
                half.is_established = true;
                self.tell(to, News::Writable);
            }
            Segment::Bytes(bytes) => self.tell(to, News::Bytes(bytes)),
        }
        None
    }
}
