//! Allows only those uses of `ctid` and `xmin` that have PostgreSQL's result.
//!
//! Both are imitations. `xmin` is a hash of the writer's transaction id, and a `ctid` is a number that one transaction gives to a
//! primary key. This pass follows their values through a bound plan, and refuses each use that is not listed here:
//!
//! * A value may be returned, stored, counted, converted to text, and put into a row, an array or a JSON document.
//! * It may be tested for equality. A `tid` of another origin is checked first, because a stale one would silently match no row.
//!   So is a value that meets `xmin`, because it may be a transaction id that was kept in a variable, a table or the client.
//! * A `ctid` may be ordered. It is then replaced by the position of its row, which only a table without a key has.
//! * `age(xmin)` may be compared with 0, which tells whether the current transaction has written the row.
//!
//! The low half of a transaction id is PostgreSQL's `xmin`, and cannot be told from a stale hash once it is stored. So a statement
//! may not compute it from the current id, nor compare that id with any `xid`.
//!
//! `cmin` and `cmax` count as `xmin`. The system catalogs are exempt, since clients use their `xmin` only to refresh caches.

mod expressions;
mod origin;

use std::collections::BTreeMap;

use catalog::{ColumnId, SystemColumn};
use functions::{Aggregate, Expr, SortKey};
use sqlstate::SqlResult;
use types::{AggregateKind, SqlType};

pub(super) use self::expressions::is_xid_age;
use self::expressions::{Values, is_transaction_id, position_of};
use self::origin::Origin;
use super::columns::ColumnIds;
use crate::plan::write::Operation;
use crate::plan::{
    Apply, ApplyKind, Callee, Modify, Node, Plan, SetCall, SetExpr, SetKind, WindowCall, WindowFunction, deeper,
};

const ANY_VALUE: AggregateKind = AggregateKind(6291);

/// Fails with 0A000 for a use that is not allowed, and adds the checks that the others need when they run.
pub(super) fn restrict_uses(plan: &mut Plan, ids: &ColumnIds) -> SqlResult<()> {
    let is_source = |node: &Node| match node {
        Node::Scan(scan) => scan.columns.iter().any(|column| origin_of(*column) != Origin::Other),
        Node::Modify(modify) => modify.location.ctid.is_some(),
        _ => false,
    };
    if !plan.nodes().any(is_source) && !plan.any_expr(|expr| expr.any(&mut is_transaction_id)) {
        return Ok(());
    }
    Tracer { ids, values: Values::default(), ctes: BTreeMap::new() }.visit(plan)
}

fn origin_of(column: ColumnId) -> Origin {
    match SystemColumn::of(column) {
        Some(SystemColumn::Ctid) => Origin::Ctid,
        Some(SystemColumn::Xmin | SystemColumn::Cmin | SystemColumn::Cmax) => Origin::Xmin,
        Some(SystemColumn::Xmax | SystemColumn::TableOid) | None => Origin::Other,
    }
}

struct Tracer<'a> {
    ids: &'a ColumnIds,
    values: Values,
    /// The columns of each CTE and working table.
    ctes: BTreeMap<usize, Vec<Origin>>,
}

