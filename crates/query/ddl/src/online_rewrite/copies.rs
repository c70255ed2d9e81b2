//! Decides whether the rows that a rewrite has copied so far are valid under a target that was planned later.
//!
//! A copy has the same values as its row in the columns that the rewrite keeps. So whatever a schema change has established for
//! those columns of the rows holds for the copies too. Everything else must be as it was.

use std::collections::BTreeSet;

use catalog::{
    CheckDescriptor, ColumnDescriptor, ColumnId, IndexDescriptor, StoredExpr, TableDescriptor, TableRewrite,
};
use keyspace::IndexId;
use types::Oid;

use crate::editor::rewrites::PlannedRewrite;

pub struct Copies<'a> {
    pub rewrite: &'a TableRewrite,
    /// The table before and after the schema change.
    pub then: &'a TableDescriptor,
    pub now: &'a TableDescriptor,
}

impl Copies<'_> {
    /// The planned target on the storage of the copies, or `None` if they would not fit it.
    pub fn fit(&self, planned: PlannedRewrite) -> Option<TableDescriptor> {
        let filled = &self.rewrite.target;
        let mut target = TableDescriptor {
            kind: filled.kind.clone(),
            next_index: planned.target.next_index.max(filled.next_index),
            ..TableDescriptor::clone(&planned.target)
        };
        let ids: BTreeSet<ColumnId> = target.columns.iter().map(|column| column.id).collect();
        let fits = self.converts_alike(&planned.values)
            && ids.len() == target.columns.len()
            && filled.columns.iter().all(|column| ids.contains(&column.id))
            && target.columns.iter().all(|column| self.have_column(column))
            && target.checks.iter().all(|check| self.satisfy(check, &target));
        if !fits {
            return None;
        }
        for column in target.columns.iter_mut().filter(|column| !column.dropped) {
            // The copies that predate a column lack it, as their rows do.
            column.missing = filled.column(column.id).or(self.now.column(column.id))?.missing.clone();
        }
        let mut unused: Vec<&IndexDescriptor> = filled.indexes.iter().collect();
        for index in &mut target.indexes {
            let position = unused.iter().position(|old| entries_of(old) == entries_of(index))?;
            index.id = unused.remove(position).id;
        }
        Some(target)
    }

    /// True if the same columns are computed from the same ones. The expressions may differ in constants such as `now()`.
    fn converts_alike(&self, values: &[(ColumnId, StoredExpr)]) -> bool {
        let inputs = |values: &[(ColumnId, StoredExpr)]| -> Vec<(ColumnId, Vec<ColumnId>)> {
            values.iter().map(|(id, value)| (*id, value.columns())).collect()
        };
        let keeps_type = |id: &ColumnId| self.then.column(*id).map(|it| it.ty) == self.now.column(*id).map(|it| it.ty);
        let known = inputs(&self.rewrite.values);
        known == inputs(values) && known.iter().flat_map(|(_, inputs)| inputs).all(keeps_type)
    }

    /// True if the copies hold valid values of a column of the target.
    fn have_column(&self, column: &ColumnDescriptor) -> bool {
        let in_rows = self.now.column(column.id);
        let has_no_nulls = !column.not_null || self.is_kept(column) && in_rows.is_some_and(|it| it.not_null);
        let Some(old) = self.rewrite.target.column(column.id) else {
            return self.then.column(column.id).is_none() && self.is_kept(column) && has_no_nulls;
        };
        let is_unchanged = definition_of(old) == definition_of(column) && old.generated == column.generated;
        let was_kept = !old.dropped && (old.is_virtual || old.generated.is_none());
        // A change of type keeps the stored values, but a `timestamp` would have to be converted when it is read.
        let has_new_form = in_rows.is_some_and(|it| it.was_timestamp && it.ty != old.ty);
        let follows_rows = was_kept && self.is_kept(column) && !has_new_form;
        column.dropped && in_rows.is_some_and(|it| it.dropped)
            || (is_unchanged || follows_rows) && (old.not_null || has_no_nulls)
    }

    /// True if a column of the target has the values of the rows.
    fn is_kept(&self, column: &ColumnDescriptor) -> bool {
        self.rewrite.values.iter().all(|(id, _)| *id != column.id)
            && self.now.column(column.id).is_some_and(|in_rows| {
                let generated = in_rows.generated.as_ref().filter(|_| in_rows.is_virtual);
                definition_of(in_rows) == definition_of(column) && column.generated.as_ref() == generated
            })
    }

    fn satisfy(&self, check: &CheckDescriptor, target: &TableDescriptor) -> bool {
        let is_validated_in = |table: &TableDescriptor| {
            table.checks.iter().any(|known| known.validated && known.condition == check.condition)
        };
        let is_kept = |id: &ColumnId| target.column(*id).is_some_and(|column| self.is_kept(column));
        !check.validated
            || is_validated_in(&self.rewrite.target)
            || is_validated_in(self.now) && check.columns.iter().all(is_kept)
    }
}

/// The parts of a column that decide how its values are stored.
fn definition_of(column: &ColumnDescriptor) -> impl PartialEq + use<> {
    (column.ty, column.domain, column.collation, column.is_virtual, column.hidden, column.dropped)
}

/// An index without the parts that do not decide its entries. Each dry run gives a new index another id.
fn entries_of(index: &IndexDescriptor) -> IndexDescriptor {
    IndexDescriptor {
        id: if index.id == IndexId::PRIMARY { index.id } else { IndexId(0) },
        oid: Oid(0),
        name: String::new(),
        constraint: None,
        parent: None,
        statistics_targets: Vec::new(),
        clustered: false,
        marked_invalid: false,
        marked_unready: false,
        ..index.clone()
    }
}
