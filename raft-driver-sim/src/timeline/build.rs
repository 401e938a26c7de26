//! Builds a timeline from a recording, by turning its point events into spans for roles, timers,
//! leases and writes.

use std::collections::BTreeMap;

use raft_core::log::LogAction;
use raft_core::state::{RoleKind, State};
use raft_core::{Action, Event, Message, NodeId, Report, Timer, TimerAction};

use super::lease::LeaseTimes;
use super::log::{LogHistory, LogTracker, Mark};
use super::messages::Messages;
use super::record::{Record, Recording, What};
use super::{Bar, Change, Cut, Lane, Moment, RoleSpan, Span, Timeline, text};
use crate::time::nanos;
use crate::world::ObservedFault;

/// The current state of a node, while the records are read.
#[derive(Default)]
struct Tracked {
    /// The role, the term and their start.
    role: Option<(RoleKind, u64, u64)>,
    timers: [Option<Bar>; 3],
    lease: LeaseTimes,
    /// The start of the current disk write.
    writing: Option<u64>,
    paused: Option<u64>,
    /// The speed of the clock in millionths, if it is not normal.
    clock_rate: Option<u32>,
    /// Whether the latest event may postpone an election.
    may_postpone: bool,
    /// The index of the latest moment.
    moment: Option<usize>,
    state: Option<Vec<String>>,
    log: LogTracker,
}

struct Builder<'a> {
    recording: &'a Recording,
    lanes: Vec<Lane>,
    tracked: Vec<Tracked>,
    messages: Messages,
    cut_since: BTreeMap<(NodeId, NodeId), u64>,
    cuts: Vec<Cut>,
    moments: Vec<Moment>,
}

impl Timeline {
    /// The timeline of a recording.
    pub fn new(recording: &Recording) -> Self {
        let voters = &recording.header.voters;
        let lane = |node: &NodeId| Lane {
            node: *node,
            traced: false,
            roles: Vec::new(),
            timers: Vec::new(),
            leases: Vec::new(),
            writes: Vec::new(),
            pauses: Vec::new(),
            log: LogHistory::default(),
        };
        let mut builder = Builder {
            recording,
            lanes: voters.iter().map(lane).collect(),
            tracked: voters.iter().map(|_| Tracked::default()).collect(),
            messages: Messages::default(),
            cut_since: BTreeMap::new(),
            cuts: Vec::new(),
            moments: Vec::new(),
        };
        for record in &recording.records {
            if let Some(index) = voters.iter().position(|voter| *voter == record.node) {
                builder.add(index, record);
            }
        }
        builder.finish()
    }
}

