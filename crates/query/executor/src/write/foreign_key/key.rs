//! A foreign key resolved against its two tables: how keys compare, whether parents exist, and the errors.
//!
//! The two sides may have different types. As in PostgreSQL, keys are compared in the referenced column's type.

use std::sync::Arc;

use catalog::{ColumnId, ForeignKeyDescriptor, ReferentialAction, ServerVersion, Table};
use functions::Expr;
use functions::resolve::{Coercion, Resolver};
use keyspace::Key;
use sqlstate::{SqlError, SqlResult};
use types::casts::CastContext;
use types::{BuiltIn, CastMethod, Datum, Oid, Row, SqlType};

use super::parents::ParentRead;
use super::user_cast::{convert, needs_user_cast};
use crate::write::change::differ;
use crate::write::deferred::Constraint;
use crate::write::latest::QueuedForCheck;
use crate::write::plan::{ChildColumns, ForeignKey, Parents, UserCast, missing, position_of};
use crate::{BATCH_ROWS, Context};

/// The table whose types the values of a key have.
#[derive(Clone, Copy)]
enum Side {
    Child,
    Parent,
}

impl ChildColumns {
    fn new(ctx: &Context, table: &Table, ids: &[ColumnId]) -> SqlResult<ChildColumns> {
        let format = ctx.shared.formats.get(table, &ctx.shared.catalog)?;
        let columns = ids.iter().map(|id| position_of(table, *id)).collect::<SqlResult<_>>()?;
        let types = ids.iter().filter_map(|id| table.column(*id)).map(|column| column.ty).collect();
        Ok(ChildColumns { format, columns, types })
    }

    pub fn table(&self) -> &Table {
        &self.format.table
    }

    /// The key's values in a table row.
    pub fn values(&self, row: &Row) -> Row {
        self.columns.iter().map(|column| row[*column].clone()).collect()
    }
}

impl ForeignKey {
    pub fn new(ctx: &Context, child: &Table, descriptor: &ForeignKeyDescriptor) -> SqlResult<ForeignKey> {
        let parent = ctx.shared.catalog.table(descriptor.target).ok_or_else(|| missing("table"))?;
        let declared = child.is_derived_key(descriptor).then(|| child.declared_key(descriptor));
        let referencing = ChildColumns::new(ctx, child, &descriptor.columns)?;
        let parent = Parents::new(&ctx.shared.catalog, parent, &descriptor.target_columns)?;
        let user_cast = |(&from, &to): (&SqlType, &SqlType)| {
            needs_user_cast(from, to).then(|| UserCast::new(&ctx.shared.catalog, child.database, from, to))
        };
        Ok(ForeignKey {
            user_casts: referencing.types.iter().zip(&parent.types).map(user_cast).collect(),
            child: referencing,
            parent,
            declared: declared.map(|key| ForeignKey::new(ctx, child, key).map(Arc::new)).transpose()?,
            original: ctx.shared.catalog.original_key(child, descriptor).1.oid,
            descriptor: descriptor.clone(),
        })
    }

    /// Whether the update, or else the deletion, of a parent key writes to the child table.
    pub(super) fn writes_children(&self, is_update: bool) -> bool {
        let action = if is_update { self.descriptor.on_update } else { self.descriptor.on_delete };
        !matches!(action, ReferentialAction::NoAction | ReferentialAction::Restrict)
    }

    /// The reference that a child row makes; `None` if it has a NULL and needs no parent. 23503 for a MATCH FULL key
    /// that is partly NULL.
    pub(super) fn reference_of(&self, ctx: &Context, row: &Row) -> SqlResult<Option<Row>> {
        let values = self.child.values(row);
        let nulls = values.iter().filter(|value| value.is_null()).count();
        if self.descriptor.match_full && nulls > 0 && nulls < values.len() {
            let detail = "MATCH FULL does not allow mixing of null and nonnull key values.";
            return Err(self.child_violation(ctx).with_detail(detail));
        }
        Ok((nulls == 0).then_some(values))
    }

    pub(super) fn has_user_cast(&self) -> bool {
        self.user_casts.iter().any(Option::is_some)
    }

    /// The types under which equal references have the same parent, unless the key has a user-defined cast. Strings are compared as
    /// the parent compares them.
    pub(super) fn reference_types(&self) -> Vec<SqlType> {
        let compared = |(child, parent): (&SqlType, &SqlType)| {
            if child.base() == SqlType::CITEXT { *parent } else { child.with_collation(parent.collation) }
        };
        self.child.types.iter().zip(&self.parent.types).map(compared).collect()
    }

    /// True if two child rows make the same reference.
    pub(super) fn have_same_reference(&self, left: &Row, right: &Row) -> bool {
        if self.has_user_cast() {
            return !differ(left, right, &self.child.columns);
        }
        let types = self.reference_types();
        // The parent's key format may tell equal rows and ranges apart.
        let key =
            |row: &Row| self.child.columns.iter().map(|column| row[*column].without_part_types()).collect::<Row>();
        are_equal(&types, &key(left), &key(right))
    }

