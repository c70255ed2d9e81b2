//! Statistics objects, which ask ANALYZE to examine columns and expressions together.

use types::Oid;

use super::{ColumnId, StoredExpr, TableDescriptor};

#[derive(Clone, Debug, PartialEq)]
pub struct StatisticsDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub table: Oid,
    /// In the order of the table.
    pub columns: Vec<ColumnId>,
    pub expressions: Vec<StoredExpr>,
    /// In the order of [`StatisticsKind::ALL`]. Empty for an object on one expression.
    pub kinds: Vec<StatisticsKind>,
    /// `SET STATISTICS`.
    pub target: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatisticsKind {
    Distinct,
    Dependencies,
    CommonValues,
}

impl StatisticsKind {
    pub const ALL: [StatisticsKind; 3] = [Self::Distinct, Self::Dependencies, Self::CommonValues];

    pub fn name(self) -> &'static str {
        ["ndistinct", "dependencies", "mcv"][self as usize]
    }

    /// As in `pg_statistic_ext.stxkind`.
    pub fn letter(self) -> char {
        ['d', 'f', 'm'][self as usize]
    }
}

impl StatisticsDescriptor {
    /// The most columns and expressions of one object.
    pub const KEYS_MAX: usize = 8;

    /// Its columns, and those that its expressions read.
    pub fn used_columns(&self) -> Vec<ColumnId> {
        self.columns.iter().copied().chain(self.expressions.iter().flat_map(StoredExpr::columns)).collect()
    }

    /// The same definition for `to`, which has all the columns of the object's table `from`, under the same names.
    pub fn mapped(&self, from: &TableDescriptor, to: &TableDescriptor) -> StatisticsDescriptor {
        let map = |id: ColumnId| from.column(id).and_then(|own| to.column_named(&own.name)).map_or(id, |it| it.id);
        StatisticsDescriptor {
            table: to.oid,
            columns: self.columns.iter().copied().map(map).collect(),
            expressions: self.expressions.iter().map(|expr| expr.with_columns(map)).collect(),
            ..self.clone()
        }
    }
}
