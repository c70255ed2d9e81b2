//! Binds one SELECT, phase by phase.

mod locking;
mod postponed;
mod shared_values;

use functions::{Expr, SortKey};

pub(super) use self::locking::Locked;
use self::postponed::Postponed;
use self::shared_values::{share_aggregate_inputs, share_window_keys, window_sequence};
use super::Binder;
use super::collation::under_collation;
use super::columns::ColumnIds;
use super::cursor::TableKey;
use super::grouping::Grouping;
use super::ordering::sorted_by_bytes;
use super::pending::{Pending, aggregate_exprs, same_value, window_exprs};
use super::phase::{Applied, apply_filter_subqueries, apply_subqueries, has_subquery, substitute};
use super::placeholder::Placeholder;
use super::query::RowUse;
use super::scope::{Clause, Level};
use super::sets::{needs_sets, project_sets};
use super::subquery::PendingSubquery;
use super::target::BoundTarget;
use super::upfront::Upfront;
use crate::plan::expression::{is_row_free, is_volatile, map_columns, may_run_statements, reads_settings};
use crate::plan::{Field, FrameBound, LockTarget, Node, Plan, SetCall};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Distinctness, OrderItem};

/// The clauses of a query that follow its SELECT.
pub(super) struct Around<'q> {
    pub order_by: &'q [OrderItem],
    pub limit: Option<&'q ast::Expr>,
    pub offset: Option<&'q ast::Expr>,
    pub with_ties: bool,
    pub locking: &'q [ast::Locking],
}

impl Around<'_> {
    pub fn of(query: &ast::Query) -> Around<'_> {
        Around {
            order_by: &query.order_by,
            limit: query.limit.as_ref(),
            offset: query.offset.as_ref(),
            with_ties: query.with_ties,
            locking: &query.locking,
        }
    }

    /// Whether the clauses lock nothing, and leave a row if there is any.
    fn keeps_existence(&self) -> bool {
        let is_positive = |limit: &ast::Expr| matches!(&limit.kind, ast::ExprKind::Number(digits) if digits.parse::<i64>().is_ok_and(|count| count > 0));
        self.locking.is_empty() && self.offset.is_none() && self.limit.is_none_or(is_positive)
    }
}

/// The clauses evaluated after FROM and WHERE, bound over the columns of FROM.
struct Upper {
    targets: Vec<BoundTarget>,
    having: Option<Expr>,
    /// Each sort key, with its position in the select list if it has one.
    order_by: Vec<(SortKey, Option<usize>)>,
    distinct_on: Vec<(Expr, Option<usize>)>,
}

impl Upper {
    /// The expressions that are computed over groups.
    fn exprs(&mut self) -> impl Iterator<Item = &mut Expr> {
        let targets = self.targets.iter_mut().map(|target| &mut target.expr);
        let order_by = self.order_by.iter_mut().map(|(key, _)| &mut key.expr);
        let distinct = self.distinct_on.iter_mut().map(|(expr, _)| expr);
        targets.chain(order_by).chain(distinct)
    }

    /// Those expressions and HAVING, each with the position of its text.
    fn written(&mut self, select: &ast::Select, around: &Around<'_>) -> Vec<(&mut Expr, ast::At)> {
        let on: &[ast::Expr] = if let Distinctness::On(list) = &select.distinct { list } else { &[] };
        let targets = self.targets.iter_mut().map(|target| (&mut target.expr, target.at));
        let order_by = self.order_by.iter_mut().zip(around.order_by);
        let order_by = order_by.map(|((key, _), item)| (&mut key.expr, item.expr.start()));
        let distinct_on = self.distinct_on.iter_mut().zip(on).map(|((expr, _), written)| (expr, written.start()));
        let having = self.having.iter_mut().zip(&select.having).map(|(expr, written)| (expr, written.start()));
        targets.chain(order_by).chain(distinct_on).chain(having).collect()
    }
}