    /// The parent key that equals a reference; `None` if the parent's types have no such value.
    pub(super) async fn parent_key(&self, ctx: &Context, reference: &[Datum]) -> SqlResult<Option<Row>> {
        let mut key = Row::with_capacity(reference.len());
        for (at, value) in reference.iter().enumerate() {
            let converted = match &self.user_casts[at] {
                Some(user) => Some(Box::pin(convert(ctx, self.child.table(), &user.to_parent, value)).await?),
                None => equal_value(ctx, value, self.child.types[at], self.parent.types[at]),
            };
            let Some(converted) = converted.filter(|it| !it.is_null()) else { return Ok(None) };
            key.push(converted);
        }
        Ok(Some(key))
    }

    /// A parent key as the referencing columns store it. Fails like an assignment if they cannot hold it.
    pub(super) async fn assign_to_child(&self, ctx: &Context, parent_key: &[Datum]) -> SqlResult<Row> {
        let mut reference = Row::with_capacity(parent_key.len());
        for (at, value) in parent_key.iter().enumerate() {
            reference.push(match &self.user_casts[at] {
                Some(user) => Box::pin(convert(ctx, self.child.table(), &user.to_child, value)).await?,
                None => cast(ctx, value, self.parent.types[at], self.child.types[at])?,
            });
        }
        Ok(reference)
    }

    /// 23503 unless each of these child rows has its parent at the statement's snapshot.
    pub async fn validate_rows(&self, ctx: &Context, rows: &[Row]) -> SqlResult<()> {
        if self.declared.is_some() {
            return Ok(());
        }
        self.check_rows(ctx, rows.iter().collect(), ParentRead::Snapshot).await
    }

    /// The child rows that have a parent at the statement's snapshot.
    pub async fn rows_with_parent(&self, ctx: &Context, rows: Vec<Row>) -> SqlResult<Vec<Row>> {
        let mut keys = Vec::with_capacity(rows.len());
        for row in &rows {
            keys.push(match self.reference_of(ctx, row) {
                Ok(Some(reference)) => self.parent_key(ctx, &reference).await?,
                _ => None,
            });
        }
        let exist = self.parents_exist(ctx, keys, ParentRead::Snapshot).await?;
        Ok(rows.into_iter().zip(exist).filter_map(|(row, exists)| exists.then_some(row)).collect())
    }

    async fn parents_exist(&self, ctx: &Context, keys: Vec<Option<Row>>, read: ParentRead) -> SqlResult<Vec<bool>> {
        if let Some(how) = read.table_use() {
            ctx.lock_table(&self.parent.table, how).await?;
        }
        match self.descriptor.period {
            true => Box::pin(self.are_covered(ctx, &keys, read)).await,
            false => self.parent.exist(ctx, keys, read).await,
        }
    }

    async fn check_rows(&self, ctx: &Context, rows: Vec<&Row>, read: ParentRead) -> SqlResult<()> {
        let mut references = Vec::with_capacity(rows.len());
        for row in rows {
            references.extend(self.reference_of(ctx, row)?);
        }
        match self.dangling(ctx, &references, read).await?.first() {
            Some(reference) => Err(self.missing_parent(ctx, reference)),
            None => Ok(()),
        }
    }

    /// The constraint, for an event that a change to the table `changed` causes.
    pub(super) fn constraint(&self, changed: Oid) -> Constraint {
        Constraint::of_foreign_key(self.child.table(), &self.descriptor, changed)
    }

    /// 23503 unless those of these child rows that still exist have their parents.
    pub async fn check_children(&self, ctx: &Context, row_keys: &[Key]) -> SqlResult<()> {
        let mut queued = QueuedForCheck::new(ctx, &self.child.format, row_keys);
        while let Some(rows) = queued.next(ctx, &self.child.columns).await? {
            self.check_rows(ctx, rows.iter().collect(), ParentRead::Locked).await?;
        }
        Ok(())
    }

    /// The references that have no parent row, in their order.
    pub(super) async fn dangling(&self, ctx: &Context, references: &[Row], read: ParentRead) -> SqlResult<Vec<Row>> {
        self.without_parent(ctx, references, Side::Child, read).await
    }

    /// The parent keys that no row has, in their order. The others are locked.
    pub(super) async fn absent_parents(&self, ctx: &Context, keys: &[Row]) -> SqlResult<Vec<Row>> {
        self.without_parent(ctx, keys, Side::Parent, ParentRead::Locked).await
    }

    /// 23503 unless each of these parent keys, which child rows reference, exists.
    pub(super) async fn require_parents(&self, ctx: &Context, keys: &[Row]) -> SqlResult<()> {
        match self.absent_parents(ctx, keys).await?.first() {
            Some(key) => Err(self.still_referenced(ctx, key)),
            None => Ok(()),
        }
    }

