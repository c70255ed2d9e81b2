//! CHECK and FOREIGN KEY constraints. PRIMARY KEY, UNIQUE and EXCLUDE are properties of an index.

pub use syntax::ast::ReferentialAction;
use types::Oid;

use super::{ColumnId, StoredExpr};

/// A CHECK constraint of a table or a domain.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckDescriptor {
    pub oid: Oid,
    pub name: String,
    pub condition: StoredExpr,
    /// The table columns that the condition reads.
    pub columns: Vec<ColumnId>,
    pub validated: bool,
    pub no_inherit: bool,
    /// The constraint is only a copy of a parent's.
    pub inherited: bool,
    /// Rows may violate the constraint. It is never `validated`.
    pub not_enforced: bool,
    /// It is the not-null constraint of its one column. An unnamed one that is valid and inheritable has no descriptor.
    pub not_null: bool,
}

impl CheckDescriptor {
    /// A validated constraint.
    pub fn new(oid: Oid, name: &str, condition: StoredExpr) -> CheckDescriptor {
        let columns = condition.columns();
        let name = name.to_owned();
        CheckDescriptor {
            oid,
            name,
            condition,
            columns,
            validated: true,
            no_inherit: false,
            inherited: false,
            not_enforced: false,
            not_null: false,
        }
    }

    /// The column of a not-null constraint.
    pub fn not_null_column(&self) -> Option<ColumnId> {
        self.columns.first().copied().filter(|_| self.not_null)
    }

    /// True if the descriptor only names the [`not_null`](super::ColumnDescriptor::not_null) of a column. One that is NOT VALID
    /// or NO INHERIT leaves the column nullable, and works as a check.
    pub fn is_plain_not_null(&self) -> bool {
        self.not_null && self.validated && !self.no_inherit
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ForeignKeyDescriptor {
    pub oid: Oid,
    pub name: String,
    pub columns: Vec<ColumnId>,
    pub target: Oid,
    pub target_columns: Vec<ColumnId>,
    pub on_delete: ReferentialAction,
    /// The column list of `ON DELETE SET NULL (…)` or `SET DEFAULT (…)`. Empty means all of `columns`.
    pub delete_set_columns: Vec<ColumnId>,
    pub on_update: ReferentialAction,
    pub match_full: bool,
    pub deferrable: bool,
    pub initially_deferred: bool,
    pub validated: bool,
    /// The constraint of the partitioned table of which this is a partition's copy, or the one of the same table that it
    /// is [derived](super::TableDescriptor::is_derived_key) from.
    pub parent: Option<Oid>,
    /// Rows may violate the constraint, and it has no actions. It is never `validated`.
    pub not_enforced: bool,
    /// The last column is a PERIOD, which the periods of the referenced rows must cover together.
    pub period: bool,
    /// The key is newer than the last `DISABLE TRIGGER ALL` of its table, whose writes therefore check it.
    pub enabled_on_table: bool,
    /// The same for the referenced table and the key's actions.
    pub enabled_on_target: bool,
}

impl ForeignKeyDescriptor {
    /// A validated, immediate constraint with NO ACTION.
    pub fn new(oid: Oid, name: &str, columns: Vec<ColumnId>, target: Oid, target_columns: Vec<ColumnId>) -> Self {
        ForeignKeyDescriptor {
            oid,
            name: name.to_owned(),
            columns,
            target,
            target_columns,
            on_delete: ReferentialAction::NoAction,
            delete_set_columns: Vec::new(),
            on_update: ReferentialAction::NoAction,
            match_full: false,
            deferrable: false,
            initially_deferred: false,
            validated: true,
            parent: None,
            not_enforced: false,
            period: false,
            enabled_on_table: false,
            enabled_on_target: false,
        }
    }
}
