//! Routing rows to partitions, and converting them between the layouts of a partition and its parent.

use std::borrow::Cow;
use std::sync::Arc;

use catalog::{IndexDescriptor, PartitionScheme, Table, TableUse};
use functions::Expr;
use keyspace::{IndexId, Key};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, Row};

use super::change::differ;
use super::constraints::shown;
use super::named_key::part_name;
use super::plan::{ParentLink, Partitioning, WritePlan, missing, position_of};
use super::planning::evaluable;
use crate::Context;
use crate::large_values::read_row;
use crate::partition_bounds::PartitionBounds;

pub use crate::partition_key::supports_hash_partitioning;

impl Partitioning {
    pub fn of(ctx: &Context, table: &Table, scheme: &PartitionScheme) -> SqlResult<Partitioning> {
        let mut key = Vec::with_capacity(scheme.columns.len());
        for part in &scheme.columns {
            key.push(match (scheme.expression(part), table.column(part.column)) {
                (Some(stored), _) => evaluable(ctx, table, stored)?,
                (None, Some(column)) => Expr::Column { index: position_of(table, column.id)?, ty: column.ty },
                (None, None) => return Err(missing("column")),
            });
        }
        Ok(Partitioning { table: table.clone(), key, bounds: PartitionBounds::of(&ctx.shared.catalog, table, scheme)? })
    }

    async fn find(&self, ctx: &Context, row: &[Datum]) -> SqlResult<Option<Oid>> {
        let found = match &self.key[..] {
            [Expr::Column { index, .. }] => self.bounds.find(&row[*index..=*index])?,
            key => self.bounds.find(&ctx.compute(key, row).await?)?,
        };
        let found = found.zip(self.table.partition_scheme());
        Ok(found.map(|(position, scheme)| scheme.partitions[position].table))
    }
}

impl ParentLink {
    pub fn of(ctx: &Context, partition: &Table, parent: Oid) -> SqlResult<ParentLink> {
        let plan = WritePlan::by_oid(ctx, parent)?;
        let position = |own: &catalog::ColumnDescriptor| {
            plan.table.row_columns().position(|it| it.hidden == own.hidden && (it.hidden || it.name == own.name))
        };
        let positions: Vec<Option<usize>> = partition.row_columns().map(position).collect();
        let is_identity = positions.iter().copied().eq((0..plan.width).map(Some));
        Ok(ParentLink { plan, positions, is_identity })
    }

    /// Whether the row is the same in both layouts.
    fn keeps(&self, row: &[Datum]) -> bool {
        self.is_identity && row.len() == self.positions.len()
    }

    fn to_parent(&self, row: Row) -> Row {
        if self.keeps(&row) {
            return row;
        }
        let mut converted = vec![Datum::Null; self.plan.width];
        for (value, position) in row.into_iter().zip(&self.positions) {
            if let Some(position) = position {
                converted[*position] = value;
            }
        }
        converted
    }

    fn to_partition(&self, mut row: Row) -> Row {
        if self.keeps(&row) {
            return row;
        }
        let take =
            |position: &Option<usize>| position.map_or(Datum::Null, |at| std::mem::replace(&mut row[at], Datum::Null));
        self.positions.iter().map(take).collect()
    }
}

impl WritePlan {
    /// The leaf partition that a row of this table belongs to, and the row in its layout. 23514 if there is none.
    /// The partitions on the way are locked for the use, if there is one.
    pub(super) async fn route(
        self: &Arc<Self>,
        ctx: &Context,
        mut row: Row,
        how: Option<TableUse>,
    ) -> SqlResult<(Arc<WritePlan>, Row)> {
        let mut plan = self.clone();
        while let Some(partitioning) = &plan.partitioning {
            let Some(table) = partitioning.find(ctx, &row).await? else {
                return Err(plan.no_partition(ctx, &ctx.compute(&partitioning.key, &row).await?));
            };
            plan = WritePlan::by_oid(ctx, table)?;
            if let Some(how) = how {
                ctx.lock_table(&plan.table, how).await?;
            }
            row = plan.parent.as_ref().ok_or_else(|| missing("partitioned table"))?.to_partition(row);
        }
        Ok((plan, row))
    }

    /// Takes the locks that the insertion of a row with these visible columns needs in [`WritePlan::route`].
    pub(super) async fn lock_route(self: &Arc<Self>, ctx: &Context, row: &[Datum]) -> SqlResult<()> {
        let Some(partitioning) = &self.partitioning else { return Ok(()) };
        let Some(partition) = partitioning.find(ctx, row).await? else { return Ok(()) };
        let plan = WritePlan::by_oid(ctx, partition)?;
        ctx.lock_table(&plan.table, TableUse::Write).await?;
        if plan.partitioning.is_some() {
            let mut row = row.to_vec();
            row.resize(self.width, Datum::Null);
            Box::pin(plan.lock_route(ctx, &plan.convert_from(self, row))).await?;
        }
        Ok(())
    }

    /// The leaf partition or member that stores an existing row of this table, and the row in its layout.
    pub(super) async fn locate(
        self: &Arc<Self>,
        ctx: &Context,
        row: Row,
        how: TableUse,
    ) -> SqlResult<(Arc<WritePlan>, Row)> {
        if self.table.is_hierarchy() {
            return self.member_row(ctx, &row);
        }
        let (partition, row) = if self.routes_by_routine {
            Box::pin(self.search(ctx, row)).await?
        } else {
            self.route(ctx, row, None).await?
        };
        ctx.lock_table(&partition.table, how).await?;
        // In a descriptor of an earlier release, a table with a primary key never has the row id of its partitions.
        if row.get(partition.visible).is_some_and(Datum::is_null) {
            let message = format!("partition \"{}\" lacks the primary key of its table", partition.table.name);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Add the primary key to the partition."));
        }
        Ok((partition, row))
    }

