//! `cairn status`: a summary, then the nodes and ranges as one node knows them. It works without a quorum.

use serde_json::Value;

use crate::connect::HttpTarget;
use crate::listing::{self, Format};
use crate::verb::Failure;

/// The most ranges in the table. Those without a quorum come first.
const RANGES_MAX: usize = 20;

/// Report whether the cluster is healthy, and how many nodes it can lose
///
/// Exits with 1 if no node responds, any range has no quorum, or a health check finds a problem. On a secure node it logs in
/// like `cairn sql`, or with the node's own certificate from --certs-dir.
#[derive(clap::Args)]
pub struct Arguments {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Exit with 0 if every range has a quorum, even if a health check fails
    #[arg(long)]
    quorum_only: bool,
    #[command(flatten)]
    target: HttpTarget,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let body = crate::verb::block_on(arguments.target.get("/status.json"))?;
    let status: Value = serde_json::from_str(&body)?;
    match arguments.format {
        Format::Json => println!("{body}"),
        Format::Table => print_tables(&status),
    }
    let problems = status["problems"].as_array().into_iter().flatten();
    let mut failing: Vec<&str> = problems.filter_map(|problem| problem["check"].as_str()).collect();
    failing.dedup();
    failing.extend((status["has_timestamps"] == false).then_some("timestamps"));
    match status["has_quorum"].as_bool() {
        Some(false) => Err(Failure::new("the cluster, or a part of it, has no quorum")),
        _ if !failing.is_empty() && !arguments.quorum_only => {
            Err(Failure::new(format!("health checks fail: {}", failing.join(", "))))
        }
        // Older nodes do not report it.
        Some(true) | None => Ok(()),
    }
}

fn print_tables(status: &Value) {
    println!("{}", status["summary"].as_str().unwrap_or("The node gave no summary."));
    for warning in status["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        println!("Warning: {warning}");
    }
    if let Some(history) = status["history"].as_str() {
        println!("{history}");
    }
    if let Some(problems) = status["problems"].as_array().filter(|problems| !problems.is_empty()) {
        println!("\nProblems\n{}", render(problems));
        println!("`cairn job ls` has the errors of jobs, and the page \"On call\" of the manual says what to do.");
    }
    for (title, list, rows_max) in [("Nodes", &status["nodes"], usize::MAX), ("Ranges", &status["ranges"], RANGES_MAX)]
    {
        let Some(rows) = list.as_array().filter(|rows| !rows.is_empty()) else { continue };
        let (shown, omitted) = rows.split_at(rows.len().min(rows_max));
        println!("\n{title}\n{}", render(shown));
        if !omitted.is_empty() {
            println!("{} more are listed by `cairn range ls` and --format json.", omitted.len());
        }
    }
}

fn render(rows: &[Value]) -> String {
    let header: Vec<String> = rows[0].as_object().map(|row| row.keys().cloned().collect()).unwrap_or_default();
    let cells: Vec<Vec<Option<String>>> = rows
        .iter()
        .map(|row| {
            header
                .iter()
                .map(|name| match &row[name] {
                    Value::Null => None,
                    Value::String(text) => Some(text.clone()),
                    other => Some(other.to_string()),
                })
                .collect()
        })
        .collect();
    listing::render(&header, &cells)
}
