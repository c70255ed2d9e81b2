//! Write plans: everything that writing to one table involves, resolved from its descriptor.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use catalog::{
    Catalog, ColumnDescriptor, ColumnId, PublishedAction, SearchPath, SqlError, SqlResult, StoredExpr, Table,
    TriggerEvent, TriggerTiming,
};
use expr::{Datum, Expr, Oid, Volatility};
use keyspace::Key;
use parking_lot::Mutex;

use super::foreign_key::ForeignKey;
use super::index::IndexPlan;
use super::partition::{ParentLink, Partitioning};
use super::trigger::Triggers;
use crate::Context;
use crate::row_format::TableFormat;

/// Positions in a write plan, and its expressions, refer to a table row.
pub(crate) struct WritePlan {
    pub table: Table,
    /// The number of visible columns. The hidden row id, if there is one, follows them.
    pub visible: usize,
    pub width: usize,
    pub(super) not_null: Vec<usize>,
    /// In the order of their names, in which PostgreSQL checks them.
    pub checks: Vec<Check>,
    pub generated: Vec<(usize, Expr)>,
    /// `None` for a view or a partitioned table.
    format: Option<Arc<TableFormat>>,
    /// In the order of the format's indexes.
    pub indexes: Vec<IndexPlan>,
    pub(super) triggers: Triggers,
    pub(super) partitioning: Option<Partitioning>,
    pub(super) parent: Option<ParentLink>,
    /// A trigger or function may run statements before a row is stored, and they must see the rows stored before it.
    pub(super) is_row_at_a_time: bool,
    /// Whether publications allow updates, and deletes.
    replica_identity: [SqlResult<()>; 2],
    /// Resolved on first use, because that needs the formats of other tables.
    foreign_keys: OnceLock<Vec<Arc<ForeignKey>>>,
    referencing_keys: OnceLock<Vec<Arc<ForeignKey>>>,
}

pub(crate) struct Check {
    pub name: String,
    /// Violated if false; NULL passes.
    pub condition: Expr,
    pub is_validated: bool,
}

/// The write plans that a statement has needed. It is cached with the statement's plan.
#[derive(Default)]
pub struct WritePlans(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// A write plan depends on other tables and on types, so it is valid for one catalog snapshot.
    catalog: Weak<Catalog>,
    plans: BTreeMap<Oid, Arc<WritePlan>>,
}

impl WritePlans {
    fn with<T>(&self, catalog: &Arc<Catalog>, access: impl FnOnce(&mut BTreeMap<Oid, Arc<WritePlan>>) -> T) -> T {
        let mut cached = self.0.lock();
        if !std::ptr::eq(cached.catalog.as_ptr(), Arc::as_ptr(catalog)) {
            *cached = Cached { catalog: Arc::downgrade(catalog), plans: BTreeMap::new() };
        }
        access(&mut cached.plans)
    }
}

impl WritePlan {
    pub fn of(ctx: &Context, table: &Table) -> SqlResult<Arc<WritePlan>> {
        let (cache, catalog) = (&ctx.shared.write_plans, &ctx.shared.catalog);
        let cached = cache.with(catalog, |plans| plans.get(&table.oid).cloned());
        if let Some(plan) = cached.filter(|plan| Arc::ptr_eq(&plan.table, table)) {
            return Ok(plan);
        }
        let plan = Arc::new(WritePlan::build(ctx, table)?);
        cache.with(catalog, |plans| plans.insert(table.oid, plan.clone()));
        Ok(plan)
    }

    pub(super) fn by_oid(ctx: &Context, table: Oid) -> SqlResult<Arc<WritePlan>> {
        WritePlan::of(ctx, ctx.shared.catalog.table(table).ok_or_else(|| missing("table"))?)
    }

    fn build(ctx: &Context, table: &Table) -> SqlResult<WritePlan> {
        table.check_supported()?;
        let format = table.stores_rows().then(|| ctx.shared.formats.get(table, &ctx.shared.catalog)).transpose()?;
        let indexes = format.as_ref().map(|format| IndexPlan::all(ctx, format)).transpose()?;
        let (checks, generated) = (checks_of(ctx, table)?, generated_columns(ctx, table)?);
        let has_before_triggers = |table: &&Table| {
            table.triggers.iter().any(|trigger| trigger.for_each_row && trigger.timing != TriggerTiming::After)
        };
        let is_row_at_a_time = ctx.shared.catalog.partition_tree(table).iter().any(has_before_triggers)
            || checks.iter().any(|check| may_run_statements(&check.condition));
        let not_null = table.visible_columns().enumerate().filter(|(_, column)| column.not_null);
        Ok(WritePlan {
            table: table.clone(),
            visible: table.visible_columns().count(),
            width: table.row_columns().count(),
            not_null: not_null.map(|(position, _)| position).collect(),
            checks,
            generated,
            format,
            indexes: indexes.unwrap_or_default(),
            triggers: Triggers::of(ctx, table)?,
            partitioning: table.partition_scheme().map(|scheme| Partitioning::of(ctx, table, scheme)).transpose()?,
            parent: table.partition_of.map(|parent| ParentLink::of(ctx, table, parent)).transpose()?,
            is_row_at_a_time,
            replica_identity: [PublishedAction::Update, PublishedAction::Delete]
                .map(|action| ctx.shared.catalog.check_replica_identity(table, action)),
            foreign_keys: OnceLock::new(),
            referencing_keys: OnceLock::new(),
        })
    }

