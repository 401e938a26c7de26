//! Renders a timeline as an SVG image whose text is readable at a width of 800 pixels.

use core::fmt::Write as _;
use core::ops::Range;

use raft_core::message::MessageKind;
use raft_core::state::RoleKind;
use raft_core::{NodeId, Timer};

use super::page::escaped;
use super::{Arrow, Bar, Cut, Lane, RoleSpan, Span, Timeline};
use log::Rows;

mod log;

const STYLE: &str = include_str!("../view/picture.css");

const WIDTH: f64 = 800.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 10.0;
/// The distance between two lanes without logs.
const PITCH: f64 = 100.0;
const LEASE: f64 = 4.0;
const BAND: f64 = 18.0;
const TIMER: f64 = 14.0;
/// The height of a lane: the lease, the role and the election timer.
const LANE: f64 = LEASE + BAND + 1.0 + TIMER;
/// The average width of a letter.
const LETTER_WIDTH: f64 = 6.6;

struct Drawing<'a> {
    timeline: &'a Timeline,
    window: Range<u64>,
    /// The top of the first lane.
    top: f64,
    bottom: f64,
    /// The visible entries of the logs.
    rows: Rows,
    svg: String,
}

impl Timeline {
    /// Renders a time window, given in nanoseconds, as an SVG image.
    pub fn svg(&self, window: Range<u64>) -> String {
        let window = window.start..window.end.min(self.end).max(window.start + 1);
        let cuts = self.cut_rows(&window);
        let notes = if self.header.notes.is_empty() {
            0.0
        } else {
            16.0
        };
        let top = 44.0 + 14.0 * cuts.len() as f64 + notes;
        let rows = Rows::of(self, &window);
        let others = self.lanes.len() as f64 - 1.0;
        let mut drawing = Drawing {
            timeline: self,
            window,
            top,
            bottom: top + (PITCH + rows.height()) * others + LANE + rows.height() + 6.0,
            rows,
            svg: String::new(),
        };
        drawing.head();
        drawing.axis();
        for (row, (text, spans)) in cuts.iter().enumerate() {
            let y = 38.0 + 14.0 * row as f64;
            drawing.text(8.0, y + 9.0, "n", text);
            drawing.bars(spans, y, 9.0, "z");
        }
        for lane in &self.lanes {
            drawing.lane(lane);
        }
        for arrow in &self.messages {
            drawing.arrow(arrow);
        }
        drawing.labels();
        drawing.legend();
        drawing.svg + "</svg>\n"
    }

    /// A row for each link that was cut in the window. Both directions share a row if they were cut
    /// together.
    fn cut_rows(&self, window: &Range<u64>) -> Vec<(String, Vec<Span>)> {
        let mut rows: Vec<(String, Vec<Span>)> = Vec::new();
        let ends = |cut: &Cut| (cut.span, cut.sender, cut.receiver);
        for cut in &self.cuts {
            let (span, sender, receiver) = ends(cut);
            let both = self
                .cuts
                .iter()
                .any(|other| ends(other) == (span, receiver, sender));
            let visible = span.to >= window.start && span.from <= window.end;
            if !visible || both && sender > receiver {
                continue;
            }
            let text = format!("{sender} {} {receiver}", if both { "×" } else { "↛" });
            match rows.iter_mut().find(|(other, _)| *other == text) {
                Some((_, spans)) => spans.push(span),
                None => rows.push((text, vec![span])),
            }
        }
        rows
    }
}

