//! Builds the write plan of a table from its descriptor, or takes it from the cache of the statement.

use std::sync::{Arc, OnceLock};

use catalog::{Catalog, PublishedAction, SearchPath, StoredExpr, Table};
use functions::Expr;
use planner::plan::counter::may_use_setting;
use planner::plan::expression::may_run_statements;
use sqlstate::SqlResult;
use types::{Datum, Oid, SqlType};

use super::column_mask::ColumnMask;
use super::hierarchy::positions_in_members;
use super::plan::ForeignKey;
use super::plan::IndexPlan;
use super::plan::Triggers;
use super::plan::{Check, WritePlan, missing, position_of};
use super::plan::{ParentLink, Partitioning, RewritePlan};
use super::steps::{WriteStep, WriteSteps};
use crate::Context;

/// The keys under which the catalog keeps facts about all partitions of a table.
#[derive(PartialEq)]
enum TreeProperty {
    RunsStatements,
    RoutesByRoutine,
    UsesSetting(String),
}

impl WritePlan {
    pub fn of(ctx: &Context, table: &Table) -> SqlResult<Arc<WritePlan>> {
        let (cache, catalog) = (&ctx.shared.write_plans, &ctx.shared.catalog);
        let key = (table.oid, table.is_hierarchy());
        let cached = cache.with(catalog, |plans| plans.get(&key).cloned());
        if let Some(plan) = cached.filter(|plan| Arc::ptr_eq(&plan.table, table)) {
            return Ok(plan);
        }
        let plan = Arc::new(WritePlan::build(ctx, table)?);
        cache.with(catalog, |plans| plans.insert(key, plan.clone()));
        Ok(plan)
    }

    pub(super) fn by_oid(ctx: &Context, table: Oid) -> SqlResult<Arc<WritePlan>> {
        WritePlan::of(ctx, ctx.shared.catalog.table(table).ok_or_else(|| missing("table"))?)
    }

    pub(super) fn build(ctx: &Context, table: &Table) -> SqlResult<WritePlan> {
        table.check_supported()?;
        let format = table.stores_rows().then(|| ctx.shared.formats.get(table, &ctx.shared.catalog)).transpose()?;
        let indexes = format.as_ref().map(|format| IndexPlan::all(ctx, format)).transpose()?;
        let rewrite = format.as_ref().zip(table.rewrite.as_deref());
        let rewrite = rewrite.map(|(format, rewrite)| RewritePlan::new(ctx, format, rewrite)).transpose()?;
        let (checks, generated) = (checks_of(ctx, table)?, generated_columns(ctx, table)?);
        let conditions = checks.iter().map(|check| &check.condition);
        let may_wait = conditions.chain(generated.iter().map(|(_, expr)| expr)).any(crate::may_wait);
        let indexes = indexes.unwrap_or_default();
        let triggers = Triggers::of(ctx, table)?;
        let is_row_at_a_time = *ctx.shared.catalog.derived(table, TreeProperty::RunsStatements, |catalog| {
            catalog.partition_tree(table).into_iter().any(|it| runs_statements(catalog, it))
        });
        let not_null = table.visible_columns().enumerate().filter(|(_, column)| column.not_null && !column.is_virtual);
        let types = || table.visible_columns().map(|column| column.ty);
        let is_alterable = |ty: SqlType| ty.is_composite() || ty.is_enum();
        let may_have_modifiers = |ty: SqlType| ty.typmod >= 0 || ty.element().unwrap_or(ty).is_composite();
        Ok(WritePlan {
            table: table.clone(),
            visible: table.visible_columns().count(),
            width: table.row_columns().count(),
            not_null: not_null.map(|(position, _)| position).collect(),
            types: types().collect(),
            alterable: types().enumerate().filter(|(_, ty)| is_alterable(ty.element().unwrap_or(*ty))).collect(),
            with_modifiers: types().enumerate().filter(|(_, ty)| may_have_modifiers(*ty)).collect(),
            checks,
            generated,
            format,
            may_wait,
            key_columns: key_columns(table, &indexes)?,
            indexes,
            rewrite: rewrite.map(Box::new),
            triggers,
            partitioning: table.partition_scheme().map(|scheme| Partitioning::of(ctx, table, scheme)).transpose()?,
            routes_by_routine: table.partition_scheme().is_some()
                && *ctx.shared.catalog.derived(table, TreeProperty::RoutesByRoutine, |catalog| {
                    catalog.partition_tree(table).into_iter().any(|it| may_route_differently(catalog, it))
                }),
            parent: table.partition_of.map(|parent| ParentLink::of(ctx, table, parent)).transpose()?,
            members: positions_in_members(&ctx.shared.catalog, table)?,
            steps: WriteSteps::of_table(&ctx.shared.catalog, table)
                | WriteStep::NestedStatements.when(is_row_at_a_time),
            replica_identity: [PublishedAction::Update, PublishedAction::Delete]
                .map(|action| ctx.shared.catalog.check_replica_identity(table, action)),
            foreign_keys: OnceLock::new(),
            declared_keys: OnceLock::new(),
            referencing_keys: OnceLock::new(),
        })
    }