    /// A user function in a partition key may have given another result when the row was stored, so the route is verified.
    async fn search(self: &Arc<Self>, ctx: &Context, row: Row) -> SqlResult<(Arc<WritePlan>, Row)> {
        let routed = match self.route(ctx, row.clone(), None).await {
            Err(error) if error.state() != sqlstate::CHECK_VIOLATION => return Err(error),
            routed => routed,
        };
        if let Ok((partition, converted)) = &routed
            && partition.has_row(ctx, converted).await?
        {
            return routed;
        }
        for table in ctx.shared.catalog.partition_tree(&self.table) {
            if table.stores_rows() {
                let partition = WritePlan::of(ctx, table)?;
                let converted = partition.convert_from(self, row.clone());
                if partition.has_row(ctx, &converted).await? {
                    return Ok((partition, converted));
                }
            }
        }
        routed
    }

    /// Whether the statement's snapshot shows exactly this row in the table.
    async fn has_row(&self, ctx: &Context, row: &Row) -> SqlResult<bool> {
        let Ok(key) = self.row_key(row) else { return Ok(false) };
        let found = ctx.txn().reads().get(ctx.snapshot(), std::slice::from_ref(&key), None).await?;
        let Some(value) = found.into_iter().next().flatten() else { return Ok(false) };
        let stored = read_row(ctx, self.format().row_layout()?, &key, &value).await?;
        // A hidden row id is unique in the whole tree, but two partitions may each have a primary key of their own.
        let columns: Vec<usize> = (0..self.visible).collect();
        Ok(self.width > self.visible || !differ(&stored, row, &columns))
    }

    /// The primary key that a row of this partitioned table has in its partition.
    pub async fn key_in_partition(self: &Arc<Self>, ctx: &Context, row: Row, how: TableUse) -> SqlResult<Key> {
        let (partition, row) = self.locate(ctx, row, how).await?;
        partition.row_key(&row)
    }

    /// Converts a row to the layout of `ancestor`, which is this table or one that it is a partition or member of.
    pub(super) fn to_ancestor(&self, ancestor: &WritePlan, row: Row) -> Row {
        match &self.parent {
            Some(link) if self.table.oid != ancestor.table.oid => link.plan.to_ancestor(ancestor, link.to_parent(row)),
            None if ancestor.table.is_hierarchy() && self.stores_rows() => ancestor.row_of_member(self.table.oid, row),
            _ => row,
        }
    }

    /// The inverse of [`WritePlan::to_ancestor`].
    pub(super) fn convert_from(&self, ancestor: &WritePlan, row: Row) -> Row {
        match &self.parent {
            Some(link) if self.table.oid != ancestor.table.oid => {
                link.to_partition(link.plan.convert_from(ancestor, row))
            }
            _ => row,
        }
    }

    /// The index of `ancestor` that `index` is, or is attached to.
    pub(super) fn index_in(&self, ancestor: &WritePlan, index: &IndexDescriptor) -> Option<IndexId> {
        match &self.parent {
            Some(link) if self.table.oid != ancestor.table.oid => {
                let attached_to = link.plan.table.indexes.iter().find(|it| Some(it.oid) == index.parent)?;
                link.plan.index_in(ancestor, attached_to)
            }
            _ => Some(index.id),
        }
    }

    /// Whether the row satisfies the table's partition constraint, which includes those of its ancestors.
    pub async fn is_within_bounds(&self, ctx: &Context, row: &Row) -> SqlResult<bool> {
        let (mut plan, mut row) = (self, Cow::Borrowed(row));
        while let Some(link) = &plan.parent {
            if !link.keeps(&row) {
                row = Cow::Owned(link.to_parent(row.into_owned()));
            }
            let partitioning = link.plan.partitioning.as_ref().ok_or_else(|| missing("partitioned table"))?;
            if partitioning.find(ctx, &row).await? != Some(plan.table.oid) {
                return Ok(false);
            }
            plan = &link.plan;
        }
        Ok(true)
    }

    pub(super) fn out_of_bounds(&self, ctx: &Context, row: &Row) -> SqlError {
        let message = format!("new row for relation \"{}\" violates partition constraint", self.table.name);
        self.row_error(ctx, sqlstate::CHECK_VIOLATION, message, row)
    }

    fn no_partition(&self, ctx: &Context, values: &[Datum]) -> SqlError {
        let table = &self.table;
        let (mut names, mut texts) = (Vec::new(), Vec::new());
        if let Some((scheme, partitioning)) = table.partition_scheme().zip(self.partitioning.as_ref()) {
            names.extend(
                scheme.columns.iter().map(|it| part_name(&ctx.shared.catalog, table, it, scheme.expression(it))),
            );
            texts.extend(values.iter().zip(&partitioning.key).map(|(value, part)| shown(ctx, value, part.ty())));
        }
        let (names, texts) = (names.join(", "), texts.join(", "));
        SqlError::new(sqlstate::CHECK_VIOLATION, format!("no partition of relation \"{}\" found for row", table.name))
            .with_detail(format!("Partition key of the failing row contains ({names}) = ({texts})."))
            .on_table(ctx.schema_of(table), &table.name)
    }
}
