//! Chooses the part of the child table in which to look for the rows that reference some parent keys.
//!
//! This is not a query: it compares in the parent's types and collations, and reads the latest state at every isolation level.

use std::collections::BTreeSet;

use bytes::Bytes;
use catalog::{ColumnId, IndexState};
use functions::Expr;
use keyspace::Span;
use planner::optimise::implies;
use planner::plan::Scan;
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::keys::KeyColumn;
use types::{KeyFidelity, Row, SqlType, operators};

use super::key::equal_value;
use crate::Context;
use crate::row_format::IndexFormat;
use crate::scan::Reader;
use crate::spans::{disjoint, listed_buckets};
use crate::write::plan::ForeignKey;

/// Without statistics, the first column of a key is assumed to have this many values, and each later one a multiple.
const ASSUMED_VALUES: f64 = 10.0;

/// An index whose key begins with some of the referencing columns. With none, it is the whole table.
pub(super) struct ChildAccess<'k> {
    key: &'k ForeignKey,
    /// The position of the index in the table's format.
    pub number: usize,
    /// The position in the foreign key of each of those leading columns.
    prefix: Vec<usize>,
}

impl<'k> ChildAccess<'k> {
    /// The first index that begins with all the columns, or else the one whose prefix has the most different values.
    pub fn choose(ctx: &Context, key: &'k ForeignKey) -> ChildAccess<'k> {
        let mut best = ChildAccess { key, number: 0, prefix: Vec::new() };
        let changed = ctx.changed_catalog();
        let current = changed.as_ref().and_then(|catalog| catalog.table(key.child.table().oid));
        for (number, index) in key.child.format.indexes.iter().enumerate() {
            // A nested statement has dropped the index, so later ones have not maintained it.
            if current.is_some_and(|table| table.index(index.id).is_none()) {
                continue;
            }
            let access = ChildAccess { key, number, prefix: searchable_prefix(ctx, key, index) };
            if access.is_exact() {
                return access;
            }
            if !access.prefix.is_empty() && access.distinct_values(ctx) > best.distinct_values(ctx) {
                best = access;
            }
        }
        best
    }

    pub fn index(&self) -> &'k IndexFormat {
        &self.key.child.format.indexes[self.number]
    }

    /// Whether the spans cover all referencing columns, so that their entries need no filter.
    pub fn is_exact(&self) -> bool {
        (0..self.key.child.columns.len()).all(|at| self.prefix.contains(&at))
    }

    fn distinct_values(&self, ctx: &Context) -> f64 {
        let table = self.key.child.table();
        let statistics = ctx.shared.host.session().and_then(|session| session.statistics(table));
        let known = |at: usize| {
            let column = statistics.as_ref()?.column(table.column(self.key.descriptor.columns[at])?)?;
            Some(column.distinct).filter(|distinct| *distinct > 0.0)
        };
        self.prefix.iter().map(|at| known(*at).unwrap_or(ASSUMED_VALUES * (at + 1) as f64)).product()
    }

    /// The leading key values of the children of each parent key that can have some. `None` for the whole table.
    pub fn leading_values(&self, ctx: &Context, parent_keys: &[&Row]) -> Option<Vec<Row>> {
        let key = self.key;
        let leading = |values: &&Row| {
            let child_value = |at: &usize| equal_value(ctx, &values[*at], key.parent.types[*at], key.child.types[*at]);
            self.prefix.iter().map(child_value).collect::<Option<Row>>()
        };
        (!self.prefix.is_empty()).then(|| parent_keys.iter().filter_map(leading).collect())
    }

    /// Disjoint spans for [`ChildAccess::leading_values`]. Those of an exact search are in the order of the parents. `spec` is that
    /// of the search.
    pub async fn spans(&self, ctx: &Context, keys: Option<Vec<Row>>, spec: ScanSpec) -> SqlResult<Vec<Span>> {
        let (index, Some(keys)) = (self.index(), keys) else { return Ok(vec![self.index().span()]) };
        let (listed, mut spans) = (listed_buckets(ctx, index, &keys, spec).await?, Vec::new());
        for (number, leading) in keys.iter().enumerate() {
            let prefixes = match listed.get(number) {
                Some(buckets) => buckets.iter().map(|bucket| index.prefix_in(*bucket, leading)).collect(),
                None => index.prefixes_of(leading),
            };
            spans.extend(prefixes?.into_iter().map(|prefix| Span::prefix(prefix.into())));
        }
        if !self.is_exact() {
            return Ok(disjoint(spans));
        }
        // Different parent keys can be equal in the child's types, as `a` and `A` are in `citext`.
        if spans.len() > 1 {
            let mut starts = BTreeSet::new();
            spans.retain(|span| starts.insert(span.start.clone()));
        }
        Ok(spans)
    }