impl Binder<'_> {
    pub(super) fn select(&mut self, select: &ast::Select, around: &Around<'_>, row_use: RowUse) -> SqlResult<Plan> {
        if let Some(into) = &select.into {
            return Err(self.error_at(into.at(), sqlstate::SYNTAX_ERROR, "SELECT ... INTO is not allowed here"));
        }
        if let Some(written) = &select.system_time {
            self.check_system_time(written)?;
        }
        let locked = Locked::new(around.locking, row_use == RowUse::Lock);
        self.scopes.levels.push(Level { locked, ..Level::default() });
        let plan = self.select_in_level(select, around, row_use);
        self.scopes.levels.pop();
        plan
    }

    /// A statement reads at a single timestamp.
    fn check_system_time(&self, written: &ast::SourceExpr) -> SqlResult<()> {
        let message = match &self.system_time {
            Some(text) if *text == written.text => return Ok(()),
            Some(_) => "cannot specify AS OF SYSTEM TIME with different timestamps",
            None => "AS OF SYSTEM TIME must be provided on a top-level statement",
        };
        Err(self.error_at(written.expr.at, sqlstate::SYNTAX_ERROR, message))
    }

    fn select_in_level(&mut self, select: &ast::Select, around: &Around<'_>, row_use: RowUse) -> SqlResult<Plan> {
        let mut plan = self.from(None, &select.from)?;
        let mut locks = Vec::new();
        for locking in around.locking {
            locks.append(&mut self.locked_tables(&mut plan, locking)?);
        }
        if let Some(filter) = &select.filter {
            plan = self.filtered(plan, filter, Clause::Where)?;
        }
        self.level().matches_expressions = !select.group_by.is_empty() || !matches!(select.distinct, Distinctness::All);
        self.named_windows(&select.windows)?;
        let mut upper = self.upper(select, around)?;
        let mut grouping = self.group_by(select, &mut upper.targets)?;
        let is_distinct = matches!(select.distinct, Distinctness::Distinct);
        let distinct = upper.targets.iter().filter(|_| is_distinct).map(|target| &target.expr);
        let compared = distinct.chain(upper.distinct_on.iter().map(|(expr, _)| expr)).chain(&grouping.keys);
        self.check_grouped_order(around.order_by, upper.order_by.iter().map(|(key, _)| key), compared)?;
        self.late.supply(&mut plan);
        let mut pending = std::mem::take(&mut self.level().pending);
        let has_aggregates = !pending.aggregates.is_empty() || !pending.groupings.is_empty();
        let grouped = !select.group_by.is_empty() || has_aggregates || upper.having.is_some();
        locking::check(select, around.locking, grouped, &pending)?;
        let is_plain = !grouped && pending.windows.is_empty() && pending.sets.is_empty();
        // As in PostgreSQL's `simplify_EXISTS_query`, the later phases are then checked but not evaluated.
        let is_decided = row_use == RowUse::Existence
            && around.keeps_existence()
            && !pending.is_more_than_subqueries()
            && upper.having.is_none()
            && grouping.sets.is_none();
        if is_decided {
            // A parameter that occurs only in the select list still needs a type.
            for target in &mut upper.targets {
                target.expr = self.settle(target.expr.clone(), target.at)?;
            }
        }
        let deciding_rows = is_decided.then(|| self.ids.project(plan.clone(), Vec::new()));
        let cursor_keys = match (self.is_cursor_query(), &select.distinct) {
            (true, _) if !locks.is_empty() => locks.iter().map(TableKey::of_lock).collect(),
            (true, Distinctness::All) if is_plain => Vec::from_iter(self.key_of_only_table(&select.from)),
            _ => Vec::new(),
        };
        if grouped {
            // Subqueries and set-returning calls in keys and aggregates run below the aggregation, as they were bound.
            let (subqueries, sets) = (pending.subqueries.clone(), pending.sets.clone());
            self.regroup_all(upper.written(select, around), &mut grouping, &mut pending)?;
            plan = below_groups(plan, &mut grouping, &mut pending, subqueries, &sets, &self.ids);
            plan = share_aggregate_inputs(plan, &mut pending.aggregates, grouping.sets.is_some(), &self.ids);
            plan = aggregated(plan, grouping, &mut upper, &mut pending, &self.ids);
        }
        let mut applied = Applied::new(&self.ids);
        if let Some(mut having) = upper.having.take() {
            plan = apply_filter_subqueries(plan, &mut having, &pending.subqueries, &mut applied);
            plan = plan.filtered([having]);
        }
        plan = self.windows(plan, &mut upper, &mut pending, &mut applied);
        plan = self.distinct_before_sets(plan, &mut upper, &pending, &mut applied)?;
        plan = project_sets(plan, upper.exprs().collect(), &pending.sets, &mut pending.subqueries, &mut applied);
        let has_effects = locks.is_empty() && upper.targets.iter().any(|target| may_run_statements(&target.expr));
        if (select.from.is_empty() || has_effects) && upper.order_by.is_empty() && upper.distinct_on.is_empty() {
            plan = effects_before_subqueries(plan, &mut upper.targets, &pending.subqueries, &mut applied);
        }
        let (plan, postponed) = Postponed::choose(plan, &mut upper, is_distinct, &pending.subqueries, applied);
        let whole = self.output(plan, select, around, upper, postponed, locks, cursor_keys)?;
        Ok(deciding_rows.unwrap_or(whole))
    }

    /// Adds a WHERE clause to the plan. Its subqueries are evaluated below the filter.
    pub(super) fn filtered(&mut self, plan: Plan, written: &ast::Expr, clause: Clause) -> SqlResult<Plan> {
        let bound = self.in_clause(clause, |binder| binder.expr(written))?;
        let mut condition = self.condition(bound, clause.name(), written.at)?;
        let subqueries = std::mem::take(&mut self.level().pending.subqueries);
        let plan = apply_filter_subqueries(plan, &mut condition, &subqueries, &mut Applied::new(&self.ids));
        Ok(plan.filtered([condition]))
    }

    fn upper(&mut self, select: &ast::Select, around: &Around<'_>) -> SqlResult<Upper> {
        let mut targets = self.in_clause(Clause::SelectList, |binder| binder.targets(&select.targets))?;
        let having = match &select.having {
            Some(written) => {
                let bound = self.in_clause(Clause::Having, |binder| binder.expr(written))?;
                Some(self.condition(bound, "HAVING", written.at)?)
            }
            None => None,
        };
        let mut order_by = Vec::with_capacity(around.order_by.len());
        for item in around.order_by {
            let (expr, position) = self.clause_item(&item.expr, &mut targets, Clause::OrderBy)?;
            let ty = expr.ty();
            let key = self.sort_key(item, expr)?;
            // A key that USING has given another type or collation is no longer the output column.
            let position = position.filter(|_| key.expr.ty() == ty);
            order_by.push((key, position));
        }
        let mut distinct_on = Vec::new();
        match &select.distinct {
            Distinctness::All => {}
            Distinctness::Distinct if targets.is_empty() => {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "SELECT DISTINCT must have at least one column"));
            }
            Distinctness::Distinct => {
                for target in &mut targets {
                    target.expr = self.settle(target.expr.clone(), target.at)?;
                    self.require_equality(target.expr.ty(), target.at)?;
                }
            }
            Distinctness::On(list) => {
                for written in list {
                    let (expr, position) = self.clause_item(written, &mut targets, Clause::DistinctOn)?;
                    self.require_equality(expr.ty(), written.at)?;
                    let subqueries = &self.level().pending.subqueries;
                    let is_same = |value: &Expr| same_value(value, &expr, subqueries);
                    let sorted = order_by.iter().zip(around.order_by).find_map(|((key, _), item)| {
                        if is_same(&key.expr) {
                            return Some((key.expr.clone(), position));
                        }
                        sorted_by_bytes(item, &key.expr).is_some_and(is_same).then(|| (key.expr.clone(), None))
                    });
                    distinct_on.push(sorted.unwrap_or((expr, position)));
                }
                self.substitute_equal_sort_keys(&mut distinct_on, &order_by);
            }
        }
        Ok(Upper { targets, having, order_by, distinct_on })
    }

    /// Replaces the DISTINCT ON expressions for which the query would be refused by sort keys with equal values. A valid query
    /// keeps its own, because a grouping set can make only one of two such values NULL.
    fn substitute_equal_sort_keys(&self, on: &mut [(Expr, Option<usize>)], order_by: &[(SortKey, Option<usize>)]) {
        if order_by.iter().all(|(key, _)| on.iter().any(|(expr, _)| expr.same_as(&key.expr))) {
            return;
        }
        for item in on.iter_mut().filter(|(expr, _)| !order_by.iter().any(|(key, _)| key.expr.same_as(expr))) {
            let equal = order_by.iter().find(|(key, _)| self.findings.equal_values.matches(&key.expr, &item.0));
            if let Some((key, position)) = equal {
                *item = (key.expr.clone(), *position);
            }
        }
    }

    /// Rewrites everything that is evaluated after the aggregation over its output. `exprs` starts with the select
    /// list.
    fn regroup_all(
        &mut self,
        exprs: Vec<(&mut Expr, ast::At)>,
        grouping: &mut Grouping,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        for (position, (expr, start)) in exprs.into_iter().enumerate() {
            match grouping.column_of_target(position) {
                Some(column) => *expr = column,
                None => self.regroup(expr, grouping, pending, start)?,
            }
        }
        for mut argument in std::mem::take(&mut pending.direct_arguments) {
            // The aggregate reads its direct arguments from the input rows, where no grouping set makes them NULL.
            if grouping.sets.is_some() && !is_row_free(&argument) {
                return Err(SqlError::not_supported(
                    "a column in the direct arguments of an aggregate over grouping sets",
                ));
            }
            let detail = "Direct arguments of an ordered-set aggregate must use only grouped columns.";
            self.regroup(&mut argument, grouping, pending, 0).map_err(|error| error.with_detail(detail))?;
        }
        let mut windows = std::mem::take(&mut pending.windows);
        for call in &mut windows {
            self.regroup_window(call, grouping, pending)?;
        }
        pending.windows = windows;
        Ok(())
    }

    /// Adds the window calls, whose results follow the input columns.
    fn windows(&mut self, mut plan: Plan, upper: &mut Upper, pending: &mut Pending, applied: &mut Applied) -> Plan {
        if pending.windows.is_empty() {
            return plan;
        }
        let mut calls = std::mem::take(&mut pending.windows);
        let mut upfront = Upfront::default();
        for bound in calls.iter_mut().flat_map(|call| [&mut call.frame.start, &mut call.frame.end]) {
            if let FrameBound::Preceding(offset) | FrameBound::Following(offset) = bound {
                self.compute_upfront(offset, &pending.subqueries, &mut upfront);
            }
        }
        plan = apply_subqueries(plan, calls.iter_mut().flat_map(window_exprs), &pending.subqueries, applied);
        plan = share_window_keys(plan, &mut calls, upper.exprs().collect(), &self.ids);
        let sequence = window_sequence(&calls, upper.order_by.iter().map(|(key, _)| key.expr.clone()).collect());
        calls = sequence.iter().map(|number| calls[*number].clone()).collect();
        let fields = calls.iter().map(|call| Field::unnamed(call.ty)).collect();
        let plan = self.ids.define(Node::Window { input: Box::new(plan), calls, ordered: false }, fields);
        replace_placeholders(upper, pending, |placeholder| match placeholder {
            Placeholder::Window(number) => Some(own_column(&plan, sequence.iter().position(|it| *it == number)?)),
            _ => None,
        });
        upfront.around(plan)
    }

    /// With ORDER BY, DISTINCT ON chooses its rows before set-returning functions multiply them, unless a key contains
    /// such a function.
    fn distinct_before_sets(
        &self,
        plan: Plan,
        upper: &mut Upper,
        pending: &Pending,
        applied: &mut Applied,
    ) -> SqlResult<Plan> {
        let Upper { targets, order_by, distinct_on, .. } = upper;
        if pending.sets.is_empty() || order_by.is_empty() || distinct_on.is_empty() {
            return Ok(plan);
        }
        let sorted = order_by.iter_mut().map(|(key, position)| (&mut key.expr, *position));
        let mut keys: Vec<_> = sorted.chain(distinct_on.iter_mut().map(|(expr, position)| (expr, *position))).collect();
        if keys.iter().any(|(key, _)| needs_sets(key, &pending.sets, &pending.subqueries)) {
            return Ok(plan);
        }
        let plan = apply_subqueries(plan, keys.iter_mut().map(|(key, _)| &mut **key), &pending.subqueries, applied);
        let mut exprs = plan.row_exprs();
        let computed: Vec<usize> = keys.iter().map(|(key, _)| place(&mut exprs, (**key).clone(), None)).collect();
        let plan = self.ids.project(plan, exprs);
        for ((key, position), computed) in keys.into_iter().zip(computed) {
            *key = Expr::Column { index: plan.ids[computed], ty: key.ty() };
            if let Some(position) = position {
                targets[position].expr = key.clone();
            }
        }
        let keys = order_by.iter().map(|(key, _)| key.clone()).collect();
        self.first_of_each(plan, distinct_on.drain(..).map(|(expr, _)| expr).collect(), keys)
    }

    /// Adds the select list, DISTINCT, ORDER BY, row locks and LIMIT. Columns needed only for sorting or locking are
    /// dropped at the end.
    fn output(
        &mut self,
        plan: Plan,
        select: &ast::Select,
        around: &Around<'_>,
        upper: Upper,
        mut postponed: Postponed<'_>,
        locks: Vec<LockTarget>,
        cursor_keys: Vec<TableKey>,
    ) -> SqlResult<Plan> {
        let width = upper.targets.len();
        let mut exprs: Vec<Expr> = upper.targets.iter().map(|target| target.expr.clone()).collect();
        let distinct = matches!(select.distinct, Distinctness::Distinct);
        // Until the projection has its ids, `keys` and `on` refer to positions in it.
        let mut keys = Vec::with_capacity(upper.order_by.len());
        for ((key, position), item) in upper.order_by.into_iter().zip(around.order_by) {
            let ty = key.expr.ty();
            if distinct
                && let Some(value) = sorted_by_bytes(item, &key.expr)
                && let Some(index) = exprs.iter().position(|target| target.same_as(value))
            {
                let expr = under_collation(Expr::Column { index, ty: value.ty() }, ty.collation);
                keys.push(SortKey { expr, ..key });
                continue;
            }
            let mut index = place(&mut exprs, key.expr, position);
            if distinct && index >= width {
                let unlisted = exprs.remove(index);
                let equal = exprs.iter().position(|target| self.findings.equal_values.matches(target, &unlisted));
                let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                index =
                    equal.ok_or_else(|| self.error_at(item.expr.at, sqlstate::INVALID_COLUMN_REFERENCE, message))?;
            }
            keys.push(SortKey { expr: Expr::Column { index, ty }, ..key });
        }
        let mut on = Vec::with_capacity(upper.distinct_on.len());
        for (expr, position) in upper.distinct_on {
            let ty = expr.ty();
            on.push(Expr::Column { index: place(&mut exprs, expr, position), ty });
        }
        let locked = locks.iter().flat_map(|target| &target.key);
        for id in locked.chain(cursor_keys.iter().flat_map(|key| &key.columns)) {
            place(&mut exprs, Expr::Column { index: *id, ty: plan.fields_by_id()[id].ty }, None);
        }
        let mut fields: Vec<Field> = exprs
            .iter()
            .enumerate()
            .map(|(index, expr)| match upper.targets.get(index) {
                Some(target) => Field { name: target.name.clone(), ty: expr.ty(), origin: target.origin },
                None => Field { name: "?column?".to_owned(), ty: expr.ty(), origin: None },
            })
            .collect();
        postponed.take_entries(&plan, &mut exprs, &mut fields);
        let mut plan = self.ids.project_as(plan, exprs, fields);
        for expr in keys.iter_mut().map(|key| &mut key.expr).chain(&mut on) {
            map_columns(expr, &mut |position| plan.ids[position]);
        }
        if distinct {
            plan = distinct_rows(plan, None).under_sort(keys.clone());
        } else if on.is_empty() {
            plan = plan.under_sort(keys.clone());
        } else {
            plan = self.first_of_each(plan, on, keys.clone())?;
        }
        plan = postponed.compute(plan);
        if !locks.is_empty() {
            plan = Plan::passing(Node::LockRows { input: Box::new(plan), targets: locks, limit: None });
        }
        plan = self.limited(plan, around, &keys, true)?;
        Ok(self.with_cursor_keys(plan, width, cursor_keys))
    }

    /// DISTINCT ON. Rows must be sorted by all of `on` before they are sorted by anything else.
    fn first_of_each(&self, plan: Plan, on: Vec<Expr>, mut keys: Vec<SortKey>) -> SqlResult<Plan> {
        let leading = keys.iter().take_while(|key| on.iter().any(|expr| expr.same_as(&key.expr))).count();
        let unsorted: Vec<&Expr> =
            on.iter().filter(|expr| !keys[..leading].iter().any(|key| expr.same_as(&key.expr))).collect();
        if leading < keys.len() && !unsorted.is_empty() {
            return Err(SqlError::new(
                sqlstate::INVALID_COLUMN_REFERENCE,
                "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
            ));
        }
        keys.extend(unsorted.into_iter().map(|expr| SortKey {
            expr: expr.clone(),
            descending: false,
            nulls_first: false,
        }));
        Ok(distinct_rows(plan.under_sort(keys), Some(on)))
    }
}

