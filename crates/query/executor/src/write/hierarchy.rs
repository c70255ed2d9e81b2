//! Converts rows between the layouts of a [hierarchy](catalog::Catalog::hierarchy) and of its members.
//!
//! Unlike the row of a partition, that of a member may have further columns, and it never moves to another table.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, ColumnDescriptor, Table};
use sqlstate::SqlResult;
use types::{Datum, Oid, Row};

use super::change::{Change, assign};
use super::plan::{WritePlan, missing};
use crate::Context;

/// Computes [`WritePlan::members`].
pub(super) fn positions_in_members(catalog: &Catalog, table: &Table) -> SqlResult<BTreeMap<Oid, Vec<usize>>> {
    let positions = |oid: &Oid| {
        let member = catalog.table(*oid)?;
        let position = |column: &ColumnDescriptor| member.visible_columns().position(|own| own.name == column.name);
        Some((*oid, table.visible_columns().map(position).collect::<Option<Vec<_>>>()?))
    };
    table.members().iter().map(|oid| positions(oid).ok_or_else(|| missing("column"))).collect()
}

impl WritePlan {
    /// The member that stores an existing row of this hierarchy, and the row that it has.
    pub(super) fn member_row(&self, ctx: &Context, row: &[Datum]) -> SqlResult<(Arc<WritePlan>, Row)> {
        let Datum::Record(stored) = &row[self.width - 1] else { return Err(missing("row")) };
        let [Datum::Oid(member), values @ ..] = &stored.fields[..] else { return Err(missing("row")) };
        let member = WritePlan::by_oid(ctx, Oid(*member))?;
        assert_eq!(values.len(), member.width, "a hierarchy carries the whole row of its member");
        Ok((member, values.to_vec()))
    }

    /// Converts a change of this hierarchy to one of a member. A row that MERGE inserts belongs to the parent.
    pub(super) fn route_to_member(&self, ctx: &Context, change: &mut Change) -> SqlResult<()> {
        let (member, stored) = match &change.old {
            Some(old) => self.member_row(ctx, old)?,
            None => {
                let parent = WritePlan::by_oid(ctx, self.table.oid)?;
                let nulls = vec![Datum::Null; parent.width];
                (parent, nulls)
            }
        };
        let positions = self.members[&member.table.oid].iter().copied();
        change.new = change.new.take().map(|new| assign(&stored, positions, new));
        change.old = change.old.is_some().then_some(stored);
        change.plan = member;
        Ok(())
    }

    /// Converts the row of a member to the layout of this hierarchy. The hidden columns are NULL.
    pub(super) fn row_of_member(&self, member: Oid, mut row: Row) -> Row {
        let mut converted: Row = self.members[&member].iter().map(|at| std::mem::take(&mut row[*at])).collect();
        converted.resize(self.width, Datum::Null);
        converted
    }
}
