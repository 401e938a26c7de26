//! Draws the logs in an SVG image, with one row per entry, or as a solid area if there are too many
//! entries.

use core::ops::Range;

use raft_core::message::MessageKind;

use super::{Drawing, LEFT, LETTER_WIDTH, RIGHT, WIDTH};
use crate::timeline::{Arrow, Batch, LogHistory, Positions, Timeline};

pub(super) const STYLE: &str = include_str!("../../view/picture-log.css");

/// Entries that were only appended are hatched.
pub(super) const PATTERN: &str = r#"
<pattern id="A" width="6" height="6" patternUnits="userSpaceOnUse"><path d="M0 6L6 0" class="ap"/></pattern>"#;

pub(super) const LEGEND: [(&str, &str); 6] = [
    ("lp", "appended"),
    ("lk", "acknowledged"),
    ("lc", "committed"),
    ("ls", "in a snapshot"),
    ("m lg en", "entries"),
    ("m lg", "probe or commit index"),
];

const ROW: f64 = 14.0;
const MAX_ROWS: u64 = 10;
/// The height of the area for more entries.
const AREA: f64 = 5.0 * ROW;
/// Labels are drawn up to this number of messages.
const MAX_LABELS: usize = 40;

/// The visible entries of the logs, and whether a row below them has marks.
#[derive(Clone, Copy, Default)]
pub(super) struct Rows {
    first: u64,
    count: u64,
    marks: bool,
}

impl Rows {
    /// The entries that any log gained or lost in a time window. All lanes show the same entries.
    pub(super) fn of(timeline: &Timeline, window: &Range<u64>) -> Self {
        let logs = || timeline.lanes.iter().map(|lane| &lane.log);
        let shows = |positions: &&Positions| {
            positions.span.from <= window.end && positions.span.to >= window.start
        };
        let ends = || {
            logs()
                .flat_map(|log| &log.positions)
                .filter(shows)
                .map(|positions| positions.last)
        };
        let Some(most) = ends().max() else {
            return Rows::default();
        };
        let entries = logs().flat_map(|log| &log.entries);
        let cut = entries.filter(|batch| batch.cut && window.contains(&batch.span.to));
        let first = cut.map(|batch| batch.first - 1).chain(ends()).min();
        let first = first.unwrap_or(most).max(1);
        let mut marks = logs().flat_map(|log| &log.marks);
        Rows {
            first,
            count: most.max(first) + 1 - first,
            marks: marks.any(|mark| window.contains(&mark.t)),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.count == 0
    }

    /// Whether each entry has a row of its own.
    fn each(self) -> bool {
        self.count <= MAX_ROWS
    }

    fn row(self) -> f64 {
        if self.each() {
            ROW
        } else {
            AREA / self.count as f64
        }
    }

    pub(super) fn height(self) -> f64 {
        if self.is_empty() {
            return 0.0;
        }
        let marks = if self.marks { ROW } else { 0.0 };
        self.row() * self.count as f64 + marks + 4.0
    }

    /// The distance from the top of the logs to that of an entry.
    fn top(self, index: u64) -> f64 {
        self.row() * index.saturating_sub(self.first).min(self.count) as f64
    }
}

impl Drawing<'_> {
    pub(super) fn log(&mut self, log: &LogHistory, y: f64) {
        let rows = self.rows;
        if rows.is_empty() {
            return;
        }
        for positions in &log.positions {
            self.positions(positions, y);
        }
        let last = rows.first + rows.count - 1;
        if rows.each() {
            for index in rows.first..=last {
                let top = y + rows.top(index);
                self.path("gap", format_args!("M{LEFT} {top}H{}", WIDTH - RIGHT));
                self.entry(index, top);
            }
            for batch in &log.entries {
                self.batch(batch, y);
            }
        } else {
            self.entry(rows.first, y);
            self.entry(last, y + AREA - ROW);
        }
        let bottom = y + rows.top(u64::MAX);
        let window = self.window.clone();
        for mark in log.marks.iter().filter(|mark| window.contains(&mark.t)) {
            let x = self.x(mark.t);
            self.path("d", format_args!("M{x:.1} {y}V{}", bottom + ROW));
            self.text(x + 4.0, bottom + 11.0, "d in", &mark.text);
        }
    }

    /// The number of an entry, left of its row.
    fn entry(&mut self, index: u64, top: f64) {
        let word = if index < 1000 { "entry " } else { "" };
        self.text(8.0, top + 11.0, "n in", &format!("{word}{index}"));
    }

    /// The terms of entries, and a cross where they were deleted.
    fn batch(&mut self, batch: &Batch, y: f64) {
        if !self.shows(batch.span.from, batch.span.to) {
            return;
        }
        let from = self.x(batch.span.from);
        let to = self.x(batch.span.to);
        let term = format!("term {}", batch.term);
        for index in batch.first.max(self.rows.first)..=batch.last {
            let top = y + self.rows.top(index);
            if term.len() as f64 * LETTER_WIDTH < to - from {
                self.text(from + 4.0, top + 11.0, "lt", &term);
            }
            if batch.cut && self.window.contains(&batch.span.to) {
                self.cross(to, top + ROW / 2.0, 6.0);
            }
        }
    }

    /// The parts of a log between two of its changes.
    fn positions(&mut self, positions: &Positions, y: f64) {
        let Positions {
            span,
            base,
            committed,
            acknowledged,
            last,
        } = *positions;
        if !self.shows(span.from, span.to) {
            return;
        }
        let from = self.x(span.from);
        let to = self.x(span.to);
        let mut before = 0;
        for (through, class) in [
            (base, "ls"),
            (committed, "lc"),
            (acknowledged, "lk"),
            (last, "lp"),
        ] {
            let top = self.rows.top(before + 1);
            let bottom = self.rows.top(through + 1);
            if through > before && bottom > top {
                self.rect((from, y + top), (to - from, bottom - top), class);
            }
            before = before.max(through);
        }
    }

    /// Draws the labels of replication messages, where they fit without overlapping.
    pub(super) fn labels(&mut self) {
        let about_log = |arrow: &&Arrow| {
            matches!(
                arrow.kind,
                MessageKind::AppendEntries | MessageKind::AppendEntriesResponse
            )
        };
        let messages = self.timeline.messages.iter().filter(about_log);
        let lines = messages.filter_map(|arrow| Some((arrow, self.ends(arrow)?.0)));
        let lines: Vec<(&Arrow, [f64; 4])> = lines.collect();
        if lines.len() > MAX_LABELS {
            return;
        }
        let mut taken: Vec<(f64, f64, f64)> = Vec::new();
        for (arrow, [x0, y0, x1, y1]) in lines {
            let width = arrow.label.len() as f64 * (LETTER_WIDTH - 0.6);
            let place = |part: f64| (x0 + (x1 - x0) * part + 5.0, y0 + (y1 - y0) * part + 3.0);
            let is_free = |(x, y): &(f64, f64)| {
                let covers = |(left, right, other): &(f64, f64, f64)| {
                    (y - other).abs() < 12.0 && x < right && *left < x + width
                };
                x + width < WIDTH && !taken.iter().any(covers)
            };
            if let Some((x, y)) = [0.4, 0.6, 0.25, 0.75].map(place).into_iter().find(is_free) {
                taken.push((x, x + width + 4.0, y));
                self.text(x, y, "ml", &arrow.label);
            }
        }
    }
}