impl Builder<'_> {
    fn add(&mut self, index: usize, record: &Record) {
        let t = record.t;
        let node = record.node;
        self.lanes[index].traced = true;
        match &record.what {
            What::Started {} => self.moment(index, t, "starts".to_owned()),
            What::Event(event) => {
                self.moment(index, t, text::event(event));
                self.event(index, t, event);
            }
            What::Action(action) => self.action(index, t, action),
            What::Synced {} => {
                self.note(index, "the write is on the disk".to_owned());
                let from = self.tracked[index].writing.take().unwrap_or(t);
                self.lanes[index].writes.push(Span { from, to: t });
            }
            What::InFlight {
                to,
                message,
                arrives,
            } => self.messages.arrives((node, *to, *message), t, *arrives),
            What::Lost { to, message } => self.messages.lost((node, *to, *message), t),
            What::Fault(fault) => {
                self.moment(index, t, text::fault(fault));
                self.fault(index, t, *fault);
            }
            What::Dropped { count } => {
                let learned = record.state.as_ref();
                let missing = || format!("{count} records are missing here");
                self.moment(index, t, learned.map_or_else(missing, text::learned));
            }
            What::Stopped {} => {
                self.moment(index, t, "stops".to_owned());
                self.end_node(index, t);
            }
        }
        if let Some(state) = &record.state {
            self.state(index, t, state);
        }
    }

    fn moment(&mut self, index: usize, t: u64, what: String) {
        self.tracked[index].moment = Some(self.moments.len());
        self.moments.push(Moment {
            t,
            node: self.lanes[index].node,
            what,
            kind: None,
            change: None,
            actions: Vec::new(),
            state: None,
        });
    }

    /// The latest moment of a node.
    fn latest(&mut self, index: usize) -> Option<&mut Moment> {
        self.moments.get_mut(self.tracked[index].moment?)
    }

    /// Adds a line to the actions of the latest moment.
    fn note(&mut self, index: usize, line: String) {
        if let Some(moment) = self.latest(index) {
            moment.actions.push(line);
        }
    }

    fn event(&mut self, index: usize, t: u64, event: &Event) {
        let node = self.lanes[index].node;
        self.tracked[index].may_postpone = false;
        if let Event::TimerFired { timer, .. } = event {
            self.end_timer(index, t, *timer, true);
        }
        if let Event::Receive { from, message } = event {
            self.tracked[index].may_postpone =
                matches!(message, Message::Heartbeat(_) | Message::RequestVote(_));
            let moment = self.moments.len() - 1;
            self.moments[moment].kind = Some(message.kind());
            self.messages
                .taken((*from, node, *message), t, moment as u32);
        }
    }

    fn action(&mut self, index: usize, t: u64, action: &Action) {
        self.note(index, text::action(action));
        let node = self.lanes[index].node;
        let tracked = &mut self.tracked[index];
        match *action {
            Action::Send { to, message } => self.messages.sent((node, to, message), t),
            Action::Persist(_) => {
                // Without a `Synced` record, the write took no time.
                if let Some(from) = tracked.writing.replace(t) {
                    self.lanes[index].writes.push(Span { from, to: from });
                }
            }
            Action::Timer(timer @ TimerAction::Set { .. }) => self.set_timer(index, t, timer),
            Action::Timer(TimerAction::Cancel(timer)) => self.end_timer(index, t, timer, false),
            Action::Leadership(change) => {
                let rate = tracked.clock_rate;
                let length = self
                    .recording
                    .header
                    .lease
                    .map(|length| at_rate(length, rate));
                let spans = &mut self.lanes[index].leases;
                tracked.lease.update(t, &change, length, spans);
            }
            Action::Report(Report::Transition {
                role,
                term,
                leader,
                reason,
            }) => {
                if let Some(moment) = self.latest(index) {
                    moment.change = Some(Change {
                        role,
                        term: term.0,
                        leader,
                        reason: reason.to_string(),
                    });
                }
            }
            Action::Log(LogAction::Append(append)) => {
                let marks = &mut self.lanes[index].log.marks;
                marks.extend(append.change.map(|change| Mark {
                    t,
                    text: text::change(change),
                }));
            }
            Action::Log(_) | Action::Report(_) => {}
        }
    }

    fn set_timer(&mut self, index: usize, t: u64, action: TimerAction) {
        let header = &self.recording.header;
        let TimerAction::Set { timer, after, .. } = action else {
            return;
        };
        let after = match timer {
            Timer::Heartbeat => after * header.heartbeats_stretched.max(1),
            Timer::Election | Timer::Repeat => after,
        };
        let tracked = &self.tracked[index];
        let runs = tracked.timers[timer.index()].is_some();
        if !header.postponing && tracked.may_postpone && runs && timer == Timer::Election {
            return;
        }
        let due = t.saturating_add(at_rate(nanos(after), tracked.clock_rate));
        self.end_timer(index, t, timer, false);
        self.tracked[index].timers[timer.index()] = Some(Bar {
            span: Span { from: t, to: t },
            due,
            timer,
            fired: false,
        });
    }

    fn end_timer(&mut self, index: usize, t: u64, timer: Timer, fired: bool) {
        if let Some(mut bar) = self.tracked[index].timers[timer.index()].take() {
            bar.span.to = t;
            bar.fired = fired;
            self.lanes[index].timers.push(bar);
        }
    }

    fn state(&mut self, index: usize, t: u64, state: &State) {
        let role = state.role().kind();
        let term = state.current_term().0;
        let current = self.tracked[index].role.map(|(role, term, _)| (role, term));
        if current != Some((role, term)) {
            self.end_role(index, t);
            self.tracked[index].role = Some((role, term, t));
        }
        if let Some(log) = state.log() {
            let history = &mut self.lanes[index].log;
            for batch in self.tracked[index].log.update(t, log, history) {
                self.note(index, text::cut(&batch));
            }
        }
        let text = Some(text::state(state));
        if self.tracked[index].state != text {
            self.tracked[index].state.clone_from(&text);
            if let Some(moment) = self.latest(index) {
                moment.state = text;
            }
        }
    }

    fn fault(&mut self, index: usize, t: u64, fault: ObservedFault) {
        let node = self.lanes[index].node;
        let tracked = &mut self.tracked[index];
        match fault {
            ObservedFault::Crash | ObservedFault::Kill => self.end_node(index, t),
            ObservedFault::Pause => tracked.paused = Some(t),
            ObservedFault::Resume => {
                let paused = tracked.paused.take().map(|from| Span { from, to: t });
                self.lanes[index].pauses.extend(paused);
            }
            ObservedFault::ClockRate(rate) => tracked.clock_rate = Some(rate.as_millionths()),
            ObservedFault::Cut { to } => {
                self.cut_since.entry((node, to)).or_insert(t);
            }
            ObservedFault::Heal { to } => self.heal(node, to, t),
            ObservedFault::Restart | ObservedFault::ClockLeap(_) | ObservedFault::LogTail(_) => {}
        }
    }

    fn heal(&mut self, sender: NodeId, receiver: NodeId, t: u64) {
        if let Some(from) = self.cut_since.remove(&(sender, receiver)) {
            let span = Span { from, to: t };
            self.cuts.push(Cut {
                span,
                sender,
                receiver,
            });
        }
    }

    fn end_role(&mut self, index: usize, t: u64) {
        if let Some((role, term, from)) = self.tracked[index].role.take()
            && from < t
        {
            let span = Span { from, to: t };
            self.lanes[index].roles.push(RoleSpan { span, role, term });
        }
    }

    /// Closes all open spans of a node whose process has exited.
    fn end_node(&mut self, index: usize, t: u64) {
        for timer in Timer::ALL {
            self.end_timer(index, t, timer, false);
        }
        self.end_role(index, t);
        let tracked = &mut self.tracked[index];
        let lane = &mut self.lanes[index];
        tracked.lease.end(t, &mut lane.leases);
        tracked.log.end(t, &mut lane.log);
        let paused = tracked.paused.take().map(|from| Span { from, to: t });
        lane.pauses.extend(paused);
        let writing = tracked.writing.take().map(|from| Span { from, to: from });
        lane.writes.extend(writing);
        tracked.state = None;
    }

    fn finish(mut self) -> Timeline {
        let end = self.recording.end();
        for index in 0..self.lanes.len() {
            self.end_node(index, end);
            self.lanes[index].timers.sort_by_key(|bar| bar.span.from);
            self.lanes[index].writes.sort_by_key(|span| span.from);
            let entries = &mut self.lanes[index].log.entries;
            entries.sort_by_key(|batch| (batch.span.from, batch.first));
        }
        for ((sender, receiver), _) in self.cut_since.clone() {
            self.heal(sender, receiver, end);
        }
        self.cuts.sort_by_key(|cut| cut.span.from);
        let mut fields = text::FIELDS.to_vec();
        if self.lanes.iter().any(|lane| !lane.log.positions.is_empty()) {
            fields.extend(text::LOG_FIELDS);
        }
        Timeline {
            header: self.recording.header.clone(),
            end,
            lanes: self.lanes,
            messages: self.messages.list,
            cuts: self.cuts,
            moments: self.moments,
            fields,
        }
    }
}

/// The real time in which a clock of this rate advances by `nanos`.
fn at_rate(nanos: u64, rate: Option<u32>) -> u64 {
    let most = u128::from(u64::MAX / 4);
    match rate {
        None | Some(1_000_000) => nanos,
        Some(0) => most as u64,
        Some(rate) => (u128::from(nanos) * 1_000_000 / u128::from(rate)).min(most) as u64,
    }
}
