//! The indexes that a scan may read.

use catalog::{ColumnId, IndexDescriptor, IndexState, StoredExpr, SystemColumn, TableDescriptor};
use functions::Expr;
use functions::inverted::OperatorClass;

use super::implication::implies;
use super::sargs::{Keys, Sarg, conditions_of, plain_column};
use crate::plan::write::{group_column, inverted_classes};
use crate::plan::{JoinKind, Node, Plan, Scan};

/// A scan with the ids of its columns.
#[derive(Clone, Copy)]
pub struct TableScan<'p> {
    pub scan: &'p Scan,
    pub ids: &'p [usize],
}

/// An index that a scan can read for the rows that meet its predicate.
pub struct Candidate<'p> {
    pub index: &'p IndexDescriptor,
    /// Recognises its key parts in the conditions of the scan.
    pub keys: Keys<'p>,
    /// The predicate of a partial index.
    pub predicate: Option<Expr>,
    /// For an inverted index, the operator class of each key part. Empty for an ordered index.
    pub classes: Vec<OperatorClass>,
    /// See [`group_column`].
    pub group: Option<ColumnId>,
}

impl<'p> TableScan<'p> {
    pub fn of(plan: &'p Plan) -> Option<TableScan<'p>> {
        plan.node.scan().map(|scan| TableScan { scan, ids: &plan.ids })
    }

    pub fn conditions(self) -> &'p [Expr] {
        self.scan.filter.as_ref().map_or(&[], conditions_of)
    }

    /// Recognises the plain columns of the scan.
    pub fn keys(self) -> Keys<'p> {
        Keys::new(&self.scan.table, &self.scan.columns, self.ids)
    }

    /// Recognises the key parts of an index.
    pub fn keys_of(self, index: &'p IndexDescriptor) -> Keys<'p> {
        let limits = self.scan.key_limits.iter().find(|(id, _)| *id == index.id).map(|(_, limits)| limits);
        let mut keys = self.keys().with_expressions(&index.expressions).with_limits(limits);
        if index.columns.iter().any(|part| part.collation.is_some())
            && inverted_classes(&self.scan.table, index).is_empty()
        {
            keys = keys.with_collations(&index.columns);
        }
        keys.with_range_parts(self.scan.table.range_parts(index))
            .with_spatial_parts(self.scan.table.spatial_parts(index))
    }

    /// The indexes of any kind that the scan may read for the rows that meet `conditions`. A partial index is one only if
    /// these imply its predicate.
    pub fn candidates_given(self, conditions: &'p [Expr]) -> impl Iterator<Item = Candidate<'p>> {
        self.candidates_if(move |predicate| predicate.is_none_or(|predicate| implies(conditions, predicate)))
    }

    /// The readable indexes whose predicate, or lack of one, passes a test.
    pub fn candidates_if(self, accepts: impl Fn(Option<&Expr>) -> bool) -> impl Iterator<Item = Candidate<'p>> {
        let readable = |index: &&IndexDescriptor| {
            index.state == IndexState::Public && index.is_stored_as_declared() && !index.is_withdrawn()
        };
        self.scan.table.indexes.iter().filter(readable).filter_map(move |index| {
            let predicate = match &index.predicate {
                None => None,
                Some(stored) => Some(self.keys().bind(stored)?),
            };
            if !accepts(predicate.as_ref()) {
                return None;
            }
            let keys = self.keys_of(index);
            // An exclusion constraint that begins with a shape has the keys of an inverted index on it.
            let classes = match self.scan.table.spatial_parts(index).first() {
                Some(first) if *first == index.columns[0].column => vec![OperatorClass::Spatial],
                _ => inverted_classes(&self.scan.table, index),
            };
            let group = group_column(&self.scan.table, index);
            keys.is_searchable(&index.columns).then_some(Candidate { index, keys, predicate, classes, group })
        })
    }

    /// The candidates that have one entry for each row, in key order.
    pub fn ordered_candidates(self) -> impl Iterator<Item = Candidate<'p>> {
        self.candidates_given(self.conditions()).filter(|candidate| candidate.classes.is_empty())
    }

    /// The ordered candidates in which no two rows of the snapshot have equal keys.
    pub fn unique_candidates(self) -> impl Iterator<Item = Candidate<'p>> {
        let table = &self.scan.table;
        self.ordered_candidates().filter(move |it| is_unique(it.index) && !table.is_newer_constraint(it.index.oid))
    }

    /// Whether the filter fixes each key part of a unique index, so that at most one row passes.
    pub fn is_single_row(self) -> bool {
        self.unique_candidates().any(|candidate| {
            let sargs = candidate.keys.sargs(self.conditions(), 0);
            candidate.index.columns.iter().all(|part| value_of(&sargs, part.column).is_some())
        })
    }
}

/// Whether no two entries have equal keys. A deferrable constraint may be violated until the transaction commits.
pub fn is_unique(index: &IndexDescriptor) -> bool {
    index.unique && !index.deferrable
}

/// Whether a table column is a key of the whole table.
pub fn is_key(table: &TableDescriptor, column: ColumnId) -> bool {
    let on_column = |index: &IndexDescriptor| matches!(&index.columns[..], [part] if part.column == column);
    column == SystemColumn::Ctid.id()
        || table.indexes.iter().any(|index| is_unique(index) && index.predicate.is_none() && on_column(index))
}

/// Whether a column comes unchanged from a table that has an index on it, and conditions on it reach that table. Any column of
/// a table with partitions or children counts, because these have bounds and indexes of their own and are not known yet.
pub fn is_indexed(plan: &Plan, id: usize) -> bool {
    let own = plan.own_position(id);
    let is_among = |keys: &[Expr]| keys.iter().any(|key| plain_column(key) == Some(id));
    match &plan.node {
        Node::Scan(scan) => own.is_some_and(|position| {
            let column = scan.columns[position];
            column == SystemColumn::Ctid.id()
                || scan.table.may_have_children()
                || scan.table.indexes.iter().filter(|index| index.state == IndexState::Public).any(|index| {
                    index.columns.iter().any(|part| part.column == column)
                        || index.expressions.iter().flat_map(StoredExpr::columns).any(|read| read == column)
                })
        }),
        Node::Filter { input, .. }
        | Node::Barrier { input }
        | Node::Sort { input, limit: None, .. }
        | Node::InitPlan { body: input, .. } => is_indexed(input, id),
        Node::Project { input, exprs } | Node::Aggregate { input, keys: exprs, .. } => {
            own.and_then(|position| plain_column(exprs.get(position)?)).is_some_and(|id| is_indexed(input, id))
        }
        Node::Append(append) => own
            .is_some_and(|position| append.inputs.iter().any(|input| is_indexed(input, input.outputs()[position].id))),
        Node::SetOperation { left, .. } => own.is_some_and(|position| is_indexed(left, left.outputs()[position].id)),
        Node::Distinct { input, on, .. } => on.as_deref().is_none_or(is_among) && is_indexed(input, id),
        Node::Window { input, calls, .. } => {
            calls.iter().all(|call| is_among(&call.partition_by)) && is_indexed(input, id)
        }
        Node::Apply(apply) => is_indexed(&apply.outer, id),
        Node::Join(join) => join.kind != JoinKind::Full && (is_indexed(&join.right, id) || is_indexed(&join.left, id)),
        _ => false,
    }
}

pub(super) fn value_of(sargs: &[Sarg], column: ColumnId) -> Option<&Expr> {
    sargs.iter().filter(|sarg| sarg.column == column).find_map(Sarg::value)
}
