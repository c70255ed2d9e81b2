//! Queries: set operations, VALUES, and their ORDER BY and LIMIT.

use functions::{Expr, SortKey};
use types::SqlType;

use super::Binder;
use super::collation::under_collation;
use super::columns::ColumnIds;
use super::domain::has_domain;
use super::from::columns_of;
use super::literal::{is_untyped, settled_type};
use super::phase::{Applied, apply_subqueries};
use super::row::is_star;
use super::scope::{Clause, Level, Relation, Scope};
use super::select::Around;
use crate::plan::{Append, Field, Node, Plan, SetKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, QueryBody};

/// What the enclosing query does with the rows of a query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowUse {
    Read,
    /// A locking clause applies to them.
    Lock,
    /// EXISTS tests whether there are any.
    Existence,
}

impl Binder<'_> {
    /// Binds a query. Output columns of unknown type become text.
    pub(super) fn query(&mut self, query: &ast::Query) -> SqlResult<Plan> {
        self.query_in_from(query, false)
    }

    /// Like [`Binder::query`]. `is_locked`: a locking clause of the enclosing query applies to it.
    pub(super) fn query_in_from(&mut self, query: &ast::Query, is_locked: bool) -> SqlResult<Plan> {
        self.query_for(query, if is_locked { RowUse::Lock } else { RowUse::Read })
    }

    /// Like [`Binder::query`], for any use of the rows.
    pub(super) fn query_for(&mut self, query: &ast::Query, row_use: RowUse) -> SqlResult<Plan> {
        let plan = self.with_and_body(query, row_use)?;
        let types: Vec<SqlType> = plan.result_fields().iter().map(|field| settled_type(field.ty)).collect();
        self.convert(plan, &types, query.at)
    }

    /// Binds a query and leaves literals in its output of unknown type, for the caller to resolve.
    pub(super) fn open_query(&mut self, query: &ast::Query) -> SqlResult<Plan> {
        self.with_and_body(query, RowUse::Read)
    }

    fn with_and_body(&mut self, query: &ast::Query, row_use: RowUse) -> SqlResult<Plan> {
        (self.environment.cancellation)()?;
        stacker::maybe_grow(128 << 10, 2 << 20, || self.in_with(query.with.as_ref(), |it| it.body(query, row_use)))
    }

    fn body(&mut self, query: &ast::Query, row_use: RowUse) -> SqlResult<Plan> {
        let plan = match &query.body {
            QueryBody::Select(select) => return self.select(select, &Around::of(query), row_use),
            QueryBody::Values(rows) => self.values(rows, query.at)?,
            QueryBody::SetOperation { kind, all, left, right, at } => {
                let operands = (self.open_query(left)?, self.open_query(right)?);
                self.set_operation(*kind, *all, operands, right, *at)?
            }
            // ORDER BY and LIMIT outside the parentheses may read the columns, so these are kept even under EXISTS.
            QueryBody::Nested(inner) if row_use == RowUse::Existence => self.open_query(inner)?,
            QueryBody::Nested(inner) => self.with_and_body(inner, row_use)?,
        };
        self.sorted_and_limited(plan, query)
    }

    /// Applies ORDER BY and LIMIT to a query body other than a SELECT.
    pub(super) fn sorted_and_limited(&mut self, plan: Plan, query: &ast::Query) -> SqlResult<Plan> {
        if let Some(locking) = query.locking.first() {
            let what = match &query.body {
                QueryBody::Values(_) => "cannot be applied to VALUES",
                _ => "is not allowed with UNION/INTERSECT/EXCEPT",
            };
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{} {what}", locking.strength.sql())));
        }
        let is_union = matches!(query.body, QueryBody::SetOperation { .. });
        let row = plan.row_ids();
        let (plan, keys) = self.sort_output(plan, &query.order_by, is_union)?;
        Ok(self.limited(plan, &Around::of(query), &keys, false)?.with_row(&row))
    }

    fn values(&mut self, rows: &[Vec<ast::Expr>], at: ast::At) -> SqlResult<Plan> {
        self.scopes.levels.push(Level { clause: Clause::Values, ..Level::default() });
        let mut columns: Vec<Vec<(Expr, ast::At)>> = Vec::new();
        for (number, row) in rows.iter().enumerate() {
            let entries = self.row_entries(row)?;
            if number == 0 {
                columns.resize_with(entries.len(), || Vec::with_capacity(rows.len()));
            }
            if entries.len() != columns.len() {
                let at = row.first().map_or(at, |expr| expr.at);
                return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "VALUES lists must all be the same length"));
            }
            columns.iter_mut().zip(entries).for_each(|(column, entry)| column.push(entry));
        }
        let width = columns.len();
        let mut types = Vec::with_capacity(width);
        let mut cells: Vec<std::vec::IntoIter<Expr>> = Vec::with_capacity(width);
        for column in columns {
            let (exprs, ty) = self.unify(column, "VALUES")?;
            let ty = self.with_explicit_collation(ty, exprs.iter().collect(), at)?;
            let exprs: Vec<Expr> = exprs.into_iter().map(|value| under_collation(value, ty.collation)).collect();
            types.push(ty);
            cells.push(exprs.into_iter());
        }
        let mut rows: Vec<Vec<Expr>> =
            (0..rows.len()).map(|_| cells.iter_mut().filter_map(Iterator::next).collect()).collect();
        let level = self.scopes.levels.pop().expect("it was pushed above");
        let field =
            |(number, ty): (usize, &SqlType)| Field { name: format!("column{}", number + 1), ty: *ty, origin: None };
        let fields: Vec<Field> = types.iter().enumerate().map(field).collect();
        if level.pending.subqueries.is_empty() {
            return Ok(self.ids.define(Node::Values { rows }, fields));
        }
        // With subqueries each row is a query of its own.
        let mut plans = Vec::with_capacity(rows.len());
        for mut row in rows.drain(..) {
            let input =
                apply_subqueries(Plan::one_row(), &mut row, &level.pending.subqueries, &mut Applied::new(&self.ids));
            plans.push(self.ids.project_as(input, row, fields.clone()));
        }
        Ok(concatenated(plans, fields, &self.ids))
    }

    /// `written` is the right operand, for error positions.
    pub(super) fn set_operation(
        &mut self,
        kind: SetKind,
        all: bool,
        (mut left, mut right): (Plan, Plan),
        written: &ast::Query,
        at: ast::At,
    ) -> SqlResult<Plan> {
        let word = match kind {
            SetKind::Union => "UNION",
            SetKind::Intersect => "INTERSECT",
            SetKind::Except => "EXCEPT",
        };
        let place = |column| column_position(written, column);
        if left.result_fields().len() != right.result_fields().len() {
            let message = format!("each {word} query must have the same number of columns");
            return Err(self.error_at(place(0), sqlstate::SYNTAX_ERROR, message));
        }
        self.share_array_domains(&mut left, &right, at)?;
        self.share_array_domains(&mut right, &left, at)?;
        let mut types = Vec::with_capacity(left.result_fields().len());
        for (column, (a, b)) in left.result_fields().iter().zip(right.result_fields()).enumerate() {
            let common = self.common_type(&[a.ty, b.ty], word, |_| place(column))?;
            let declarations =
                [&left, &right].into_iter().map(|it| self.output_domain(it, it.result_node().ids[column]));
            let common = self.combined_type(common, declarations);
            let values = [&left, &right].into_iter().filter_map(|operand| selected(operand, column)).collect();
            let common = self.with_explicit_collation(common, values, place(column))?;
            if kind != SetKind::Union || !all {
                self.require_equality(common, place(column))?;
            }
            types.push(common);
        }
        let (left, right) = (self.convert(left, &types, at)?, self.convert(right, &types, at)?);
        let named = left.result_fields().iter().zip(&types);
        let fields = named.map(|(field, ty)| Field { name: field.name.clone(), ty: *ty, origin: None }).collect();
        let node = Node::SetOperation { kind, all, left: Box::new(left), right: Box::new(right) };
        Ok(self.ids.define(node, fields))
    }

    /// The plan with its columns converted to `types` and their collations, so that conditions on the result can move into it.
    /// The columns keep their names.
    pub(super) fn convert(&mut self, mut plan: Plan, types: &[SqlType], at: ast::At) -> SqlResult<Plan> {
        for (column, ty) in types.iter().enumerate() {
            self.type_literals(&mut plan, column, ty.base(), at)?;
        }
        let needs_collation = |from: SqlType, to: &SqlType| to.is_collatable() && from.collation != to.collation;
        if plan
            .result_fields()
            .iter()
            .zip(types)
            .all(|(field, ty)| field.ty.oid == ty.oid && !needs_collation(field.ty, ty))
        {
            return Ok(plan);
        }
        let mut exprs = Vec::with_capacity(types.len());
        for (column, ty) in plan.row_exprs().into_iter().zip(types) {
            let value = self.implicit(column, ty.base(), at)?;
            exprs.push(if needs_collation(value.ty(), ty) { under_collation(value, ty.collation) } else { value });
        }
        let names: Vec<String> = plan.outputs().iter().map(|column| column.field.name.clone()).collect();
        let mut converted = self.ids.project(plan, exprs);
        converted.fields.iter_mut().zip(names).for_each(|(field, name)| field.name = name);
        Ok(converted)
    }

    /// Gives each column of unknown type the array of a domain that it has in the `other` operand of a set operation.
    pub(super) fn share_array_domains(&mut self, plan: &mut Plan, other: &Plan, at: ast::At) -> SqlResult<()> {
        for (column, id) in other.result_node().ids.iter().enumerate() {
            if plan.result_fields().get(column).is_some_and(|field| is_untyped(field.ty))
                && let Some(array) = self.shared_array_domain([self.output_domain(other, *id)])
            {
                self.type_literals(plan, column, array, at)?;
            }
        }
        Ok(())
    }

    /// Gives the literals and parameters behind a column of unknown type the type `ty`, which may have a domain.
    pub(super) fn type_literals(&mut self, plan: &mut Plan, column: usize, ty: SqlType, at: ast::At) -> SqlResult<()> {
        if !is_untyped(plan.result_fields()[column].ty) {
            return Ok(());
        }
        let result = plan.result_node_mut();
        let Node::Project { input, exprs } = &mut result.node else { return Ok(()) };
        if let Expr::Column { index, ty: passed } = &mut exprs[column] {
            let below = input.result_node();
            let is_projected = matches!(below.node, Node::Project { .. });
            let Some(position) = below.own_position(*index).filter(|_| is_projected) else { return Ok(()) };
            self.type_literals(input, position, ty, at)?;
            *passed = input.result_fields()[position].ty;
            result.fields[column].ty = *passed;
        } else {
            let value = exprs[column].clone();
            exprs[column] = if has_domain(ty) { self.in_domain(value, ty, at)? } else { self.implicit(value, ty, at)? };
            result.fields[column].ty = self.erase_domain(ty).with_collation(exprs[column].ty().collation);
        }
        Ok(())
    }

    /// Applies ORDER BY to a query's output. Returns the plan and the keys, which may add columns.
    fn sort_output(
        &mut self,
        plan: Plan,
        order_by: &[ast::OrderItem],
        is_union: bool,
    ) -> SqlResult<(Plan, Vec<SortKey>)> {
        if order_by.is_empty() {
            return Ok((plan, Vec::new()));
        }
        let columns = columns_of(&plan);
        let targets: Vec<super::target::BoundTarget> = columns
            .iter()
            .map(|column| super::target::BoundTarget {
                name: column.name.clone(),
                expr: column.expr(),
                origin: None,
                at: 0,
            })
            .collect();
        let scope = Scope::of(Relation { anonymous: true, ..Relation::derived("*VALUES*", columns) });
        self.scopes.levels.push(Level { scope, clause: Clause::OrderBy, ..Level::default() });
        let mut keys = Vec::with_capacity(order_by.len());
        for item in order_by {
            let expr = match self.target_reference(&item.expr, &targets, Clause::OrderBy)? {
                Some(position) => targets[position].expr.clone(),
                None if is_union => {
                    if let ast::ExprKind::Column(names) = &item.expr.kind
                        && let [name] = &names[..]
                    {
                        return Err(self.error_at(
                            item.expr.at,
                            sqlstate::UNDEFINED_COLUMN,
                            format!("column \"{name}\" does not exist"),
                        ));
                    }
                    let error = self.error_at(
                        item.expr.at,
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        "invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
                    );
                    let error =
                        error.with_detail("Only result column names can be used, not expressions or functions.");
                    return Err(error.with_hint(
                        "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
                    ));
                }
                None => self.expr(&item.expr)?,
            };
            keys.push(self.sort_key(item, expr)?);
        }
        let level = self.scopes.levels.pop().expect("it was pushed above");
        if level.pending.is_more_than_subqueries() {
            let message = "aggregate, window and set-returning functions in ORDER BY are only supported for a SELECT";
            return Err(self.error_at(order_by[0].expr.start(), sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let exprs = keys.iter_mut().map(|key| &mut key.expr);
        let plan = apply_subqueries(plan, exprs, &level.pending.subqueries, &mut Applied::new(&self.ids));
        Ok((plan.under_sort(keys.clone()), keys))
    }
}

/// The entry of the select list that computes a result column.
fn selected(plan: &Plan, column: usize) -> Option<&Expr> {
    if let Node::Project { exprs, .. } = &plan.result_node().node { exprs.get(column) } else { None }
}

/// The rows of a VALUES list, each of which has a plan of its own.
pub(super) fn concatenated(mut rows: Vec<Plan>, fields: Vec<Field>, ids: &ColumnIds) -> Plan {
    if rows.len() == 1 {
        return rows.remove(0);
    }
    ids.define(Node::Append(Append { inputs: rows, partitioning: None, order: Vec::new() }), fields)
}

/// The position of an output column in the source. For a column that may come from `*`, it is that of the star.
pub(super) fn column_position(query: &ast::Query, column: usize) -> ast::At {
    let exprs: Vec<&ast::Expr> = match &query.body {
        QueryBody::Select(select) => select.targets.iter().map(|target| &target.expr).collect(),
        QueryBody::Values(rows) => rows.first().into_iter().flatten().collect(),
        QueryBody::SetOperation { left, .. } => return column_position(left, column),
        QueryBody::Nested(inner) => return column_position(inner, column),
    };
    let found = exprs.iter().take(column + 1).find(|expr| is_star(expr)).or(exprs.get(column));
    found.map_or(query.at, |expr| expr.start())
}