impl Tracer<'_> {
    fn visit(&mut self, plan: &mut Plan) -> SqlResult<()> {
        interrupt::checkpoint();
        let own = deeper(|| {
            self.visit_inputs(&mut plan.node)?;
            self.own_columns(&mut plan.node)
        })?;
        self.values.columns.extend(plan.ids.iter().copied().zip(own));
        Ok(())
    }

    /// An input may read the slots and the CTEs that an earlier one defines.
    fn visit_inputs(&mut self, node: &mut Node) -> SqlResult<()> {
        match node {
            Node::Apply(apply) => {
                self.visit(&mut apply.outer)?;
                for (slot, value) in &mut apply.bindings {
                    self.values.bind(*slot, value)?;
                }
                self.visit(&mut apply.inner)
            }
            Node::With { ctes, body } => {
                for cte in ctes {
                    self.visit(&mut cte.plan)?;
                    self.ctes.insert(cte.id, self.outputs(&cte.plan));
                }
                self.visit(body)
            }
            Node::Recursive { id, base, step, .. } => {
                self.visit(base)?;
                self.ctes.insert(*id, self.outputs(base));
                self.visit(step)?;
                // The step was checked for the values of the base only.
                let mut columns = self.outputs(base).into_iter().zip(self.outputs(step));
                columns.try_for_each(|(first, later)| if first.is_other() { later.forbid() } else { Ok(()) })
            }
            _ => node.inputs_mut().into_iter().try_for_each(|input| self.visit(input)),
        }
    }

    /// Checks the expressions of a node, and returns the origins of the columns that it defines.
    fn own_columns(&mut self, node: &mut Node) -> SqlResult<Vec<Origin>> {
        let mut own = Vec::new();
        match node {
            Node::Scan(scan) => own.extend(scan.columns.iter().copied().map(origin_of)),
            Node::CteScan { id } | Node::WorkingTable { id } => own = self.ctes.get(id).cloned().unwrap_or_default(),
            Node::Values { rows } => {
                own = Origin::of_union(rows.iter_mut().map(|row| self.values.of_each(row)).collect::<SqlResult<_>>()?)
            }
            Node::Project { exprs, .. } => own = self.values.of_each(exprs)?,
            Node::ProjectSet { exprs, .. } => {
                for expr in exprs {
                    match expr {
                        SetExpr::Scalar(expr) => own.push(self.values.of(expr)?),
                        SetExpr::Set(call) => own.extend(self.set_call(call)?),
                    }
                }
            }
            Node::FunctionScan { calls, .. } => {
                for call in calls {
                    own.extend(self.set_call(call)?);
                }
            }
            Node::Aggregate { keys, aggregates, .. } => {
                own = self.values.of_each(keys)?;
                for call in aggregates {
                    own.push(self.grouped(call)?);
                }
            }
            Node::Window { calls, .. } => {
                own = calls.iter_mut().map(|call| self.windowed(call)).collect::<SqlResult<_>>()?
            }
            Node::Sort { keys, .. } => self.values.order_by(keys)?,
            Node::Distinct { on, .. } => _ = self.values.of_each(on.iter_mut().flatten())?,
            Node::Limit { limit, offset, .. } => self.values.forbid_in(limit.iter_mut().chain(offset))?,
            Node::Apply(apply) => own.extend(self.subquery(apply)?),
            Node::SetOperation { kind: SetKind::Intersect | SetKind::Except, left, right, .. } => {
                own = self.outputs(left);
                let mut columns = left.row_exprs();
                self.compare_with_rows(&mut columns, right)?;
                self.replace_row(left, columns);
            }
            Node::SetOperation { .. } | Node::Append(_) | Node::Recursive { .. } => {
                own = Origin::of_union(node.input_list().into_iter().map(|input| self.outputs(input)).collect());
            }
            Node::Modify(modify) => own = self.write(modify)?,
            Node::Filter { .. }
            | Node::Join(_)
            | Node::LookupJoin { .. }
            | Node::VirtualScan { .. }
            | Node::Barrier { .. }
            | Node::Sample { .. }
            | Node::With { .. }
            | Node::InitPlan { .. }
            | Node::LockRows { .. } => {
                let mut outcome = Ok(());
                node.exprs_mut(&mut |expr| outcome = outcome.clone().and_then(|()| self.values.forbid_in([expr])));
                outcome?;
            }
        }
        Ok(own)
    }

    fn outputs(&self, plan: &Plan) -> Vec<Origin> {
        plan.outputs().iter().map(|column| self.values.of_column(column.id)).collect()
    }

    fn set_call(&mut self, call: &mut SetCall) -> SqlResult<Vec<Origin>> {
        let name = matches!(call.function, Callee::Builtin(_)).then(|| call.function.name());
        let result = Origin::of_parts(self.values.of_each(&mut call.args)?).through(name)?;
        Ok(vec![result; call.columns.len()])
    }

    /// The least or the greatest `ctid` of a group is its first one in that order.
    fn grouped(&mut self, call: &mut Aggregate) -> SqlResult<Origin> {
        let arguments = self.arguments(call)?;
        match (name_of(call), &call.args[..]) {
            (Some(name @ ("min" | "max")), [ctid]) if ctid.ty().base() == SqlType::TID && arguments.has_ctid() => {
                let key = SortKey { expr: position_of(ctid.clone()), descending: name == "max", nulls_first: false };
                (call.function, call.distinct, call.order_by) = (ANY_VALUE, false, vec![key]);
                Ok(arguments)
            }
            (name, _) => arguments.through(name),
        }
    }

    fn windowed(&mut self, call: &mut WindowCall) -> SqlResult<Origin> {
        self.values.forbid_in(&mut call.filter)?;
        self.values.of_each(&mut call.partition_by)?;
        self.values.order_by(&mut call.order_by)?;
        let mut arguments = self.values.of_each(&mut call.args)?;
        let name = match &mut call.function {
            WindowFunction::Builtin(function) => functions::by_id(*function).map(|entry| entry.name),
            WindowFunction::Aggregate(aggregate) => {
                arguments.push(self.arguments(aggregate)?);
                name_of(aggregate)
            }
        };
        Origin::of_parts(arguments).through(name)
    }

    fn arguments(&mut self, call: &mut Aggregate) -> SqlResult<Origin> {
        self.values.forbid_in(&mut call.filter)?;
        self.values.order_by(&mut call.order_by)?;
        self.values.of_each(&mut call.args).map(Origin::of_parts)
    }

    /// The origin of the subquery's value, unless that is a test.
    fn subquery(&mut self, apply: &mut Apply) -> SqlResult<Option<Origin>> {
        self.values.forbid_in(&mut apply.guard)?;
        let columns = self.outputs(&apply.inner);
        match &mut apply.kind {
            ApplyKind::Scalar => return Ok(columns.into_iter().next()),
            ApplyKind::Array => return Ok(Some(Origin::of_parts(columns))),
            ApplyKind::Exists => {}
            ApplyKind::Lateral { condition, .. } => self.values.forbid_in(condition)?,
            ApplyKind::Compare { left, operators, .. } if operators.iter().copied().all(expressions::is_equality) => {
                self.compare_with_rows(left, &mut apply.inner)?
            }
            ApplyKind::Compare { left, .. } => {
                self.values.forbid_in(left)?;
                Origin::of_parts(columns).forbid()?;
            }
        }
        Ok(None)
    }

    /// Checks a test of whether `values` equal a row of `rows`.
    fn compare_with_rows(&mut self, values: &mut [Expr], rows: &mut Plan) -> SqlResult<()> {
        let mut columns = rows.row_exprs();
        for (value, column) in values.iter_mut().zip(&mut columns) {
            self.values.equate(value, std::slice::from_mut(column))?;
        }
        self.replace_row(rows, columns);
        Ok(())
    }

    /// `row` has the columns of the plan, to which checks may have been added.
    fn replace_row(&self, plan: &mut Plan, row: Vec<Expr>) {
        if !row.iter().all(|column| matches!(column, Expr::Column { .. })) {
            *plan = self.ids.project(plan.take(), row);
        }
    }

    /// The expressions of a write refer to positions. Returns the origins of its RETURNING list.
    fn write(&mut self, modify: &mut Modify) -> SqlResult<Vec<Origin>> {
        let is_insert = matches!(modify.operation, Operation::Insert(_));
        let input = if is_insert { Vec::new() } else { self.outputs(&modify.input) };
        let mut row = Values::default();
        row.columns.extend(input.into_iter().enumerate().chain(modify.location.ctid.map(|at| (at, Origin::Ctid))));
        let mut origins = Vec::new();
        modify.exprs_mut(&mut |expr| origins.push(row.of(expr)));
        let mut origins = origins.into_iter().collect::<SqlResult<Vec<_>>>()?;
        Ok(origins.split_off(origins.len() - modify.returning.len()))
    }
}

/// `None` for a user-defined aggregate.
fn name_of(call: &Aggregate) -> Option<&'static str> {
    types::aggregates::by_kind(call.function).filter(|_| call.user.is_none()).map(|entry| entry.function.name)
}