/// Computes volatile entries before the subqueries that follow them, as in `SELECT set_config(…), (SELECT …)`. An entry
/// that reads settings stays ahead of one that may change them.
fn effects_before_subqueries(
    mut plan: Plan,
    targets: &mut [BoundTarget],
    subqueries: &[PendingSubquery],
    applied: &mut Applied,
) -> Plan {
    let last = targets.iter().rposition(|target| has_subquery(&target.expr)).unwrap_or(0);
    let last_change = targets.iter().take(last + 1).rposition(|target| may_run_statements(&target.expr)).unwrap_or(0);
    for (position, target) in targets[..last].iter_mut().enumerate() {
        plan = apply_subqueries(plan, [&mut target.expr], subqueries, applied);
        if is_volatile(&target.expr) || position < last_change && reads_settings(&target.expr) {
            (plan, target.expr) = applied.ids.extend(plan, target.expr.clone());
        }
    }
    plan
}

/// The position of `expr` in a projection, unless it is `known`. Appends `expr` if it is missing.
fn place(exprs: &mut Vec<Expr>, expr: Expr, known: Option<usize>) -> usize {
    known.or_else(|| exprs.iter().position(|other| other.same_as(&expr))).unwrap_or_else(|| {
        exprs.push(expr);
        exprs.len() - 1
    })
}

