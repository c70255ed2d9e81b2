//! The queries by which a circuit reads the results of its operators.

use catalog::Catalog;
use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, Row, SqlType};

use super::circuit::{Circuit, JoinStep, Member, Step, SubqueryLink};
use crate::optimise::hints::Hints;
use crate::optimise::logical::Column;
use crate::optimise::partitions::{Partitions, StatisticsOf};
use crate::optimise::{Planning, optimise_again};
use crate::plan::expression::constant;
use crate::plan::{Field, JoinKind, Node, Plan};

/// A logical plan. In the queries of a join, `side` is 0 for the left input and 1 for the right one, and the *number* of a
/// join key is its position in the given list, as a `bigint`.
pub struct Query {
    plan: Plan,
    slots: usize,
    /// The query's cost must be proportional to the given keys, however wrong the statistics are.
    prefers_indexes: bool,
}

impl Query {
    /// Returns the plan to run, and the number of its parameter slots.
    pub fn optimise(
        mut self,
        catalog: &Catalog,
        statistics_of: StatisticsOf<'_>,
        cancellation: &dyn Fn() -> SqlResult<()>,
    ) -> SqlResult<(Plan, usize)> {
        self.plan.attach_statistics(&mut |table| statistics_of(table));
        let partitions = &Partitions::new(catalog, statistics_of, None);
        let mut planning = Planning { slots: self.slots, cancellation, partitions };
        let hints = Hints { avoids_seq_scans: self.prefers_indexes, ..Hints::default() };
        let plan = optimise_again(self.plan, &mut planning, hints)?;
        Ok((plan, planning.slots))
    }
}

impl Circuit {
    /// All rows of an operator.
    pub fn rows(&self, step: &Step) -> Query {
        self.query(step.plan.clone().forwarding(|_| true), false)
    }

    /// All rows of a member, before its mappings.
    pub fn member_rows(&self, member: &Member) -> Query {
        self.query(member.plan.clone().forwarding(|_| true), false)
    }

    /// For each key of one side and each row of the other side that it matches: the key's number, and then the row.
    pub fn partners(&self, step: &Step, join: &JoinStep, side: usize, keys: &[Row]) -> Query {
        let other = step.inputs[1 - side].plan.clone();
        let columns = other.output_set();
        let pairs = self.keys(step, join, side, keys).joined(JoinKind::Inner, other, join.condition.clone());
        self.lookup(pairs.forwarding(|id| id >= self.free_column || columns.contains(id)))
    }

    /// The numbers of the keys of one side that match no row of the other side.
    pub fn unmatched(&self, step: &Step, join: &JoinStep, side: usize, keys: &[Row]) -> Query {
        let other = step.inputs[1 - side].plan.clone();
        let unmatched = self.keys(step, join, side, keys).joined(JoinKind::Anti, other, join.condition.clone());
        self.lookup(unmatched.forwarding(|id| id >= self.free_column))
    }

    /// The numbers of each left and right key that match each other.
    pub fn matching_keys(&self, step: &Step, join: &JoinStep, left: &[Row], right: &[Row]) -> Query {
        let (left, right) = (self.keys(step, join, 0, left), self.keys(step, join, 1, right));
        self.lookup(left.joined(JoinKind::Inner, right, join.condition.clone()).forwarding(|id| id >= self.free_column))
    }

    /// The rows of an operator for the outer rows that see one of the `changed` keys of the last link, and none of the others.
    pub fn affected(&self, step: &Step, changed: &[(&SubqueryLink, Vec<Row>)]) -> Query {
        let ((link, keys), earlier) = changed.split_last().expect("a part of the subquery has changed");
        let outer = Plan::clone(step.plan.node.inputs()[0]);
        let seeing = outer.joined(JoinKind::Semi, with_rows(&link.list, keys), link.condition.clone());
        self.for_outer_rows(step, seeing, earlier)
    }

    /// The rows of an operator for those of the given outer rows that see none of the `changed` keys.
    pub fn unaffected(&self, step: &Step, rows: &[Row], changed: &[(&SubqueryLink, Vec<Row>)]) -> Query {
        self.for_outer_rows(step, with_rows(step.plan.node.inputs()[0], rows), changed)
    }

    fn for_outer_rows(&self, step: &Step, mut outer: Plan, excluded: &[(&SubqueryLink, Vec<Row>)]) -> Query {
        for (link, keys) in excluded {
            outer = outer.joined(JoinKind::Anti, with_rows(&link.list, keys), link.condition.clone());
        }
        let mut plan = step.plan.clone();
        *plan.node.inputs_mut().swap_remove(0) = outer;
        self.lookup(plan.forwarding(|_| true))
    }

    fn lookup(&self, plan: Plan) -> Query {
        self.query(plan, true)
    }

    pub(super) fn query(&self, plan: Plan, prefers_indexes: bool) -> Query {
        Query { plan, slots: self.slots, prefers_indexes }
    }

    /// A list of numbered keys, which stands in for one input of a join.
    fn keys(&self, step: &Step, join: &JoinStep, side: usize, keys: &[Row]) -> Plan {
        let number = Field::unnamed(SqlType::INT8);
        let outputs = step.inputs[side].plan.outputs();
        let mut columns = vec![Column { id: self.free_column + side, field: &number }];
        columns.extend(join.keys[side].iter().map(|position| outputs[*position]));
        let mut rows: Vec<Vec<Expr>> = Vec::with_capacity(keys.len());
        for (position, key) in keys.iter().enumerate() {
            let values = [Datum::Int8(position as i64)].into_iter().chain(key.iter().cloned());
            rows.push(values.zip(&columns).map(|(value, column)| constant(value, column.field.ty)).collect());
        }
        Plan::defining(Node::Values { rows }, columns)
    }
}

/// A list of rows with the columns of `plan`.
fn with_rows(plan: &Plan, rows: &[Row]) -> Plan {
    let columns = plan.outputs();
    let constants = |row: &Row| -> Vec<Expr> {
        row.iter().zip(&columns).map(|(value, column)| constant(value.clone(), column.field.ty)).collect()
    };
    let rows = rows.iter().map(constants).collect();
    Plan::defining(Node::Values { rows }, columns)
}