    /// The table's own foreign keys.
    pub(super) fn foreign_keys(&self, ctx: &Context) -> SqlResult<&[Arc<ForeignKey>]> {
        resolve_once(&self.foreign_keys, || {
            self.table.foreign_keys.iter().map(|key| ForeignKey::new(ctx, &self.table, key)).collect()
        })
    }

    /// The foreign keys that the table's writes check, without the copies for each partition of a referenced table.
    pub(super) fn declared_keys(&self, ctx: &Context) -> SqlResult<&[Arc<ForeignKey>]> {
        resolve_once(&self.declared_keys, || {
            let enabled =
                self.table.foreign_keys.iter().filter(|key| !self.table.foreign_keys_disabled || key.enabled_on_table);
            let declared = enabled.filter(|key| !key.not_enforced && !self.table.is_derived_key(key));
            declared.map(|key| ForeignKey::new(ctx, &self.table, key)).collect()
        })
    }

    /// The foreign keys that reference the table, oldest first, as PostgreSQL fires them.
    pub(super) fn referencing_keys(&self, ctx: &Context) -> SqlResult<&[Arc<ForeignKey>]> {
        resolve_once(&self.referencing_keys, || {
            let children = self.table.referenced_by.iter().filter_map(|child| ctx.shared.catalog.table(*child));
            // The partitions of a partitioned table have copies of its foreign keys.
            let children = children.filter(|child| child.stores_rows());
            let keys = children.flat_map(|child| child.foreign_keys.iter().map(move |key| (child, key)));
            let mut keys: Vec<_> = keys.filter(|(_, key)| key.target == self.table.oid && !key.not_enforced).collect();
            keys.sort_by_key(|(_, key)| key.oid);
            keys.into_iter().map(|(child, key)| ForeignKey::new(ctx, child, key)).collect()
        })
    }
}

/// Whether a trigger or a condition of the table may run statements between two rows.
fn runs_statements(catalog: &Catalog, table: &Table) -> bool {
    // The result is cached, so an interrupted test must return the value that is always safe.
    table.triggers.iter().any(|trigger| WriteSteps::of_trigger(trigger).has_any(WriteStep::NestedStatements))
        || conditions(table)
            .any(|stored| evaluable_in(catalog, table, stored).ok().is_none_or(|expr| may_run_statements(&expr)))
}

/// Whether a condition or a generated column of the table, or of a partition, may use the custom setting `name`.
pub(super) fn uses_setting(catalog: &Catalog, table: &Table, name: &str) -> bool {
    *catalog.derived(table, TreeProperty::UsesSetting(name.to_owned()), |catalog| {
        catalog.partition_tree(table).into_iter().any(|member| {
            let generated = member.visible_columns().filter_map(|column| column.generated.as_ref());
            conditions(member).chain(generated).any(|stored| {
                evaluable_in(catalog, member, stored).ok().is_none_or(|expr| may_use_setting(&expr, name))
            })
        })
    })
}

/// The conditions of the table's enforced checks and of its triggers.
fn conditions(table: &Table) -> impl Iterator<Item = &StoredExpr> {
    let checks = table.listed_checks().filter(|check| !check.not_enforced).map(|check| &check.condition);
    checks.chain(table.triggers.iter().filter_map(|trigger| trigger.condition.as_ref()))
}