    async fn without_parent(&self, ctx: &Context, all: &[Row], side: Side, read: ParentRead) -> SqlResult<Vec<Row>> {
        let mut absent = Vec::new();
        for batch in all.chunks(BATCH_ROWS) {
            ctx.yield_if_due().await?;
            let mut keys = Vec::with_capacity(batch.len());
            for values in batch {
                keys.push(match side {
                    Side::Child => self.parent_key(ctx, values).await?,
                    Side::Parent => Some(values.clone()),
                });
            }
            let exist = self.parents_exist(ctx, keys, read).await?;
            absent.extend(batch.iter().zip(exist).filter(|(_, exists)| !exists).map(|(values, _)| values.clone()));
        }
        Ok(absent)
    }

    pub(super) fn missing_parent(&self, ctx: &Context, reference: &[Datum]) -> SqlError {
        let key = describe(ctx, self.child.table(), &self.descriptor.columns, reference);
        let parent = &self.parent.table.name;
        self.child_violation(ctx).with_detail(format!("Key {key} is not present in table \"{parent}\"."))
    }

    pub(super) fn still_referenced(&self, ctx: &Context, parent_key: &[Datum]) -> SqlError {
        let (child, constraint) = ctx.shared.catalog.original_key(self.child.table(), &self.descriptor);
        let message = format!(
            "update or delete on table \"{}\" violates foreign key constraint \"{}\" on table \"{}\"",
            self.parent.table.name, constraint.name, child.name
        );
        let key = describe(ctx, &self.parent.table, &self.descriptor.target_columns, parent_key);
        violation(ctx, child, constraint, message)
            .with_detail(format!("Key {key} is still referenced from table \"{}\".", child.name))
    }

    /// The error of RESTRICT, which has its own SQLSTATE from PostgreSQL 18 on.
    pub(super) fn restricted(&self, ctx: &Context, parent_key: &[Datum]) -> SqlError {
        let mut error = self.still_referenced(ctx, parent_key);
        let version = ctx.shared.host.environment().setting("server_version_num");
        if version.and_then(|number| number.parse::<i64>().ok()) >= Some(ServerVersion::V18.number()) {
            error.0.state = sqlstate::SqlState::new(sqlstate::RESTRICT_VIOLATION);
            error.0.message = error.0.message.replacen("violates foreign", "violates RESTRICT setting of foreign", 1);
        }
        error
    }

    fn child_violation(&self, ctx: &Context) -> SqlError {
        let (child, name) = (&self.child.table().name, &self.descriptor.name);
        let message = format!("insert or update on table \"{child}\" violates foreign key constraint \"{name}\"");
        violation(ctx, self.child.table(), &self.descriptor, message)
    }
}

fn violation(ctx: &Context, child: &Table, key: &ForeignKeyDescriptor, message: String) -> SqlError {
    SqlError::new(sqlstate::FOREIGN_KEY_VIOLATION, message)
        .on_table(ctx.schema_of(child), &child.name)
        .on_constraint(&key.name)
}

/// `(a, b)=(1, 2)`
fn describe(ctx: &Context, table: &Table, ids: &[ColumnId], values: &[Datum]) -> String {
    let columns = ids.iter().filter_map(|id| table.column(*id)).zip(values);
    let (names, texts): (Vec<&str>, Vec<String>) =
        columns.map(|(column, value)| (column.name.as_str(), value.describe(column.ty, &ctx.eval()))).unzip();
    format!("({})=({})", names.join(", "), texts.join(", "))
}

/// The value of type `to` that equals `value`, if there is one. A narrowing cast counts only if it loses nothing.
pub(super) fn equal_value(ctx: &Context, value: &Datum, from: SqlType, to: SqlType) -> Option<Datum> {
    if from.oid == to.oid {
        return Some(value.clone());
    }
    let converted = cast(ctx, value, from, to.base()).ok()?;
    if Resolver::new(&BuiltIn).can_coerce(from.oid, to.oid, CastContext::Implicit) {
        return Some(converted);
    }
    let back = cast(ctx, &converted, to.base(), from.base()).ok()?;
    are_equal(&[from], std::slice::from_ref(value), &[back]).then_some(converted)
}

/// Converts a value and applies the type modifier of `to`, with the length checks of an assignment.
pub fn cast(ctx: &Context, value: &Datum, from: SqlType, to: SqlType) -> SqlResult<Datum> {
    let method = match Resolver::new(&BuiltIn).coercion(from.oid, to.oid, CastContext::Explicit) {
        Some(Coercion::Cast(method)) => method,
        _ => CastMethod::InOut,
    };
    let arg = Box::new(Expr::Const { value: value.clone(), ty: from.base() });
    Expr::Cast { arg, method, ty: to, explicit: false }.eval(&[], &ctx.eval())
}

/// SQL equality of two keys, with NULL equal to NULL.
fn are_equal(types: &[SqlType], left: &[Datum], right: &[Datum]) -> bool {
    let encode = |values: &[Datum]| {
        let mut bytes = Vec::new();
        values.iter().zip(types).for_each(|(value, ty)| types::keys::put_grouping(&mut bytes, value, *ty));
        bytes
    };
    encode(left) == encode(right)
}
