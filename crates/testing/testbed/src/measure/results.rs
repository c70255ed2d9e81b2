//! The published results: the figures of each round of each group, and their origin.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::groups::Group;
use crate::error::{Context, Result};
use crate::report::{Figure, Origin, Report};

/// Relative to the directory of the docs.
pub const FILE: &str = "internals/measurements.json";

#[cfg(test)]
pub const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs");

/// By the name of the group.
#[derive(Serialize, Deserialize)]
pub struct Results(pub BTreeMap<String, Measurement>);

#[derive(Serialize, Deserialize)]
pub struct Measurement {
    pub origin: Origin,
    /// How the binary was built.
    pub build: String,
    pub rounds: usize,
    /// The checks that failed.
    pub notes: Vec<String>,
    pub figures: Vec<Series>,
}

/// One cell of a table.
#[derive(Serialize, Deserialize)]
pub struct Series {
    pub row: String,
    pub column: String,
    pub unit: String,
    /// One for each round.
    pub values: Vec<f64>,
}

impl Measurement {
    /// Combines the reports of at least one round. A figure that is missing in any of them is left out.
    pub fn of(group: &Group, build: &str, reports: &[Report]) -> Measurement {
        let series = |first: &Figure| {
            let value_in = |report: &Report| {
                let figure = report.figures.iter().find(|figure| figure.is_same_cell(first))?;
                Some((figure.value * 1e4).round() / 1e4)
            };
            let Figure { row, column, unit, .. } = first.clone();
            Some(Series { row, column, unit, values: reports.iter().map(value_in).collect::<Option<_>>()? })
        };
        let failures = (1..).zip(reports).flat_map(|(round, report): (u32, _)| {
            let first_lines = report.failures.iter().filter_map(|failure| failure.lines().next());
            first_lines.map(move |failure| format!("Round {round} FAILED: {failure:.200}."))
        });
        Measurement {
            origin: Origin { command: group.command(), ..reports[0].origin.clone() },
            build: build.to_owned(),
            rounds: reports.len(),
            notes: failures.collect(),
            figures: reports[0].figures.iter().filter_map(series).collect(),
        }
    }
}

impl Results {
    pub fn read(docs: &Path) -> Result<Results> {
        let path = docs.join(FILE);
        serde_json::from_slice(&std::fs::read(&path).context(path.display())?).context(path.display())
    }

    /// The results of this checkout.
    #[cfg(test)]
    pub fn stored() -> Results {
        Results::read(Path::new(DOCS)).unwrap()
    }

    /// Indented JSON with each figure on one line.
    pub fn to_json(&self) -> Result<String> {
        const INDENT_OF_A_FIGURE: usize = 6;
        let mut text = String::new();
        for line in serde_json::to_string_pretty(self)?.lines() {
            let (content, indent) = (line.trim_start(), line.len() - line.trim_start().len());
            if indent > INDENT_OF_A_FIGURE || indent == INDENT_OF_A_FIGURE && content.starts_with('}') {
                text.pop();
                text.extend([" ", content, "\n"]);
            } else {
                text.extend([line, "\n"]);
            }
        }
        Ok(text)
    }
}