/// Whether a stored row may have had another partition key: from a user function, or under an earlier release.
fn may_route_differently(catalog: &Catalog, table: &Table) -> bool {
    if table.partition_scheme().is_some_and(|scheme| catalog.partition_limits(table, scheme).is_unreliable) {
        return true;
    }
    let mut expressions = table.partition_scheme().into_iter().flat_map(|scheme| &scheme.expressions);
    expressions
        .any(|stored| stored.to_expr().is_ok_and(|expr| expr.any(&mut |part| matches!(part, Expr::Routine { .. }))))
}

fn resolve_once(
    cell: &OnceLock<Vec<Arc<ForeignKey>>>,
    resolve: impl FnOnce() -> SqlResult<Vec<ForeignKey>>,
) -> SqlResult<&[Arc<ForeignKey>]> {
    if let Some(keys) = cell.get() {
        return Ok(keys);
    }
    let keys = resolve()?.into_iter().map(Arc::new).collect();
    Ok(cell.get_or_init(|| keys))
}

/// The referencing columns, the primary key, and the columns of the other indexes that a foreign key can reference.
fn key_columns(table: &Table, indexes: &[IndexPlan]) -> SqlResult<ColumnMask> {
    let referencing = table.foreign_keys.iter().flat_map(|key| &key.columns).map(|id| position_of(table, *id));
    let referencing = ColumnMask::of(referencing.collect::<SqlResult<Vec<_>>>()?);
    let keys = indexes
        .iter()
        .filter(|it| it.steps.has_any(WriteStep::PrimaryKey | WriteStep::UniqueEntries | WriteStep::Exclusion));
    Ok(keys.fold(referencing, |mask, index| mask | index.mask))
}

fn checks_of(ctx: &Context, table: &Table) -> SqlResult<Vec<Check>> {
    let mut checks = Vec::with_capacity(table.checks.len());
    for (position, column) in table.visible_columns().enumerate().filter(|(_, it)| it.is_virtual && it.not_null) {
        let value = StoredExpr::of_row(table, Expr::Column { index: position, ty: column.ty });
        let condition = Expr::null_test(evaluable(ctx, table, &value)?, true);
        let name = format!("{}_{}_not_null", table.name, column.name);
        checks.push(Check { name, condition, is_validated: true, not_null: Some(position) });
    }
    for check in table.listed_checks().filter(|check| !check.not_enforced) {
        let condition = evaluable(ctx, table, &check.condition)?;
        let not_null = check.not_null_column().map(|column| position_of(table, column)).transpose()?;
        checks.push(Check { name: check.name.clone(), condition, is_validated: check.validated, not_null });
    }
    checks
        .sort_by(|a, b| (a.not_null.is_none(), a.not_null, &a.name).cmp(&(b.not_null.is_none(), b.not_null, &b.name)));
    Ok(checks)
}

fn generated_columns(ctx: &Context, table: &Table) -> SqlResult<Vec<(usize, Expr)>> {
    let mut generated = Vec::new();
    for (position, column) in table.visible_columns().enumerate() {
        if column.is_virtual {
            generated.push((position, Expr::Const { value: Datum::Null, ty: column.ty }));
        } else if let Some(stored) = &column.generated {
            generated.push((position, evaluable(ctx, table, stored)?));
        }
    }
    Ok(generated)
}

/// A stored expression over a table row, with the current definitions of the domains, functions and casts that it uses.
pub(super) fn evaluable(ctx: &Context, table: &Table, stored: &StoredExpr) -> SqlResult<Expr> {
    evaluable_in(&ctx.shared.catalog, table, stored)
}

fn evaluable_in(catalog: &Catalog, table: &Table, stored: &StoredExpr) -> SqlResult<Expr> {
    let mut expr = stored.over_row(table)?;
    let path = SearchPath::empty(table.database);
    let definitions = catalog.definitions(&path);
    expr.try_refresh(&definitions)?;
    definitions.try_apply_json_casts(&mut expr)?;
    catalog.guard_builtin_calls(table.database, &mut expr);
    Ok(expr)
}
