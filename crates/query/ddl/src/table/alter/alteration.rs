//! The state of an ALTER TABLE on one relation, which its subcommands share.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{ColumnId, ObjectId, StoredExpr, Table, TableDescriptor};
use functions::Expr;
use sqlstate::SqlResult;

use crate::Editor;
use crate::relation::rewrite;

/// The columns that a statement has added, each with the default that fills the existing rows of the table and of its
/// partitions. A later subcommand may have set another.
pub(super) type AddedColumns = BTreeMap<String, Option<StoredExpr>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The statement names the table.
    Named { only: bool },
    /// The table is a partition or an inheritance child of one that has changed.
    Child,
    /// Only its storage changes, because the owner of the database has declared other tenants.
    Tenants,
}

/// The changes to one relation, and the work on its rows that they require.
pub(super) struct Alteration {
    /// The descriptor by which the existing rows were written.
    pub(super) original: Table,
    pub(super) scope: Scope,
    /// The commit fails if another transaction has written to the table.
    pub(super) keeps_rows: bool,
    /// Known only if it `keeps_rows`.
    pub(super) is_empty: bool,
    pub(super) must_rewrite: bool,
    /// New values of columns, over the visible columns of `original`.
    pub(super) values: BTreeMap<ColumnId, Expr>,
    /// Columns that have a new type or new values.
    pub(super) retyped: BTreeSet<ColumnId>,
}

impl Alteration {
    pub(super) async fn begin(
        editor: &mut Editor<'_>,
        original: Table,
        scope: Scope,
        must_keep_rows: bool,
    ) -> SqlResult<Alteration> {
        editor.lock_with_dependents(ObjectId::Relation(original.oid));
        let keeps_rows = must_keep_rows && editor.online.is_none();
        if keeps_rows {
            rewrite::keep_rows(editor, &original);
        }
        let is_empty = if keeps_rows { rewrite::is_empty(editor, &original).await? } else { !original.stores_rows() };
        Ok(Alteration {
            original,
            scope,
            keeps_rows,
            is_empty,
            must_rewrite: false,
            values: BTreeMap::new(),
            retyped: BTreeSet::new(),
        })
    }

    /// The descriptor with the subcommands so far.
    pub(super) fn table(&self, editor: &Editor<'_>) -> TableDescriptor {
        editor.edit_table(self.original.oid)
    }
}
