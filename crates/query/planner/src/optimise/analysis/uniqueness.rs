//! Functional dependencies: which columns identify the rows of a plan, and which other columns they determine.
//!
//! The analysis supposes two output rows that agree in some columns, as DISTINCT and GROUP BY compare them, and derives
//! what else they agree in. If they agree in a unique key of a table, they come from the same row of it and agree in all
//! its columns. An equality in a condition carries the agreement to another table. That is repeated until nothing new
//! follows. The columns are a key if the two rows turn out to be the same one.

use catalog::IndexColumn;
use functions::Expr;
use types::{Datum, KeyFidelity, SqlType, operators};

use super::indexes::TableScan;
use super::nulls::add_rejected_columns;
use super::sargs::{conditions_of, plain_column, without_widening};
use crate::optimise::logical::{ColumnSet, refers_to};
use crate::plan::expression::{is_row_free, is_volatile};
use crate::plan::failure::equate_alike;
use crate::plan::{ApplyKind, Conversion, JoinKind, Node, Plan, deeper};

/// Whether no two rows agree in all these output columns. With no columns: whether there is at most one row.
pub fn is_unique_on(plan: &Plan, columns: &ColumnSet) -> bool {
    matches_at_most_one(plan, columns, &[])
}

/// Whether at most one row of `right` meets the conditions, given the values of the columns `left`.
pub fn matches_at_most_one(right: &Plan, left: &ColumnSet, conditions: &[Expr]) -> bool {
    RowPair::agreeing_in(left).settle(right, conditions)
}

/// The columns in which all rows agree that agree in `columns`.
pub fn determined_by(plan: &Plan, columns: &ColumnSet) -> ColumnSet {
    let mut pair = RowPair::agreeing_in(columns);
    if pair.settle(plan, &[]) {
        pair.equal.insert_all(&plan.output_set());
    }
    pair.equal
}

/// Whether the result may differ for rows whose columns are equal but not identical, like 1.0 and 1.00.
pub fn may_tell_equals_apart(expr: &Expr) -> bool {
    if let Expr::Column { ty, .. } = expr {
        return !types::keys::restores(*ty);
    }
    let operator = expr.builtin_function().and_then(operators::conventional);
    let compares = matches!(expr, Expr::IsNull { .. })
        || expr.ty() == SqlType::BOOL
            && operator.is_some_and(|it| matches!(it.name, "=" | "<>" | "<" | "<=" | ">" | ">="));
    let is_compared = |operand: &Expr| compares && matches!(operand, Expr::Column { .. });
    expr.children().into_iter().any(|operand| !is_compared(operand) && may_tell_equals_apart(operand))
}

/// Whether all values of `key` that equal one `value` are equal to each other. Two local times can be the same instant.
pub fn matches_one_group(key: &Expr, value: &Expr) -> bool {
    let (ty, collation) = (without_widening(key).ty(), value.ty().collation);
    matches!(Conversion::between(ty, value.ty()), Some(Conversion::None | Conversion::Rounded))
        && (equate_alike(ty.collation, collation) || collation.is_default() && is_row_free(value))
}

/// The columns that are known to be equal, or not NULL, in two output rows and in the input rows that produced them.
struct RowPair {
    equal: ColumnSet,
    not_null: ColumnSet,
    has_grown: bool,
}

impl RowPair {
    fn agreeing_in(columns: &ColumnSet) -> RowPair {
        RowPair { equal: columns.clone(), not_null: ColumnSet::default(), has_grown: false }
    }

    /// Derives all that follows for two rows of `plan` that meet the conditions. Returns whether they are the same row.
    fn settle(&mut self, plan: &Plan, conditions: &[Expr]) -> bool {
        loop {
            self.meet(conditions);
            let is_same = self.is_same_row(plan);
            if is_same || !std::mem::take(&mut self.has_grown) {
                return is_same;
            }
        }
    }

    fn add(&mut self, id: usize) {
        self.has_grown |= self.equal.insert(id);
    }

    fn agrees_in(&self, expr: &Expr) -> bool {
        match plain_column(expr) {
            Some(id) => self.equal.contains(id),
            None => {
                !refers_to(expr, |id| !self.equal.contains(id)) && !is_volatile(expr) && !may_tell_equals_apart(expr)
            }
        }
    }

    fn agrees_in_all(&self, ids: &[usize]) -> bool {
        ids.iter().all(|id| self.equal.contains(*id))
    }

