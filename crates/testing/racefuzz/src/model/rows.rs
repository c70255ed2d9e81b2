//! Compares the rows that statements have returned, and the final tables, with the acknowledged writes.

use std::collections::{BTreeMap, BTreeSet};

use super::product::Product;
use super::snapshot::{ExpectedRow, Snapshot, Visible, satisfies, written_version};
use super::timeline::{Timeline, Transaction};
use crate::history::{Interval, Row, number, show};
use crate::script::{Access, Effect, Isolation, Target};
use crate::violation::{Symptom, Violation};

pub fn check(timeline: &Timeline, product: Product) -> Vec<Violation> {
    let mut violations = Vec::from_iter(find_lost_update(timeline));
    for transaction in timeline.transactions() {
        let observations: Vec<Observation> = (0..transaction.operations.len())
            .filter_map(|at| Observation::new(timeline, transaction, at, product))
            .collect();
        violations
            .extend(observations.iter().filter_map(|it| Some(Symptom::WrongRows.at(it.event, it.check().err()?))));
        violations.extend(find_unrepeatable_read(&observations));
    }
    violations.extend(check_contents(timeline));
    violations
}

fn find_lost_update(timeline: &Timeline) -> Option<Violation> {
    let mut writers = BTreeMap::new();
    for operation in timeline.committed().flat_map(|transaction| &transaction.operations) {
        let Effect::Rows(access, _) = operation.effect else { continue };
        for (id, version) in operation.rows.iter().filter_map(|row| written_version(access, row)) {
            if let Some(other) = writers.insert((id, version), operation.event) {
                let detail = format!("step {other} has also written version {version} of row {id}");
                return Some(Symptom::LostUpdate.at(operation.event, detail));
            }
        }
    }
    None
}

/// Above READ COMMITTED, one snapshot must explain all queries of a transaction. Its own DDL may show it newer rows.
fn find_unrepeatable_read(observations: &[Observation]) -> Option<Violation> {
    let reads: Vec<_> = observations.iter().filter(|it| *it.access == Access::Read).collect();
    let [_, .., last] = reads[..] else { return None };
    if last.transaction.level == Isolation::ReadCommitted || last.transaction.changes_schema() {
        return None;
    }
    let cuts = last.timeline.cuts(last.transaction, last.window);
    let is_repeatable = cuts.iter().any(|cut| reads.iter().all(|read| read.check_read(cut).is_ok()));
    (!is_repeatable).then(|| Symptom::WrongRows.at(last.event, "the transaction's queries have no common snapshot"))
}

fn check_contents(timeline: &Timeline) -> Vec<Violation> {
    let mut tables: BTreeMap<usize, (usize, Vec<Row>)> = BTreeMap::new();
    for operation in timeline.committed().flat_map(|transaction| &transaction.operations) {
        // A table that has vanished has no final query, but it has writes.
        let (table, rows) = match operation.effect {
            Effect::Contents(table) => (*table, operation.rows),
            Effect::Rows(_, target) => (target.table, &[][..]),
            _ => continue,
        };
        let (event, contents) = tables.entry(table).or_default();
        *event = operation.event.max(*event);
        contents.extend_from_slice(rows);
    }
    let visible: Vec<Visible> = timeline.committed().flat_map(|it| Visible::prefix(it, it.operations.len())).collect();
    let check = |(table, (event, rows)): (usize, (usize, Vec<Row>))| {
        let snapshot = Snapshot::new(timeline, table, &visible, usize::MAX);
        let detail = compare(&rows, &Access::Read, &[snapshot], |row| row.is_certain).err()?;
        Some(Symptom::WrongRows.at(event, format!("at the end, {detail}")))
    };
    tables.into_iter().filter_map(check).collect()
}

