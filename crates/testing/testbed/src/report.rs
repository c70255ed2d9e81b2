//! The result of a scenario, as `--json` writes it and `measure` reads it.

use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

use crate::error::{Context, Result};
use crate::system::{job, procfs};

/// The column of a row that has only one figure.
pub const RESULT: &str = "result";

/// The columns of a comparison. A ratio above 1 means that Cairn is faster.
pub const POSTGRES: &str = "PostgreSQL";
pub const CAIRN: &str = "Cairn";
pub const RATIO: &str = "ratio";

/// The columns of what a transaction costs Cairn. All but the first are sums over the nodes.
pub const ENTRIES: &str = "log entries on each replica";
pub const PACKETS: &str = "packets between nodes";
pub const SYNCS: &str = "syncs of the log";
pub const CONTEXT_SWITCHES: &str = "context switches";

#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub origin: Origin,
    /// Why the scenario ended early or left out a part.
    pub error: Option<String>,
    /// The checks that failed and the bars that were missed.
    pub failures: Vec<String>,
    pub figures: Vec<Figure>,
}

/// How, when and where figures were taken.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Origin {
    pub command: String,
    /// The commit of the binary under test.
    pub commit: String,
    #[serde(default)]
    pub role: Role,
    /// In UTC.
    pub date: String,
    pub hardware: String,
    /// The version of the PostgreSQL that was compared with.
    pub postgres: Option<String>,
}

/// The role of the clients whose work was measured.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It skips the checks of privileges.
    #[default]
    Superuser,
    /// It owns its database and its tables.
    Ordinary,
}

/// One cell of a table.
#[derive(Clone, Serialize, Deserialize)]
pub struct Figure {
    pub row: String,
    pub column: String,
    pub unit: String,
    pub value: f64,
}

impl Origin {
    /// Describes this invocation.
    pub fn now(binary: &Path) -> Result<Origin> {
        let arguments = std::env::args_os().skip(1).map(|argument| format!(" {}", argument.display()));
        Ok(Origin {
            command: format!("testbed{}", arguments.collect::<String>()),
            commit: commit_of(binary)?,
            role: Role::default(),
            date: job::run(&mut job::command("date -u +%F"))?.trim().to_owned(),
            hardware: procfs::hardware(),
            postgres: None,
        })
    }
}

impl Report {
    /// Adds a figure. One that is recorded repeatedly keeps its largest value, since bars are upper limits.
    pub fn record(&mut self, figure: Figure) {
        match self.figures.iter_mut().find(|known| known.is_same_cell(&figure)) {
            Some(known) => known.value = known.value.max(figure.value),
            // JSON has no NaN or infinity.
            None => self.figures.extend(Some(figure).filter(|figure| figure.value.is_finite())),
        }
    }

    pub fn read(path: &Path) -> Result<Report> {
        Ok(serde_json::from_slice(&std::fs::read(path).context(path.display())?)?)
    }

    pub fn write(&self, path: &Path) -> Result<()> {
        std::fs::write(path, serde_json::to_string_pretty(self)? + "\n").context(path.display())
    }
}

impl Figure {
    pub fn is_same_cell(&self, other: &Figure) -> bool {
        self.row == other.row && self.column == other.column
    }
}

/// The commit that `cairn --version` names in parentheses. Older releases name none.
pub fn commit_of(binary: &Path) -> Result<String> {
    let version = job::run(Command::new(binary).arg("--version"))?;
    let commit = version.split_once('(').and_then(|(_, rest)| rest.split_once(')'));
    Ok(commit.map_or("unknown commit", |(commit, _)| commit).to_owned())
}

/// The middle value, or the mean of the two in the middle. There must be at least one.
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2])
}

pub fn geometric_mean(values: &[f64]) -> f64 {
    (values.iter().map(|value| value.ln()).sum::<f64>() / values.len() as f64).exp()
}

/// Writes a number with three significant digits, or from 100 on as a whole number with commas.
pub fn number(value: f64) -> String {
    if value.abs() < 100.0 {
        let decimals = (2.0 - value.abs().log10().floor()).min(4.0) as usize;
        return format!("{value:.decimals$}").trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    let mut text = format!("{value:.0}");
    for position in (1 + usize::from(value < 0.0)..text.len() - 2).rev().step_by(3) {
        text.insert(position, ',');
    }
    text
}

/// Writes a [`number`] and its unit.
pub fn quantity(value: f64, unit: &str) -> String {
    let space = if unit.starts_with(char::is_alphabetic) { " " } else { "" };
    format!("{}{space}{unit}", number(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_digits_or_are_whole() {
        let written = [0.0, 0.0951, 1.0, 10.0, 12.183, 99.99, 100.4, 1234.0, -123_456.0, 1_234_567.0].map(number);
        assert_eq!(written, ["0", "0.0951", "1", "10", "12.2", "100", "100", "1,234", "-123,456", "1,234,567"]);
    }

    #[test]
    fn the_median_of_an_even_number_of_values_lies_between_two() {
        assert_eq!([median(&[9.0, 1.0, 2.0]), median(&[9.0, 1.0, 2.0, 4.0])], [2.0, 3.0]);
    }
}