    /// Fails if such a change is published, and a subscriber could not tell which row it concerns.
    #[inline]
    pub(super) fn check_replica_identity(&self, event: TriggerEvent) -> SqlResult<()> {
        match event {
            TriggerEvent::Update => self.replica_identity[0].clone(),
            TriggerEvent::Delete => self.replica_identity[1].clone(),
            TriggerEvent::Insert | TriggerEvent::Truncate => Ok(()),
        }
    }

    pub(super) fn stores_rows(&self) -> bool {
        self.format.is_some()
    }

    /// True if nothing is evaluated for a new row before it is stored.
    #[inline]
    pub(super) fn stores_rows_as_given(&self) -> bool {
        self.stores_rows()
            && !self.is_row_at_a_time
            && self.parent.is_none()
            && self.generated.is_empty()
            && self.checks.is_empty()
    }

    /// Panics for a view or a partitioned table.
    pub fn format(&self) -> &Arc<TableFormat> {
        self.format.as_ref().expect("rows were routed to a table that stores them")
    }

    pub fn row_key(&self, row: &[Datum]) -> SqlResult<Key> {
        self.format().primary().key_of(row)
    }

    pub fn column(&self, position: usize) -> &ColumnDescriptor {
        self.table.row_columns().nth(position).expect("the position is within a table row")
    }

    /// The table's own foreign keys.
    pub(super) fn foreign_keys(&self, ctx: &Context) -> SqlResult<&[Arc<ForeignKey>]> {
        resolve_once(&self.foreign_keys, || {
            self.table.foreign_keys.iter().map(|key| ForeignKey::new(ctx, &self.table, key)).collect()
        })
    }

    /// The foreign keys that reference the table, oldest first, as PostgreSQL fires them.
    pub(super) fn referencing_keys(&self, ctx: &Context) -> SqlResult<&[Arc<ForeignKey>]> {
        resolve_once(&self.referencing_keys, || {
            let children = self.table.referenced_by.iter().filter_map(|child| ctx.shared.catalog.table(*child));
            // The partitions of a partitioned table have copies of its foreign keys.
            let children = children.filter(|child| child.stores_rows());
            let keys = children.flat_map(|child| child.foreign_keys.iter().map(move |key| (child, key)));
            let mut keys: Vec<_> = keys.filter(|(_, key)| key.target == self.table.oid).collect();
            keys.sort_by_key(|(_, key)| key.oid);
            keys.into_iter().map(|(child, key)| ForeignKey::new(ctx, child, key)).collect()
        })
    }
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

fn checks_of(ctx: &Context, table: &Table) -> SqlResult<Vec<Check>> {
    let mut checks = Vec::with_capacity(table.checks.len());
    for check in &table.checks {
        let condition = evaluable(ctx, table, &check.condition)?;
        checks.push(Check { name: check.name.clone(), condition, is_validated: check.validated });
    }
    checks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(checks)
}

fn generated_columns(ctx: &Context, table: &Table) -> SqlResult<Vec<(usize, Expr)>> {
    let columns = table.visible_columns().enumerate();
    let generated = columns.filter_map(|(position, column)| Some((position, column.generated.as_ref()?)));
    generated.map(|(position, stored)| Ok((position, evaluable(ctx, table, stored)?))).collect()
}

/// A stored expression over a table row, with the current definitions of the domains and functions that it uses.
pub(super) fn evaluable(ctx: &Context, table: &Table, stored: &StoredExpr) -> SqlResult<Expr> {
    let mut expr = stored.over_row(table)?;
    expr.refresh(&ctx.shared.catalog.definitions(&SearchPath::empty(table.database)));
    Ok(expr)
}

/// Whether the expression calls a user function that may write, or see the writes of the running statement.
pub(super) fn may_run_statements(expr: &Expr) -> bool {
    expr.any(&mut |part| matches!(part, Expr::Routine { routine, .. } if routine.volatility == Volatility::Volatile))
}

/// The position of a column in a table row.
pub(super) fn position_of(table: &Table, column: ColumnId) -> SqlResult<usize> {
    table.row_columns().position(|it| it.id == column).ok_or_else(|| missing("column"))
}

pub(super) fn missing(what: &str) -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, format!("a write refers to a {what} that does not exist"))
}