impl Drawing<'_> {
    fn x(&self, t: u64) -> f64 {
        let Range { start, end } = self.window;
        let passed = (t.clamp(start, end) - start) as f64;
        LEFT + passed / (end - start) as f64 * (WIDTH - LEFT - RIGHT)
    }

    fn shows(&self, from: u64, to: u64) -> bool {
        from <= self.window.end && to >= self.window.start
    }

    fn y(&self, node: NodeId) -> f64 {
        let lanes = &self.timeline.lanes;
        let index = lanes.iter().position(|lane| lane.node == node);
        self.top + (PITCH + self.rows.height()) * index.unwrap_or(0) as f64
    }

    /// Draws text from `x` to the right. A negative `x` is the right end of the text.
    fn text(&mut self, x: f64, y: f64, class: &str, text: &str) {
        let anchor = if x < 0.0 { r#" text-anchor="end""# } else { "" };
        let x = x.abs();
        let text = escaped(text);
        self.line(format_args!(
            r#"<text x="{x:.1}" y="{y:.0}" class="{class}"{anchor}>{text}</text>"#
        ));
    }

    fn path(&mut self, class: &str, d: core::fmt::Arguments<'_>) {
        self.line(format_args!(r#"<path d="{d}" class="{class}"/>"#));
    }

    fn rect(&mut self, (x, y): (f64, f64), (width, height): (f64, f64), class: &str) {
        let place = format!(r#"x="{x:.1}" y="{y:.0}" width="{width:.1}" height="{height}""#);
        self.line(format_args!(r#"<rect {place} class="{class}"/>"#));
    }

    fn line(&mut self, line: core::fmt::Arguments<'_>) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.svg, "{line}");
    }

    fn head(&mut self) {
        let header = &self.timeline.header;
        let title = header.title.as_deref().unwrap_or("A run of Raft");
        let escaped_title = escaped(title);
        let command = escaped(header.command.as_deref().unwrap_or_default());
        let height = self.bottom + if self.rows.is_empty() { 44.0 } else { 62.0 };
        let (log_style, log_pattern) = if self.rows.is_empty() {
            ("", "")
        } else {
            (log::STYLE, log::PATTERN)
        };
        self.line(format_args!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" role="img" aria-label="{escaped_title}">
<title>{escaped_title}</title>
<desc>{command}</desc>
<style>{STYLE}{log_style}</style>
<defs><pattern id="P" width="5" height="5" patternUnits="userSpaceOnUse"><circle cx="2" cy="2" r="1.1" class="p"/></pattern>
<pattern id="C" width="6" height="6" patternUnits="userSpaceOnUse"><path d="M0 6L6 0" class="h"/></pattern>{log_pattern}</defs>"#
        ));
        self.rect((0.0, 0.0), (WIDTH, height), "b");
        self.text(8.0, 16.0, "t", title);
    }

    fn axis(&mut self) {
        let Range { start, end } = self.window;
        let step = tick(end - start);
        let bottom = self.bottom;
        for t in (start.div_ceil(step)..=end / step).map(|tick| tick * step) {
            let x = self.x(t);
            let label = time(t);
            self.path("g", format_args!("M{x:.1} 36V{bottom}"));
            let half = label.len() as f64 * LETTER_WIDTH / 2.0;
            let left = if x + half > WIDTH { -WIDTH } else { x - half };
            self.text(left, 32.0, "n", &label);
        }
        for (t, note) in &self.timeline.header.notes {
            if !self.shows(*t, *t) {
                continue;
            }
            let x = self.x(*t);
            self.path("d", format_args!("M{x:.1} 36V{bottom}"));
            let right = x + 6.0 + note.len() as f64 * LETTER_WIDTH > WIDTH;
            let x = if right { 4.0 - x } else { x + 4.0 };
            self.text(x, self.top - 8.0, "d", note);
        }
    }

    fn bars(&mut self, spans: &[Span], y: f64, height: f64, class: &str) {
        for span in spans {
            if !self.shows(span.from, span.to) {
                continue;
            }
            let x = self.x(span.from);
            let least = if class == "w" { 2.0 } else { 0.5 };
            let width = (self.x(span.to) - x).max(least);
            self.rect((x, y), (width, height), class);
        }
    }

    fn lane(&mut self, lane: &Lane) {
        let y = self.y(lane.node);
        let band = y + LEASE;
        let middle = band + BAND / 2.0;
        self.text(8.0, band + 13.0, "t", &format!("node {}", lane.node));
        self.path("g", format_args!("M{LEFT} {middle}H{}", WIDTH - RIGHT));
        self.bars(&lane.leases, y, LEASE - 1.0, "l");
        for role in &lane.roles {
            self.role(role, band);
        }
        self.bars(&lane.pauses, band, BAND, "k");
        for bar in &lane.timers {
            self.timer(bar, band + BAND + 1.0);
        }
        self.bars(&lane.writes, band + BAND - 3.0, 6.0, "w");
        self.log(&lane.log, y + LANE + 2.0);
        for (index, role) in lane.roles.iter().enumerate() {
            let end = role.span.to;
            let next = lane.roles.get(index + 1).map(|next| next.span.from);
            if next != Some(end) && end < self.timeline.end && self.window.contains(&end) {
                self.cross(self.x(end), middle, 7.0);
            }
        }
    }

    fn role(&mut self, role: &RoleSpan, y: f64) {
        let RoleSpan { span, role, term } = *role;
        let (class, letter) = match role {
            RoleKind::Follower => ("f", 'F'),
            RoleKind::PreCandidate => ("pc", 'P'),
            RoleKind::Candidate => ("ca", 'C'),
            RoleKind::Leader => ("le", 'L'),
        };
        self.bars(&[span], y, BAND, class);
        if matches!(role, RoleKind::PreCandidate | RoleKind::Candidate) {
            self.bars(&[span], y, BAND, &format!("{class}p"));
        }
        let from = self.x(span.from);
        let to = self.x(span.to);
        let texts = [format!("{role}, term {term}"), format!("{letter}{term}")];
        let fits = |text: &&String| text.len() as f64 * LETTER_WIDTH + 6.0 < to - from;
        if let Some(text) = texts.iter().find(fits) {
            self.text(from + 4.0, y + 13.0, &format!("{class}t"), text);
        }
    }

    /// A wedge that ends when the election timer fires. It is cut off where the timer was set
    /// again.
    fn timer(&mut self, bar: &Bar, y: f64) {
        let Bar { span, due, .. } = *bar;
        let visible = self.shows(span.from, span.to) && span.from < span.to;
        if bar.timer != Timer::Election || !visible {
            return;
        }
        let length = due.saturating_sub(span.from).max(1) as f64;
        let bottom = |t: u64| y + TIMER * due.saturating_sub(t) as f64 / length;
        let from = span.from.max(self.window.start);
        let to = span.to.min(self.window.end);
        let x0 = self.x(from);
        let x1 = self.x(to);
        let y0 = bottom(from);
        let y1 = bottom(to);
        let class = if bar.fired { "x" } else { "e" };
        self.path(
            class,
            format_args!("M{x0:.1} {y}V{y0:.1}L{x1:.1} {y1:.1}V{y}Z"),
        );
    }

    /// The ends of a message's line, and whether it was lost.
    fn ends(&self, arrow: &Arrow) -> Option<([f64; 4], bool)> {
        let ends = arrow.ends.unwrap_or(arrow.sent);
        let source = self.y(arrow.from);
        let target = self.y(arrow.to);
        if source == target || !self.shows(arrow.sent, ends) {
            return None;
        }
        let lane = LANE + self.rows.height();
        let down = target > source;
        let (y0, mut y1) = if down {
            (source + lane, target)
        } else {
            (source, target + lane)
        };
        let x0 = self.x(arrow.sent);
        let mut x1 = self.x(ends);
        // The trace of a real node does not record when its message was lost. Without the
        // receiver's trace, the arrival is unknown too.
        let traced = |lane: &Lane| lane.node == arrow.to && lane.traced;
        let traced = self.timeline.lanes.iter().any(traced);
        let unknown = traced && ends == arrow.sent && arrow.taken.is_none();
        if unknown {
            x1 = x0 + 5.0;
            y1 = y0 + (y1 - y0).signum() * 24.0;
        } else if ends > self.window.end {
            let part = (self.window.end - arrow.sent) as f64 / (ends - arrow.sent) as f64;
            y1 = y0 + (y1 - y0) * part;
        }
        Some(([x0, y0, x1, y1], arrow.lost || unknown))
    }

    fn arrow(&mut self, arrow: &Arrow) {
        let Some(([x0, y0, x1, y1], lost)) = self.ends(arrow) else {
            return;
        };
        let class = message_class(arrow);
        self.path(
            &format!("m {class}"),
            format_args!("M{x0:.1} {y0}L{x1:.1} {y1:.0}"),
        );
        if lost {
            self.cross(x1, y1, 5.0);
        } else if arrow.ends.unwrap_or(arrow.sent) <= self.window.end {
            let dx = x1 - x0;
            let dy = y1 - y0;
            let length = dx.hypot(dy).max(0.1);
            let ux = dx / length * 7.0;
            let uy = dy / length * 7.0;
            let px = -uy / 2.6;
            let py = ux / 2.6;
            let ax = px - ux;
            let ay = py - uy;
            let bx = -2.0 * px;
            let by = -2.0 * py;
            let head = format!("M{x1:.1} {y1:.1}l{ax:.1} {ay:.1}l{bx:.1} {by:.1}Z");
            self.path(&format!("a {class}"), format_args!("{head}"));
        }
    }

    fn cross(&mut self, x: f64, y: f64, size: f64) {
        let x = x - size / 2.0;
        let y = y - size / 2.0;
        self.path(
            "c",
            format_args!("M{x:.1} {y:.1}l{size} {size}m0 -{size}l-{size} {size}"),
        );
    }

    fn legend(&mut self) {
        let mut x = 8.0;
        let mut y = self.bottom + 16.0;
        let log = if self.rows.is_empty() {
            &[][..]
        } else {
            &log::LEGEND
        };
        let all = [
            ("f", "follower"),
            ("pc pcp", "pre-candidate"),
            ("ca cap", "candidate"),
            ("le", "leader"),
            ("l", "lease"),
            ("e", "election timer"),
            ("w", "disk write"),
            ("m ae", "heartbeat"),
            ("m rv", "vote request"),
            ("m pv", "pre-vote request"),
            ("m ae q", "response"),
            ("c", "lost or down"),
        ];
        for (classes, text) in all.iter().chain(log).copied() {
            let width = 24.0 + (text.len() as f64 + 1.5) * LETTER_WIDTH;
            if x + width > WIDTH {
                x = 8.0;
                y += 18.0;
            }
            if classes == "c" {
                self.cross(x + 9.0, y - 4.0, 8.0);
            } else if classes.starts_with("m ") {
                self.path(classes, format_args!("M{x:.0} {}h18", y - 4.0));
            } else {
                for class in classes.split(' ') {
                    self.rect((x, y - 9.0), (18.0, 10.0), class);
                }
            }
            self.text(x + 22.0, y, "n", text);
            x += width;
        }
    }
}

/// The classes of a message's line. A response is dashed.
const fn message_class(arrow: &Arrow) -> &'static str {
    match arrow.kind {
        MessageKind::RequestVote => "rv",
        MessageKind::RequestVoteResponse => "rv q",
        MessageKind::Heartbeat => "ae",
        MessageKind::HeartbeatResponse => "ae q",
        MessageKind::AppendEntries if arrow.entries > 0 => "lg en",
        MessageKind::AppendEntries => "lg",
        MessageKind::AppendEntriesResponse => "lg q",
        MessageKind::RequestPreVote => "pv",
        MessageKind::RequestPreVoteResponse => "pv q",
        MessageKind::TimeoutNow => "tn",
    }
}

/// A round interval between axis ticks, such that `span` has at most ten intervals.
fn tick(span: u64) -> u64 {
    let powers = (0..).map(|power| 10_u64.pow(power));
    let mut steps = powers.flat_map(|power| [power, 2 * power, 5 * power]);
    steps.find(|step| span / step <= 10).unwrap_or(span)
}

fn time(nanos: u64) -> String {
    if nanos >= 1_000_000_000 || nanos == 0 {
        format!("{} s", nanos as f64 / 1e9)
    } else {
        format!("{} ms", nanos as f64 / 1e6)
    }
}
