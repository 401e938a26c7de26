//! Figures as tables in Markdown.

use std::collections::BTreeMap;

/// Rows and columns keep the order in which they first appear.
#[derive(Default)]
pub(crate) struct Table {
    columns: Vec<String>,
    rows: Vec<String>,
    cells: BTreeMap<(usize, usize), String>,
}

impl Table {
    pub(crate) fn add(&mut self, row: &str, column: &str, text: String) {
        self.cells.insert(
            (place(&mut self.rows, row), place(&mut self.columns, column)),
            text,
        );
    }

    pub(crate) fn print(&self, title: &str) {
        if self.rows.is_empty() {
            return;
        }
        println!("| {title} | {} |", self.columns.join(" | "));
        println!("|---|{}", "--:|".repeat(self.columns.len()));
        for (row, name) in self.rows.iter().enumerate() {
            let cell = |column| self.cells.get(&(row, column)).map_or("", String::as_str);
            let cells: Vec<_> = (0..self.columns.len()).map(cell).collect();
            println!("| {name} | {} |", cells.join(" | "));
        }
        println!();
    }
}

fn place(names: &mut Vec<String>, name: &str) -> usize {
    names
        .iter()
        .position(|known| known == name)
        .unwrap_or_else(|| {
            names.push(name.to_owned());
            names.len() - 1
        })
}

pub(crate) fn median(figures: impl IntoIterator<Item = f64>) -> f64 {
    let mut figures: Vec<_> = figures.into_iter().collect();
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

/// The median, the 99th percentile and the slowest of all waits, in milliseconds.
pub(crate) fn latency<'a>(waits: impl IntoIterator<Item = &'a crate::load::Span>) -> String {
    let mut times: Vec<_> = waits
        .into_iter()
        .map(|wait| wait.end - wait.start)
        .collect();
    times.sort_unstable();
    let Some(last) = times.len().checked_sub(1) else {
        return "none".to_owned();
    };
    let [median, p99, slowest] =
        [50, 99, 100].map(|percent| times[last * percent / 100].as_secs_f64() * 1e3);
    format!("{median:.1} / {p99:.1} / {slowest:.0}")
}

pub(crate) fn with_commas(number: u64) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1000), number % 1000),
    }
}