/// Each row must come from one of the snapshots, and a row that all of them require must be returned.
fn compare(
    rows: &[Row],
    access: &Access,
    snapshots: &[Snapshot],
    is_required: impl Fn(&ExpectedRow) -> bool,
) -> Result<(), String> {
    let mut returned = BTreeSet::new();
    for row in rows {
        if !returned.insert(number(row, "id")) {
            return Err(format!("{} is returned twice", show(row)));
        }
        any_ok(snapshots.iter().map(|snapshot| snapshot.explain(access, row)))?;
    }
    for (id, row) in snapshots.iter().take(1).flat_map(|snapshot| &snapshot.rows) {
        // A statement may take a row for deleted if its primary key changes meanwhile.
        let stays = |other: &ExpectedRow| is_required(other) && other.latest().get("k") == row.latest().get("k");
        if !returned.contains(&Some(*id)) && snapshots.iter().all(|snapshot| snapshot.rows.get(id).is_some_and(stays)) {
            return Err(format!("{} is missing", show(row.latest())));
        }
    }
    Ok(())
}

/// Succeeds if one result does, and returns the first error otherwise.
fn any_ok(mut results: impl Iterator<Item = Result<(), String>>) -> Result<(), String> {
    let first = results.next().expect("some snapshot is possible at any time");
    first.or_else(|error| results.find(Result::is_ok).unwrap_or(Err(error)))
}

/// A statement that has returned rows of a table.
struct Observation<'h> {
    timeline: &'h Timeline<'h>,
    transaction: &'h Transaction<'h>,
    /// Its position in the transaction.
    index: usize,
    event: usize,
    access: &'h Access,
    target: &'h Target,
    rows: &'h [Row],
    /// When its snapshot was taken.
    window: Interval,
    is_exhaustive: bool,
}

impl<'h> Observation<'h> {
    fn new(timeline: &'h Timeline, transaction: &'h Transaction, index: usize, product: Product) -> Option<Self> {
        let operation = &transaction.operations[index];
        let Effect::Rows(access, target) = operation.effect else { return None };
        let mut window = operation.time;
        if transaction.level != Isolation::ReadCommitted {
            window.start = transaction.start;
        }
        let may_hide_rows = |other: &Transaction| {
            let overlaps = other.commit.is_some_and(|commit| !commit.precedes(window) && !window.precedes(commit));
            product.hides_rewritten_rows() && other.session != transaction.session && overlaps && other.changes_schema()
        };
        let is_exhaustive = target.is_exhaustive && !timeline.transactions().any(may_hide_rows);
        let (event, rows) = (operation.event, operation.rows);
        Some(Observation { timeline, transaction, index, event, access, target, rows, window, is_exhaustive })
    }

    fn check(&self) -> Result<(), String> {
        let returns_old_values = !matches!(self.access, Access::Write(_));
        if let Some(row) = self.rows.iter().find(|row| returns_old_values && !satisfies(row, self.target)) {
            return Err(format!("{} does not satisfy the condition", show(row)));
        }
        let cuts = self.timeline.cuts(self.transaction, self.window);
        if *self.access == Access::Read {
            return any_ok(cuts.iter().map(|cut| self.check_read(cut)));
        }
        // A statement that waits for a row continues with a newer version of it.
        self.compare(&cuts.iter().map(|cut| self.snapshot(cut)).collect::<Vec<_>>())
    }

    fn check_read(&self, cut: &[&'h Transaction<'h>]) -> Result<(), String> {
        self.compare(&[self.snapshot(cut)])
    }

    fn compare(&self, snapshots: &[Snapshot]) -> Result<(), String> {
        let is_required =
            |row: &ExpectedRow| self.is_exhaustive && row.is_certain && !row.may_be_detached && row.is_in(self.target);
        compare(self.rows, self.access, snapshots, is_required)
    }

    fn snapshot(&self, cut: &[&'h Transaction<'h>]) -> Snapshot<'h> {
        let committed = cut.iter().flat_map(|other| Visible::prefix(other, other.operations.len()));
        let visible: Vec<Visible> = committed.chain(Visible::prefix(self.transaction, self.index)).collect();
        Snapshot::new(self.timeline, self.target.table, &visible, self.window.end)
    }
}
