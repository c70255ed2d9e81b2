//! Automatically updatable views: a write to one becomes a write to the relation in its FROM clause.

use catalog::{CheckOption, RelationKind, Table, TriggerEvent, TriggerTiming};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Distinctness, QueryBody, TableRef};

use super::target::{Target, verb};
use crate::bind::from::scan_sibling;
use crate::bind::pending::Pending;
use crate::bind::phase::{Applied, apply_subqueries};
use crate::bind::scope::{Clause, Column, Scope};
use crate::bind::{Binder, Environment};
use crate::plan::Plan;
use crate::plan::write::{CheckedRow, ConflictAction, Operation, PolicyCheck, RowQuery, ViewCheck};

pub(super) struct UpdatableView {
    pub view: Table,
    /// For each column, its ordinal among the visible columns of the base relation; `None` if it is computed.
    pub base_columns: Vec<Option<usize>>,
}

/// Whether a view is automatically updatable, judged by its own query alone.
pub enum ViewUpdatability {
    Updatable {
        base: Table,
        /// For each column, its ordinal among the visible columns of `base`; `None` if it is computed.
        base_columns: Vec<Option<usize>>,
    },
    /// With PostgreSQL's explanation.
    ReadOnly(&'static str),
}

pub fn view_updatability(view: &Table, environment: Environment<'_>) -> SqlResult<ViewUpdatability> {
    Binder::new(environment).updatability(view)
}

const NOT_ONE_RELATION: &str = "Views that do not select from a single table or view are not automatically updatable.";

impl UpdatableView {
    /// Every INSERT assigns the defaults of a view's columns, so a computed column with a default rules it out.
    pub fn check_defaults(&self) -> SqlResult<()> {
        let mut columns = self.view.visible_columns().zip(&self.base_columns);
        match columns.position(|(column, base)| column.default.is_some() && base.is_none()) {
            Some(ordinal) => Err(self.read_only_column(ordinal, TriggerEvent::Insert)),
            None => Ok(()),
        }
    }

    pub fn read_only_column(&self, ordinal: usize, event: TriggerEvent) -> SqlError {
        let column = self.view.visible_columns().nth(ordinal).map_or("", |column| &column.name);
        let message = format!("cannot {} column \"{column}\" of view \"{}\"", verb(event), self.view.name);
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_detail("View columns that are not columns of their base relation are not updatable.")
    }
}

pub(super) fn has_instead_of_trigger(view: &Table, event: TriggerEvent) -> bool {
    view.triggers.iter().any(|trigger| trigger.timing == TriggerTiming::InsteadOf && trigger.events.contains(&event))
}

impl Binder<'_> {
    /// The view with its base relation; 55000 if it is not automatically updatable. `outer` are the views above it.
    pub(super) fn updatable_view(
        &mut self,
        view: &Table,
        event: TriggerEvent,
        outer: &[UpdatableView],
    ) -> SqlResult<(UpdatableView, Table)> {
        if outer.iter().any(|other| other.view.oid == view.oid) {
            let message = format!("infinite recursion detected in rules for relation \"{}\"", view.name);
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
        let reason = match self.updatability(view)? {
            ViewUpdatability::ReadOnly(reason) => reason,
            ViewUpdatability::Updatable { base, base_columns } => {
                if event == TriggerEvent::Delete || base_columns.iter().any(Option::is_some) {
                    return Ok((UpdatableView { view: view.clone(), base_columns }, base));
                }
                "Views that have no updatable columns are not automatically updatable."
            }
        };
        let (doing, command) = match event {
            TriggerEvent::Insert => ("inserting into", "INSERT"),
            TriggerEvent::Update => ("updating", "UPDATE"),
            TriggerEvent::Delete | TriggerEvent::Truncate => ("deleting from", "DELETE"),
        };
        let message = format!("cannot {} view \"{}\"", verb(event), view.name);
        let hint = format!("To enable {doing} the view, provide an INSTEAD OF {command} trigger.");
        Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(reason).with_hint(hint))
    }

