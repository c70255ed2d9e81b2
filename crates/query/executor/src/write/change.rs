//! The unit of work of the write pipeline.

use std::sync::Arc;

use catalog::TriggerEvent;
use keyspace::Key;
use types::{Datum, Row};

use super::column_mask::ColumnMask;
use super::plan::{IndexPlan, WritePlan};

/// The insertion, update or deletion of one table row.
pub(super) struct Change {
    /// The table whose row layout `old` and `new` have. Routing replaces it by a partition.
    pub plan: Arc<WritePlan>,
    /// `None` for an insertion. The row is locked.
    pub old: Option<Row>,
    /// `None` for a deletion.
    pub new: Option<Row>,
    /// The columns in which the new row of an update may differ from the old one. All columns for other changes.
    pub touched: ColumnMask,
    /// The key of `old` in the primary index, if it has been encoded already.
    pub old_key: Option<Key>,
    /// Further values that RETURNING can refer to.
    pub rest: Row,
    /// It is one half of an update that moves a row to another partition.
    pub is_move: bool,
    /// It is the deleting half of a move, and was stored before the triggers of the other half ran.
    pub is_stored: bool,
    /// For the deleting half of a move, the row that the other half inserts, in the layout of `plan`.
    pub moved_to: Option<Row>,
}

impl Change {
    pub fn new(plan: &Arc<WritePlan>, old: Option<Row>, new: Option<Row>) -> Change {
        Change {
            plan: plan.clone(),
            old,
            new,
            touched: ColumnMask::ALL,
            old_key: None,
            rest: Row::new(),
            is_move: false,
            is_stored: false,
            moved_to: None,
        }
    }

    /// The event for which row triggers fire.
    pub fn event(&self) -> TriggerEvent {
        match (&self.old, &self.new) {
            (None, _) => TriggerEvent::Insert,
            (Some(_), Some(_)) => TriggerEvent::Update,
            (Some(_), None) => TriggerEvent::Delete,
        }
    }

    /// Whether it counts as a row of the statement's result. A moved row counts once.
    pub fn is_reported(&self) -> bool {
        !self.is_move || self.new.is_some()
    }

    /// The old and the new row of an update.
    pub fn pair(&self) -> Option<(&Row, &Row)> {
        self.old.as_ref().zip(self.new.as_ref())
    }

    /// Whether the row may have other entries in the index than before.
    #[inline]
    pub fn affects(&self, index: &IndexPlan) -> bool {
        self.touched.may_overlap(index.mask) && self.pair().is_none_or(|(old, new)| differ(old, new, &index.columns))
    }
}

/// Whether two rows differ in one of `columns`. Values that are equal but not identical, like `1.0` and `1.00`, differ.
pub(super) fn differ(old: &Row, new: &Row, columns: &[usize]) -> bool {
    columns.iter().any(|column| !old[*column].is_identical(&new[*column]))
}

/// A copy of `row` with `values` at the positions `columns`.
pub(super) fn assign(row: &[Datum], columns: impl IntoIterator<Item = usize>, values: Row) -> Row {
    let mut new = row.to_vec();
    for (column, value) in columns.into_iter().zip(values) {
        new[column] = value;
    }
    new
}

/// For each reported change, the values of [`planner::plan::write::LocationColumns::versions`].
pub(super) fn versions(root: &Arc<WritePlan>, changes: &[Change]) -> Vec<Row> {
    let table_oid = |change: &Change, row: &Option<Row>| {
        if row.is_some() { Datum::Oid(change.plan.table.oid.0) } else { Datum::Null }
    };
    let of_change = |(position, change): (usize, &Change)| {
        // The deleting half of a move precedes the inserting one.
        let before = &changes[position - usize::from(change.is_move)];
        let mut values = vec![table_oid(before, &before.old), table_oid(change, &change.new)];
        values.extend(before.old.iter().flat_map(|old| before.plan.to_ancestor(root, old.clone())));
        values.resize(2 + root.width, Datum::Null);
        values
    };
    changes.iter().enumerate().filter(|(_, change)| change.is_reported()).map(of_change).collect()
}