    /// A program with which ranges leave out rows of the primary index that cannot be children, and send the references of
    /// the others.
    pub async fn program(&self, ctx: &Context, parent_keys: &[&Row]) -> SqlResult<Option<Bytes>> {
        let (key, span) = (self.key, self.index().span());
        let mut others = (0..key.child.columns.len()).rev().filter(|at| !self.prefix.contains(at));
        let Some(filter) = others.find_map(|at| self.is_among(ctx, at, parent_keys)) else { return Ok(None) };
        if !self.index().is_primary() || ctx.txn().writes().has_own_writes(ctx.snapshot().with_own_writes(), &span) {
            return Ok(None);
        }
        let mut reader = Reader::new(ctx, &Scan::new(key.child.table().clone(), key.descriptor.columns.clone()))?;
        reader.push_down(ctx, &filter, false);
        Ok(reader.program(ctx, std::slice::from_ref(&span)))
    }

    /// The condition that column number `at` of a reference equals that of one of the parents.
    fn is_among(&self, ctx: &Context, at: usize, parent_keys: &[&Row]) -> Option<Expr> {
        let (child, parent) = (self.key.child.types[at], self.key.parent.types[at]);
        if merges_values(ctx, self.key, at) || !parent.collation.is_deterministic() {
            return None;
        }
        let ty = child.base();
        let equals = operators::by_name("=").iter().find(|it| it.left == Some(ty.oid) && it.right == ty.oid)?.function;
        let values = parent_keys.iter().filter_map(|values| equal_value(ctx, &values[at], parent, child));
        let list: Vec<Expr> = values.map(|value| Expr::Const { value, ty }).collect();
        (!list.is_empty()).then(|| Expr::InList {
            left: Box::new(Expr::Column { index: at, ty }),
            list,
            equals,
            negated: false,
        })
    }
}

/// The positions in the foreign key of the leading parts of an index by which it finds all children of a parent.
fn searchable_prefix(ctx: &Context, key: &ForeignKey, index: &IndexFormat) -> Vec<usize> {
    let table = key.child.table();
    let Some(descriptor) = table.index(index.id) else { return Vec::new() };
    let limits = ctx.shared.catalog.index_limits(table, descriptor);
    let finds_equal = |column: ColumnId| key.parent.is_bytewise || limits.fidelity(column) >= KeyFidelity::Equality;
    let position = |(part, column): &(KeyColumn, usize)| {
        let at = key.child.columns.iter().position(|own| own == column)?;
        let parent = key.parent.types[at];
        // Under a nondeterministic collation, different strings reference the same parent.
        let collates_alike = parent.collation.is_deterministic() || parent.collation == part.ty.collation;
        (collates_alike && !merges_values(ctx, key, at) && finds_equal(key.descriptor.columns[at])).then_some(at)
    };
    let prefix: Vec<usize> = index.key.iter().map_while(position).collect();
    if !prefix.is_empty() && !limits.is_unreliable && has_all_children(key, index) { prefix } else { Vec::new() }
}

/// Whether the index has an entry for each row that references a parent. Such a row has no NULL in the referencing columns.
fn has_all_children(key: &ForeignKey, index: &IndexFormat) -> bool {
    let table = &key.child.format.table;
    let Some(index) = table.index(index.id).filter(|index| index.state == IndexState::Public) else { return false };
    let Some(predicate) = &index.predicate else { return true };
    // For a composite value, IS NOT NULL tests the fields.
    let scalars = key.child.columns.iter().zip(&key.child.types).filter(|(_, ty)| !ty.is_row());
    let known: Vec<Expr> = scalars
        .map(|(&index, &ty)| Expr::IsNull { arg: Box::new(Expr::Column { index, ty }), negated: true })
        .collect();
    predicate.over_row(table).is_ok_and(|predicate| implies(&known, &predicate))
}

/// True if a parent value does not convert back to every child value that equals it, so that one index lookup could miss rows.
fn merges_values(ctx: &Context, key: &ForeignKey, at: usize) -> bool {
    let (child, parent) = (key.child.types[at], key.parent.types[at]);
    match parent.base() {
        _ if key.user_casts[at].is_some() => true,
        SqlType::BPCHAR | SqlType::NAME | SqlType::INTERVAL => child.oid != parent.oid,
        // A local time or a day that a change of the clocks skips equals a later one.
        SqlType::TIMESTAMPTZ => child.oid != parent.oid && !ctx.shared.host.settings().time_zone.is_utc(),
        // A negative number wraps around.
        SqlType::OID => child == SqlType::INT2,
        SqlType::FLOAT4 | SqlType::FLOAT8 => !matches!(child.base(), SqlType::FLOAT4 | SqlType::FLOAT8 | SqlType::INT2),
        _ => false,
    }
}