    fn updatability(&mut self, view: &Table) -> SqlResult<ViewUpdatability> {
        self.in_view(view, |binder, query| {
            let (select, name) = match simple_select(query) {
                Ok(simple) => simple,
                Err(reason) => return Ok(ViewUpdatability::ReadOnly(reason)),
            };
            let base = binder.resolve_table(name)?;
            if matches!(base.kind, RelationKind::Sequence(_) | RelationKind::MaterializedView { .. }) {
                return Ok(ViewUpdatability::ReadOnly(NOT_ONE_RELATION));
            }
            let scope = binder.base_names(select)?;
            let ids: Vec<usize> = scope.visible.iter().take(base.visible_columns().count()).map(|it| it.id).collect();
            let (targets, level) = binder.in_level(scope, Clause::SelectList, |it| it.targets(&select.targets))?;
            if let Some(reason) = obstacle_in_select_list(&level.pending) {
                return Ok(ViewUpdatability::ReadOnly(reason));
            }
            let base_column = |expr: &Expr| match expr {
                Expr::Column { index, .. } => ids.iter().position(|id| id == index),
                _ => None,
            };
            let base_columns = targets.iter().map(|target| base_column(&target.expr)).collect();
            Ok(ViewUpdatability::Updatable { base, base_columns })
        })
    }

    /// The names that the query of an updatable view uses for the relation in its FROM clause.
    fn base_names(&mut self, select: &ast::Select) -> SqlResult<Scope> {
        let TableRef::Relation { name, alias, .. } = &select.from[0] else { unreachable!("the view is updatable") };
        let base = self.resolve_table(name)?;
        Ok(Scope::of(self.relation_names(&base, &self.scan(&base), name, alias.as_ref())?))
    }

    /// Whether the innermost view selects from its table with ONLY.
    pub(super) fn selects_only(&mut self, target: &Target) -> SqlResult<bool> {
        let innermost = target.views.last().expect("the statement writes through a view");
        self.in_view(&innermost.view, |_, query| {
            Ok(matches!(updatable_select(query).from[0], TableRef::Relation { only: true, .. }))
        })
    }

    /// Applies the target's views from position `first` on to a plan that produces table rows. Returns the columns of the
    /// outermost one as expressions over the result. A view's WHERE clause applies if `is_filtered` holds for it.
    pub(super) fn through_views(
        &mut self,
        target: &Target,
        first: usize,
        mut plan: Plan,
        is_filtered: &dyn Fn(&Table) -> bool,
    ) -> SqlResult<(Plan, Vec<Expr>)> {
        let (mut columns, mut scan) = (plan.row_exprs(), scan_sibling(&target.table, &plan));
        for (depth, UpdatableView { view, .. }) in target.views.iter().enumerate().skip(first).rev() {
            (plan, columns) = self.in_view(view, |binder, query| {
                let select = updatable_select(query);
                let names = binder.base_names(select)?.needing_select(target.mentions[depth + 1]);
                let mut scope = computed_scope(names, &columns);
                // Only the innermost view selects from the table.
                scope.relations[0].scan = scan.take();
                let filter = select.filter.as_ref().filter(|_| is_filtered(view));
                Ok(binder.in_level(scope, Clause::SelectList, |it| it.apply_view(select, filter, plan))?.0)
            })?;
            if view.is_security_barrier() && is_filtered(view) {
                plan = plan.under_barrier();
            }
        }
        Ok((plan, columns))
    }

    fn apply_view(
        &mut self,
        select: &ast::Select,
        filter: Option<&ast::Expr>,
        mut plan: Plan,
    ) -> SqlResult<(Plan, Vec<Expr>)> {
        if let Some(filter) = filter {
            let row = plan.row_ids();
            plan = self.filtered(plan, filter, Clause::Where)?.with_row(&row);
        }
        let mut columns = Vec::new();
        for target in self.targets(&select.targets)? {
            columns.push(self.settle(target.expr, target.at)?);
        }
        let subqueries = std::mem::take(&mut self.level().pending.subqueries);
        Ok((apply_subqueries(plan, &mut columns, &subqueries, &mut Applied::new(&self.ids)), columns))
    }

    /// The conditions of the views that have a CHECK OPTION, or are below a view with a cascaded one.
    pub(super) fn view_checks(&mut self, target: &Target) -> SqlResult<Vec<ViewCheck>> {
        let mut checks = Vec::new();
        let mut is_cascaded = false;
        for (depth, UpdatableView { view, .. }) in target.views.iter().enumerate() {
            is_cascaded |= view.check_option() == Some(CheckOption::Cascaded);
            if is_cascaded || view.check_option().is_some() {
                checks.push(ViewCheck { view: view.name.clone(), visible: self.rows_in_view(target, depth)? });
            }
        }
        checks.reverse();
        Ok(checks)
    }

