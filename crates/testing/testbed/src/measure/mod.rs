//! `testbed measure`: runs groups of scenarios, stores their results in the docs, and generates the tables of the README and
//! of the page on performance.
//!
//! It builds the profile `dist`, unless `CAIRN` or `--binary` names a binary, and refuses one with uncommitted changes.
//! A group that misses a bar is published with its failures. One that cannot run to its end keeps its earlier results.
//!
//! To publish a new figure, record it with `Bed::record`, `figure` or `bar`, add a group to `groups.rs`, and measure
//! it. To show it on a page, add a row to `tables.rs` and use `--render`.

mod groups;
mod render;
mod results;
mod rounds;
mod tables;

use std::path::{Path, PathBuf};

use clap::builder::PossibleValuesParser;

pub use self::groups::GROUPS;
use self::results::{Measurement, Results};
use self::rounds::Runner;
use crate::error::{Context, Error, Result, ensure};
use crate::report::commit_of;
use crate::scenarios::Options;
use crate::system::{build_cache, job, wait};

/// Measure one commit, and rewrite the figures of the docs
///
/// Run it in a checkout. Without --binary it builds the profile `dist`. The docs are rewritten after each group, and
/// the other groups keep their results.
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// By default all, which takes about 20 minutes a round
    #[arg(value_name = "GROUP", value_parser = PossibleValuesParser::new(GROUPS.iter().map(|group| group.name)))]
    groups: Vec<String>,
    /// Runs of each group. With fewer than 3, the median does not hide an outlier
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// How the binary of --binary was built, as the docs are to say it [default: unknown]
    #[arg(long, value_name = "TEXT")]
    build: Option<String>,
    /// Accept a binary with uncommitted changes, or one that names no commit
    #[arg(long)]
    allow_dirty: bool,
    /// Measure nothing, and only generate the tables from the stored results
    #[arg(long, conflicts_with = "groups")]
    render: bool,
    /// Directory of the docs. The README is in its parent
    #[arg(long, default_value = "docs", value_name = "DIR")]
    docs: PathBuf,
}

pub fn run(arguments: &Arguments, options: &Options, binary: Option<PathBuf>, base_port: Option<u16>) -> Result<()> {
    let docs = &arguments.docs;
    if arguments.render {
        return publish(docs, &Results::read(docs)?);
    }
    // A damaged page is reported now, and not after the first group.
    generate(docs, &Results::read(docs)?)?;
    let (binary, build) = match binary {
        Some(binary) => (binary, arguments.build.as_deref().unwrap_or("unknown")),
        None => (build_dist()?, "dist"),
    };
    let commit = commit_of(&binary)?;
    if !arguments.allow_dirty && (commit.ends_with("-dirty") || commit == "unknown commit") {
        return Err(Error::Usage(format!(
            "the binary is not that of a commit ({commit}): commit, or use --allow-dirty"
        )));
    }

    wait::catch_signals();
    let (runner, mut failed) = (Runner { binary, commit, options, base_port }, Vec::new());
    let is_chosen = |name: &str| arguments.groups.is_empty() || arguments.groups.iter().any(|chosen| chosen == name);
    for group in GROUPS.iter().filter(|group| is_chosen(group.name)) {
        let reports = (1..=arguments.rounds).map(|round| {
            println!("\n{}, round {round} of {}: {}", group.name, arguments.rounds, group.command());
            runner.run(group, round)
        });
        match reports.collect::<Result<Vec<_>>>() {
            Ok(reports) => {
                // A missed bar is published with its figures, because dropping such rounds would bias the results.
                if reports.iter().any(|report| !report.failures.is_empty()) {
                    failed.push(format!("{} (published with its failures)", group.name));
                }
                let mut results = Results::read(docs)?;
                results.0.insert(group.name.to_owned(), Measurement::of(group, build, &reports));
                publish(docs, &results)?;
            }
            Err(Error::Interrupted) => return Err(Error::Interrupted),
            Err(error) => {
                eprintln!("testbed: {}: {error}", group.name);
                failed.push(format!("{} (keeps its earlier results)", group.name));
            }
        }
    }
    ensure(failed.is_empty(), format_args!("failed groups: {}", failed.join(", ")))
}

/// Builds the checkout in the current directory. Returns the binary.
fn build_dist() -> Result<PathBuf> {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| build_cache().join("target"), PathBuf::from);
    let status =
        job::command("scripts/cargo build --profile dist --bin cairn").env("CARGO_TARGET_DIR", &target).status();
    ensure(status.context("name a binary with --binary, or run this in a checkout")?.success(), "the build failed")?;
    Ok(std::path::absolute(target.join("dist/cairn"))?)
}

/// Returns the path and the new text of each file that depends on the results.
fn generate(docs: &Path, results: &Results) -> Result<Vec<(PathBuf, String)>> {
    let mut files = vec![(docs.join(results::FILE), results.to_json()?)];
    for (name, tables) in tables::PAGES {
        let path = docs.join(name);
        let mut page = std::fs::read_to_string(&path).context(path.display())?;
        let failures = (name == tables::PERFORMANCE).then(|| ("failures", render::failures(results)));
        for (part, text) in tables.iter().map(|table| (table.name, render::table(table, results))).chain(failures) {
            page = render::fill(&page, part, &text).context(path.display())?;
        }
        files.push((path, page));
    }
    Ok(files)
}

fn publish(docs: &Path, results: &Results) -> Result<()> {
    generate(docs, results)?
        .into_iter()
        .try_for_each(|(path, text)| std::fs::write(&path, text).context(path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_match_the_stored_results() {
        for (path, text) in generate(Path::new(results::DOCS), &Results::stored()).unwrap() {
            let is_current = std::fs::read_to_string(&path).unwrap() == text;
            assert!(is_current, "{} is out of date: run `make measure ARGS=--render`", path.display());
        }
    }

    #[test]
    fn every_result_has_a_group_and_every_group_has_results_or_is_named_as_unmeasured() {
        let results = Results::stored();
        assert!(results.0.keys().all(|name| GROUPS.iter().any(|group| group.name == name)));
        let page = std::fs::read_to_string(Path::new(results::DOCS).join(tables::PERFORMANCE)).unwrap();
        for group in GROUPS.iter().filter(|group| !results.0.contains_key(group.name)) {
            let names_it = |line: &str| line.contains("not been measured") && line.contains(group.name);
            assert!(page.lines().any(names_it), "{}", group.name);
        }
    }
}
