//! Replaces the scan of a [hierarchy](catalog::Catalog::hierarchy) by scans of its members.
//!
//! A member is left out if the conditions contradict one of its checks. PostgreSQL calls that constraint exclusion.
//!
//! Dropping such a check therefore conflicts with readers. Parameters exclude no member.

use catalog::{ColumnId, SystemColumn, Table};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, SqlType, Volatility};

use super::scan::counterpart;
use crate::optimise::analysis::implication::implies;
use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::logical::{Definitions, PassContext, column};
use crate::plan::expression::{conjuncts, constant, map_columns};
use crate::plan::{Append, Field, Node, Plan, Scan};

pub(super) fn expand_scan(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let Node::Scan(scan) = &plan.node else { return Ok(()) };
    let (source, mut inputs) = (cx.partitions, Vec::new());
    for oid in scan.table.members() {
        if let Some(member) = source.read(*oid)? {
            inputs.extend(cx.step(|cx| member_rows(plan, scan, member, cx))?);
        }
    }
    plan.node = match inputs.is_empty() {
        true => Node::Values { rows: Vec::new() },
        false => Node::Append(Append { inputs, partitioning: None, order: Vec::new() }),
    };
    Ok(())
}

/// The rows of one member that `parent`, which is the node `scan`, returns; `None` if there can be none.
fn member_rows(parent: &Plan, scan: &Scan, member: &Table, cx: &mut PassContext<'_>) -> SqlResult<Option<Plan>> {
    let field = |name: &str, ty| Field { name: name.to_owned(), ty, origin: None };
    let system =
        scan.columns.iter().filter_map(|id| SystemColumn::of(*id)).map(|it| (it.id(), field(it.name(), it.ty())));
    let (columns, fields): (Vec<ColumnId>, Vec<Field>) =
        member.row_columns().map(|it| (it.id, field(&it.name, it.ty))).chain(system).unzip();
    let read_ids: Vec<usize> = columns.iter().map(|_| cx.new_column()).collect();
    let read = |id: ColumnId| columns.iter().position(|own| *own == id).map(|at| column(read_ids[at], fields[at].ty));
    let exprs: Option<Vec<Expr>> = scan.columns.iter().map(|id| value_in(member, &scan.table, *id, &read)).collect();
    let exprs = exprs.ok_or_else(|| {
        SqlError::new(sqlstate::INTERNAL_ERROR, format!("table \"{}\" lacks a column of its parent", member.name))
    })?;
    let mut filter = scan.filter.clone();
    let definitions = Definitions::new(&parent.ids, &exprs);
    filter.iter_mut().for_each(|filter| definitions.substitute(filter));
    if cx.partitions.pruning.is_some() && filter.as_ref().is_some_and(|filter| is_excluded(member, &read_ids, filter)) {
        return Ok(None);
    }
    let ids =
        exprs.iter().map(|expr| if let Expr::Column { index, .. } = expr { *index } else { cx.new_column() }).collect();
    let own = cx.partitions.scan_for(scan, member, columns, filter);
    let input = Box::new(Plan { ids: read_ids, ..Plan::new(Node::Scan(own), fields) });
    Ok(Some(Plan { ids, ..Plan::new(Node::Project { input, exprs }, parent.fields.clone()) }))
}

/// A column of the hierarchy, in terms of the columns of a member.
fn value_in(member: &Table, hierarchy: &Table, id: ColumnId, read: &dyn Fn(ColumnId) -> Option<Expr>) -> Option<Expr> {
    if hierarchy.column(id).is_none_or(|it| !it.hidden) {
        return read(counterpart(hierarchy, id, member)?);
    }
    let parts: Vec<ColumnId> = match hierarchy.row_id()?.id == id {
        true => member.primary()?.columns.iter().map(|part| part.column).collect(),
        false => member.row_columns().map(|it| it.id).collect(),
    };
    let oid = constant(Datum::Oid(member.oid.0), SqlType::OID);
    let fields = [Some(oid)].into_iter().chain(parts.into_iter().map(read)).collect::<Option<_>>()?;
    Some(Expr::Row { fields, ty: SqlType::RECORD })
}

/// Whether a check is false for every row that passes the filter. `ids` begins with those of the member's row.
fn is_excluded(member: &Table, ids: &[usize], filter: &Expr) -> bool {
    let known = conjuncts(filter.clone());
    let valid = member.checks.iter().filter(|check| check.validated && !member.is_newer_constraint(check.oid));
    let conditions = valid.filter_map(|check| check.condition.over_row(member).ok()).flat_map(conjuncts);
    conditions.filter(|it| it.volatility() == Volatility::Immutable && !it.calls_routine()).any(|condition| {
        let mut violation = Expr::Not(Box::new(condition));
        map_columns(&mut violation, &mut |position| ids[position]);
        simplify_expr(&mut violation);
        implies(&known, &violation)
    })
}