fn distinct_rows(input: Plan, on: Option<Vec<Expr>>) -> Plan {
    Plan::passing(Node::Distinct { input: Box::new(input), on, ordered: false })
}

fn own_column(plan: &Plan, position: usize) -> Expr {
    Expr::Column { index: plan.ids[position], ty: plan.fields[position].ty }
}

/// Adds the subqueries and set-returning calls that grouping keys and aggregate arguments need.
fn below_groups(
    mut plan: Plan,
    grouping: &mut Grouping,
    pending: &mut Pending,
    mut subqueries: Vec<PendingSubquery>,
    sets: &[SetCall],
    ids: &ColumnIds,
) -> Plan {
    let mut applied = Applied::new(ids);
    let exprs = pending.aggregates.iter_mut().flat_map(aggregate_exprs).chain(&mut grouping.keys);
    plan = project_sets(plan, exprs.collect(), sets, &mut subqueries, &mut applied);
    let exprs = pending.aggregates.iter_mut().flat_map(aggregate_exprs).chain(&mut grouping.keys);
    apply_subqueries(plan, exprs, &subqueries, &mut applied)
}

/// Adds the aggregation, whose output is the keys followed by the aggregates.
fn aggregated(plan: Plan, grouping: Grouping, upper: &mut Upper, pending: &mut Pending, ids: &ColumnIds) -> Plan {
    let aggregates = std::mem::take(&mut pending.aggregates);
    let first = grouping.keys.len();
    // Without keys and aggregates the groups do not depend on any row, so FROM and WHERE are not evaluated.
    let plan = if first + aggregates.len() == 0 { Plan::one_row() } else { plan };
    let known = plan.fields_by_id();
    let key_field = |key: &Expr| match key {
        Expr::Column { index, .. } => known[index].clone(),
        other => Field::unnamed(other.ty()),
    };
    let fields =
        grouping.keys.iter().map(key_field).chain(aggregates.iter().map(|call| Field::unnamed(call.ty))).collect();
    let Grouping { keys, key_ids, sets: grouping_sets, .. } = grouping;
    let ids = key_ids.into_iter().chain(aggregates.iter().map(|_| ids.allocate())).collect();
    let node = Node::Aggregate { input: Box::new(plan), keys, grouping_sets, aggregates, ordered: false };
    let plan = Plan { ids, ..Plan::new(node, fields) };
    replace_placeholders(upper, pending, |placeholder| match placeholder {
        Placeholder::Aggregate(number) => Some(own_column(&plan, first + number)),
        _ => None,
    });
    plan
}

/// Replaces the placeholders of one phase in the expressions of all later phases.
fn replace_placeholders(upper: &mut Upper, pending: &mut Pending, column: impl Fn(Placeholder) -> Option<Expr>) {
    let mut replace = |expr: &mut Expr| substitute(expr, &mut |index| column(Placeholder::of(index)?));
    upper.exprs().for_each(&mut replace);
    upper.having.iter_mut().for_each(&mut replace);
    pending.windows.iter_mut().flat_map(window_exprs).for_each(&mut replace);
    pending.sets.iter_mut().flat_map(|call| &mut call.args).for_each(&mut replace);
    pending.subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs).for_each(&mut replace);
}
