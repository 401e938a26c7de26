//! A row of a scorecard.

use core::fmt;

use serde::Serialize;

use super::Cell;

/// The measurements for one cluster size on one network.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Row {
    /// The cluster and the network.
    pub title: String,
    /// Whether the network loses messages.
    pub is_lossy: bool,
    /// The measured values.
    pub cells: Vec<Cell>,
}

impl Row {
    /// Returns the cell with this name.
    pub fn cell(&self, name: &str) -> Option<&Cell> {
        self.cells.iter().find(|cell| cell.name == name)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  {}", self.title)?;
        for cell in &self.cells {
            write!(f, "\n    {:<36} {:>9}", cell.name, cell)?;
        }
        Ok(())
    }
}
