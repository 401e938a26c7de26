//! Compares two scorecards. A difference counts only if the confidence intervals do not overlap.

use core::fmt;

use serde::Serialize;

use super::{Card, Cell};

/// The result of comparing two cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Verdict {
    /// Ours is better, and the confidence intervals do not overlap.
    Better,
    /// The confidence intervals overlap, so other seeds might reverse the order.
    Same,
    /// Theirs is better, and the confidence intervals do not overlap.
    Worse,
}

/// The comparison of one measured value between two cards.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Judged {
    /// The cluster and the network.
    pub row: String,
    /// Our value.
    pub ours: Cell,
    /// Their value.
    pub theirs: Cell,
    /// How ours compares with theirs.
    pub verdict: Verdict,
    /// The factor by which ours is better: theirs divided by ours, or the inverse if higher is
    /// better.
    pub factor: f64,
}

/// The comparison of two cards. It is displayed as a Markdown table.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Comparison {
    /// The name of our card.
    pub ours: String,
    /// The name of their card.
    pub theirs: String,
    /// The comparison of each cell that both cards have.
    pub cells: Vec<Judged>,
}

/// Compares two cards, cell by cell.
pub fn compare(ours: &Card, theirs: &Card) -> Comparison {
    let mut cells = Vec::new();
    for (our_row, their_row) in ours.rows.iter().zip(&theirs.rows) {
        for our in &our_row.cells {
            if let Some(their) = their_row.cell(our.name) {
                cells.push(judge(&our_row.title, *our, *their));
            }
        }
    }
    Comparison {
        ours: ours.name.clone(),
        theirs: theirs.name.clone(),
        cells,
    }
}

/// Combines several cards into one with the best value of each cell, which is harder to beat than
/// any single configuration.
pub fn best(name: &str, cards: &[Card]) -> Card {
    let rows = match cards {
        [] => Vec::new(),
        [first, others @ ..] => {
            let mut rows = first.rows.clone();
            for row in others.iter().flat_map(|card| &card.rows) {
                let same = rows.iter_mut().find(|best| best.title == row.title);
                for best in same.into_iter().flat_map(|best| &mut best.cells) {
                    if let Some(cell) = row.cell(best.name).filter(|cell| cell.beats(best)) {
                        *best = *cell;
                    }
                }
            }
            rows
        }
    };
    Card {
        name: name.to_owned(),
        rows,
    }
}

fn judge(row: &str, ours: Cell, theirs: Cell) -> Judged {
    let (less, more) = if ours.more_is_better {
        (theirs, ours)
    } else {
        (ours, theirs)
    };
    // `less` is ours if less is better.
    let verdict = if less.high < more.low {
        Verdict::Better
    } else if less.low > more.high {
        Verdict::Worse
    } else {
        Verdict::Same
    };
    let factor = if less.value == more.value {
        1.0
    } else {
        more.value / less.value
    };
    Judged {
        row: row.to_owned(),
        ours,
        theirs,
        verdict,
        factor,
    }
}

impl Comparison {
    /// How many cells have this verdict.
    pub fn count(&self, verdict: Verdict) -> usize {
        self.cells
            .iter()
            .filter(|cell| cell.verdict == verdict)
            .count()
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| cell | {} | {} | times better | |\n|---|--:|--:|--:|---|",
            self.ours, self.theirs
        )?;
        let mut row = "";
        for cell in &self.cells {
            if row != cell.row {
                row = &cell.row;
                writeln!(f, "| **{row}** | | | | |")?;
            }
            let verdict = match cell.verdict {
                Verdict::Better => "better",
                Verdict::Same => "same",
                Verdict::Worse => "worse",
            };
            writeln!(
                f,
                "| {} | {} | {} | {:.2} | {verdict} |",
                cell.ours.name, cell.ours, cell.theirs, cell.factor
            )?;
        }
        write!(
            f,
            "\n{} cells better, {} the same within 95 %, {} worse",
            self.count(Verdict::Better),
            self.count(Verdict::Same),
            self.count(Verdict::Worse)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::scorecard::Row;

    fn cell(value: f64, error: f64, more_is_better: bool) -> Cell {
        Cell {
            name: "cell",
            value,
            low: value - error,
            high: value + error,
            more_is_better,
        }
    }

    fn card(cells: &[Cell]) -> Card {
        let row = Row {
            title: "row".to_owned(),
            is_lossy: false,
            cells: cells.to_vec(),
        };
        Card {
            name: "card".to_owned(),
            rows: vec![row],
        }
    }

    #[test]
    fn only_a_significant_difference_is_better_or_worse() {
        for (ours, theirs, verdict) in [
            (
                cell(10.0, 1.0, false),
                cell(20.0, 1.0, false),
                Verdict::Better,
            ),
            (cell(10.0, 1.0, true), cell(20.0, 1.0, true), Verdict::Worse),
            (
                cell(20.0, 1.0, false),
                cell(10.0, 1.0, false),
                Verdict::Worse,
            ),
            (
                cell(20.0, 1.0, true),
                cell(10.0, 1.0, true),
                Verdict::Better,
            ),
            (
                cell(10.0, 6.0, false),
                cell(20.0, 6.0, false),
                Verdict::Same,
            ),
        ] {
            let comparison = compare(&card(&[ours]), &card(&[theirs]));
            assert_eq!(comparison.cells[0].verdict, verdict, "{ours:?}, {theirs:?}");
            assert_eq!(comparison.count(verdict), 1);
        }
        let twice = compare(
            &card(&[cell(10.0, 1.0, false)]),
            &card(&[cell(20.0, 1.0, false)]),
        );
        assert_eq!(twice.cells[0].factor, 2.0);
    }

    #[test]
    fn the_best_card_has_the_best_cell_of_each() {
        let fast = card(&[cell(10.0, 0.0, false)]);
        let slow = card(&[cell(20.0, 0.0, false)]);
        for cards in [[fast.clone(), slow.clone()], [slow, fast]] {
            assert_eq!(best("best", &cards).rows[0].cells[0].value, 10.0);
        }
    }
}