    /// Records that both rows meet the conditions.
    fn meet<'e>(&mut self, conditions: impl IntoIterator<Item = &'e Expr>) {
        for term in conditions.into_iter().flat_map(conditions_of) {
            if let Expr::Call { function, args, .. } = term
                && let [a, b] = &args[..]
                && operators::conventional(*function).is_some_and(|operator| operator.name == "=")
            {
                for (key, value) in [(a, b), (b, a)] {
                    if let Some(id) = plain_column(key)
                        && self.agrees_in(value)
                        && matches_one_group(key, value)
                    {
                        self.add(id);
                    }
                }
            }
            add_rejected_columns(term, &mut self.not_null);
        }
    }

    fn is_same_row(&mut self, plan: &Plan) -> bool {
        let is_same = deeper(|| self.visit(plan));
        if is_same {
            plan.ids.iter().for_each(|id| self.add(*id));
        }
        is_same
    }

    fn visit(&mut self, plan: &Plan) -> bool {
        match &plan.node {
            Node::Values { rows } => rows.len() <= 1,
            Node::Scan(scan) => {
                self.meet(&scan.filter);
                self.has_key_of(TableScan { scan, ids: &plan.ids })
            }
            Node::Filter { input, condition } => {
                self.meet([condition]);
                self.is_same_row(input)
            }
            Node::Project { input, exprs } => self.through(&plan.ids, exprs, input),
            Node::Aggregate { input, keys, grouping_sets: None, .. } => {
                let ids = &plan.ids[..keys.len()];
                self.agrees_in_all(ids) || self.through(ids, keys, input)
            }
            Node::Distinct { input, on, .. } => {
                let is_one_group = match on {
                    Some(keys) => keys.iter().all(|key| self.agrees_in(key)),
                    None => input.outputs().iter().all(|column| self.equal.contains(column.id)),
                };
                if is_one_group { self.assume_same_row(input) } else { self.is_same_row(input) }
            }
            Node::Limit {
                input, limit: Some(Expr::Const { value: Datum::Int8(0 | 1), .. }), with_ties: None, ..
            } => self.assume_same_row(input),
            Node::SetOperation { all, .. } => !all && self.agrees_in_all(&plan.ids),
            Node::Join(join) => match join.kind {
                JoinKind::Inner => {
                    self.meet(&join.condition);
                    let is_same_left = self.is_same_row(&join.left);
                    self.meet(&join.condition);
                    self.is_same_row(&join.right) && is_same_left
                }
                JoinKind::Left => self.is_same_match(&join.left, &join.right, join.condition.as_ref()),
                JoinKind::Right => self.is_same_match(&join.right, &join.left, join.condition.as_ref()),
                JoinKind::Semi | JoinKind::Anti => self.is_same_row(&join.left),
                JoinKind::Full => false,
            },
            Node::Apply(apply) => match &apply.kind {
                ApplyKind::Lateral { condition, .. } => {
                    self.is_same_match(&apply.outer, &apply.inner, condition.as_ref())
                }
                _ => self.is_same_row(&apply.outer),
            },
            Node::Barrier { input }
            | Node::Sample { input, .. }
            | Node::Window { input, .. }
            | Node::Sort { input, .. }
            | Node::Limit { input, .. }
            | Node::With { body: input, .. }
            | Node::InitPlan { body: input, .. } => self.is_same_row(input),
            // Row locks may return newer versions of rows, which no single snapshot has together.
            Node::LockRows { .. }
            | Node::VirtualScan { .. }
            | Node::FunctionScan { .. }
            | Node::ProjectSet { .. }
            | Node::LookupJoin { .. }
            | Node::Aggregate { .. }
            | Node::Append(_)
            | Node::Recursive { .. }
            | Node::WorkingTable { .. }
            | Node::CteScan { .. }
            | Node::Modify(_) => false,
        }
    }

    fn assume_same_row(&mut self, plan: &Plan) -> bool {
        plan.outputs().iter().for_each(|column| self.add(column.id));
        true
    }

    /// Two different rows with the same outer row are both matches. Nothing follows for those of different outer rows,
    /// one of which may be null-extended.
    fn is_same_match(&mut self, outer: &Plan, inner: &Plan, condition: Option<&Expr>) -> bool {
        if !self.is_same_row(outer) {
            return false;
        }
        // The condition need not hold for the outer row, so what it says about NULLs is forgotten afterwards.
        let not_null = self.not_null.clone();
        self.meet(condition);
        let is_same = self.is_same_row(inner);
        self.not_null = not_null;
        is_same
    }

    /// Visits the input of a node that computes the columns `ids` by `exprs`.
    fn through(&mut self, ids: &[usize], exprs: &[Expr], input: &Plan) -> bool {
        for (id, source) in ids.iter().zip(exprs).filter_map(|(id, expr)| Some((*id, plain_column(expr)?))) {
            if self.equal.contains(id) {
                self.add(source);
            }
            if self.not_null.contains(id) {
                self.not_null.insert(source);
            }
        }
        let is_same = self.is_same_row(input);
        for (id, expr) in ids.iter().zip(exprs) {
            if self.agrees_in(expr) {
                self.add(*id);
            }
        }
        is_same
    }

    fn has_key_of(&self, table: TableScan<'_>) -> bool {
        // A unique index of a partitioned table includes the partition key. The hidden row id does not.
        let partition_key = table.scan.table.partition_scheme().map_or(&[][..], |scheme| &scheme.columns[..]);
        table.unique_candidates().any(|candidate| {
            let (parts, keys) = (&candidate.index.columns, &candidate.keys);
            let is_fixed = |part: &IndexColumn| {
                let position = table.scan.columns.iter().position(|column| *column == part.column);
                position.map(|position| table.ids[position]).is_some_and(|id| {
                    self.equal.contains(id)
                        && (self.not_null.contains(id) || keys.is_declared_not_null(part.column))
                        && keys.preserves(part.column, KeyFidelity::Equality)
                })
            };
            parts.iter().all(is_fixed)
                && partition_key.iter().all(|key| parts.iter().any(|part| part.column == key.column))
        })
    }
}