    /// The conditions of all views, innermost first, for the existing rows that ON CONFLICT DO UPDATE finds.
    pub(super) fn conflict_checks(&mut self, target: &Target, operation: &Operation) -> SqlResult<Vec<PolicyCheck>> {
        let mut checks = Vec::new();
        if !matches!(operation, Operation::Insert(Some(clause)) if !matches!(clause.action, ConflictAction::DoNothing))
        {
            return Ok(checks);
        }
        for (depth, UpdatableView { view, .. }) in target.views.iter().enumerate().rev() {
            if self.in_view(view, |_, query| Ok(updatable_select(query).filter.is_some()))? {
                let passing = self.rows_in_view(target, depth)?;
                checks.push(PolicyCheck {
                    row: CheckedRow::ConflictingInView,
                    policy: Some(view.name.clone()),
                    passing,
                });
            }
        }
        Ok(checks)
    }

    /// Reads table rows, and returns those that satisfy the WHERE clause of the target's view at `depth`.
    fn rows_in_view(&mut self, target: &Target, depth: usize) -> SqlResult<RowQuery> {
        let (id, view) = (self.new_cte(), target.views[depth].view.oid);
        let (plan, _) =
            self.through_views(target, depth, target.working_table(id, &self.ids), &|other| other.oid == view)?;
        Ok(RowQuery { id, plan: Box::new(plan) })
    }
}

/// The names of one relation, redirected to `columns`.
pub(super) fn computed_scope(mut scope: Scope, columns: &[Expr]) -> Scope {
    let mut relation = scope.relations.swap_remove(0);
    redirect(&mut relation.columns, columns);
    relation.witness = None;
    Scope::of(relation)
}

/// Gives the first of `columns` other values.
pub(super) fn redirect(columns: &mut [Column], values: &[Expr]) {
    for (column, value) in columns.iter_mut().zip(values) {
        match value {
            Expr::Column { index, .. } => (column.id, column.computed) = (*index, None),
            computed => column.computed = Some(computed.clone()),
        }
    }
}

fn updatable_select(query: &ast::Query) -> &ast::Select {
    simple_select(query).expect("the view was found to be updatable").0
}

/// The SELECT and its only relation, or the reason why the query is not that simple.
fn simple_select(query: &ast::Query) -> Result<(&ast::Select, &ast::ObjectName), &'static str> {
    let select = match &query.body {
        QueryBody::Select(select) => &**select,
        QueryBody::Nested(inner) => simple_select(inner)?.0,
        QueryBody::Values(_) => return Err(NOT_ONE_RELATION),
        QueryBody::SetOperation { .. } => {
            return Err("Views containing UNION, INTERSECT, or EXCEPT are not automatically updatable.");
        }
    };
    let obstacles = [
        (!matches!(select.distinct, Distinctness::All), "Views containing DISTINCT are not automatically updatable."),
        (!select.group_by.is_empty(), "Views containing GROUP BY are not automatically updatable."),
        (select.having.is_some(), "Views containing HAVING are not automatically updatable."),
        (query.with.is_some(), "Views containing WITH are not automatically updatable."),
        (
            query.limit.is_some() || query.offset.is_some(),
            "Views containing LIMIT or OFFSET are not automatically updatable.",
        ),
    ];
    if let Some((_, reason)) = obstacles.into_iter().find(|(applies, _)| *applies) {
        return Err(reason);
    }
    match &select.from[..] {
        [TableRef::Relation { sampled: Some(_), .. }] => {
            Err("Views containing TABLESAMPLE are not automatically updatable.")
        }
        [TableRef::Relation { name, .. }] => Ok((select, name)),
        _ => Err(NOT_ONE_RELATION),
    }
}

fn obstacle_in_select_list(pending: &Pending) -> Option<&'static str> {
    if !pending.aggregates.is_empty() {
        Some("Views that return aggregate functions are not automatically updatable.")
    } else if !pending.windows.is_empty() {
        Some("Views that return window functions are not automatically updatable.")
    } else if !pending.sets.is_empty() {
        Some("Views that return set-returning functions are not automatically updatable.")
    } else {
        None
    }
}
