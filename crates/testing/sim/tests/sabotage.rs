//! Applies each mutation of docs/internals/sabotage.md in turn and tries seeds until the simulator detects it.
//! Runs with `scripts/cargo test --release -p sim --features sabotage --test all sabotage::`.
//! `CAIRN_GUARDS=skip_sync,forget_votes` tries only these, also if they are marked "no".
//!
//! Some mutations need a particular situation:
//!
//! * `apply_only_after_a_message`, `learn_removals_from_old_peers` and `learn_addresses_from_the_leader` need the long
//!   outage at the end of a seed. The first needs four nodes, and the second five.
//! * `lead_while_slow` and `oracle_waits_for_the_engine` need the slowdown before that outage.
//! * `resolve_beside_any_record` and `stage_before_validating` need `txn_expires_before_its_decision`, and
//!   `defer_without_registration` needs `deferred_command_lingers`.
//! * `forget_votes` needs the fault `ForgottenVote`, and `read_without_quorum` the fault `DeafLeader`.
//! * `lead_before_applied` needs followers that learn the commit index late (`commit_index_withheld`).
//! * `forget_the_commit_index` needs the fault `LonelyReboot`, or a power failure of all nodes, after a membership
//!   change.
//! * `commit_below_what_was_seen` needs a foreign key check (`families`), and `stage_an_older_attempt` blind writes
//!   (`notices`). Otherwise the timestamp cache prevents the anomaly by itself.
//!
//! Replacing `<=` by `<` in version lookups is not listed, since no reader has the timestamp of another transaction's
//! version.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use sim::workload::Kind;
use sim::{SimOptions, simulate};

/// The seeds within which a mutation marked "yes" must be detected. Needing more means that the simulator has become weaker.
const SEEDS_USUALLY: u64 = 50;
/// The same for "rarely".
const SEEDS_RARELY: u64 = 500;

/// A row of docs/internals/sabotage.md.
#[derive(Debug)]
struct Row {
    guard: &'static str,
    /// The seeds within which the simulator must detect the mutation, if it is expected to.
    seeds: Option<u64>,
    /// The workloads to run instead of the seed's own choice.
    workloads: Option<Vec<Kind>>,
}

fn listed() -> Vec<Row> {
    let text = fs::read_to_string("../../../docs/internals/sabotage.md").unwrap();
    let row = |line: &str| {
        let mut cells = line.strip_prefix("| `")?.split('|').map(str::trim);
        let guard: &'static str = cells.next()?.trim_end_matches('`').to_owned().leak();
        let simulator = cells.next()?;
        let (verdict, workload) = simulator.split_once(", with ").unwrap_or((simulator, ""));
        let seeds = match verdict {
            "yes" => Some(SEEDS_USUALLY),
            "rarely" => Some(SEEDS_RARELY),
            "no" => None,
            other => panic!("{guard} is marked {other:?}"),
        };
        let workloads = (!workload.is_empty()).then(|| workload.split(',').map(|name| name.parse().unwrap()).collect());
        Some(Row { guard, seeds, workloads })
    };
    text.lines().filter_map(row).collect()
}

#[test]
fn every_listed_mutation_is_detected() {
    let only = std::env::var("CAIRN_GUARDS").unwrap_or_default();
    let chosen =
        |row: &Row| if only.is_empty() { row.seeds.is_some() } else { only.split(',').any(|guard| guard == row.guard) };
    let missed: Vec<Row> = listed().into_iter().filter(chosen).filter(|row| !is_found(row)).collect();
    assert!(missed.is_empty(), "these mutations were not detected: {missed:?}");
}

fn is_found(row: &Row) -> bool {
    (1..=row.seeds.unwrap_or(SEEDS_USUALLY)).any(|seed| {
        let (sabotage, workloads) = (Some(row.guard), row.workloads.clone());
        let report = simulate(&SimOptions { sabotage, workloads, ..SimOptions::new(seed) });
        let Some(violation) = report.violations.first() else { return false };
        let (guard, what) = (row.guard, violation.to_string());
        eprintln!("{guard}, seed {seed}: {}", what.lines().next().unwrap_or_default());
        true
    })
}

#[test]
fn the_table_lists_exactly_the_mutations_in_the_code() {
    let mut in_the_code = BTreeSet::new();
    let layers = fs::read_dir("../..").unwrap();
    for crate_folder in layers.flat_map(|layer| fs::read_dir(layer.unwrap().path()).unwrap()) {
        let folder = crate_folder.unwrap().path();
        if !["env", "sim", "cairn"].iter().any(|name| folder.ends_with(name)) {
            collect(&folder.join("src"), &mut in_the_code);
        }
    }
    let listed: BTreeSet<String> = listed().into_iter().map(|row| row.guard.to_owned()).collect();
    assert_eq!(listed, in_the_code);
    assert!(listed.len() >= 30);
}

fn collect(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let names = text.split("env::sabotage(\"").skip(1).filter_map(|rest| rest.split_once('"'));
            found.extend(names.map(|(name, _)| name.to_owned()));
        }
    }
}

#[test]
fn there_is_no_violation_without_a_mutation() {
    for seed in 1..4 {
        assert_eq!(simulate(&SimOptions::new(seed)).violations, []);
    }
}
