//! What ANALYZE has learned about a table.
//!
//! Statistics only guide the choice among equivalent plans. They are stored by the table's storage id, outside the catalog
//! version, so a refresh is no schema change and a truncated table starts without any.

mod encoding;
mod summary;

use catalog::{ColumnDescriptor, ColumnId};
use keyspace::Timestamp;
use types::{Datum, Oid, SqlType};

pub use self::encoding::{key_of, parse_key, span};
pub use self::summary::summarise;

#[derive(Clone, Debug)]
pub struct TableStatistics {
    pub table: Oid,
    pub rows: f64,
    /// The size of all rows as they are stored.
    pub bytes: f64,
    /// The snapshot that was sampled. Of two sets of statistics the one with the later snapshot wins.
    pub read_at: Timestamp,
    /// When the last manual and the last automatic ANALYZE ran, in microseconds since 2000.
    pub analyzed_at: Option<i64>,
    pub auto_analyzed_at: Option<i64>,
    pub columns: Vec<ColumnStatistics>,
}

#[derive(Clone, Debug)]
pub struct ColumnStatistics {
    pub column: ColumnId,
    /// The column's type at the time. The values are useless once it changes.
    pub ty: SqlType,
    pub null_fraction: f64,
    /// The average size of a value in bytes.
    pub width: f64,
    /// The number of different values other than NULL; 0 if it is not known.
    pub distinct: f64,
    /// The most common values, each with its fraction of all rows, in descending order of that.
    pub common: Vec<(Datum, f64)>,
    /// Ascending bounds that divide the other values into groups of equal size.
    pub histogram: Vec<Datum>,
    /// How well the order of the values agrees with that of the primary key, from -1 to 1.
    pub correlation: Option<f64>,
}

impl TableStatistics {
    pub fn column(&self, column: &ColumnDescriptor) -> Option<&ColumnStatistics> {
        self.column_position(column).map(|position| &self.columns[position])
    }

    pub(crate) fn column_position(&self, column: &ColumnDescriptor) -> Option<usize> {
        self.columns.iter().position(|own| own.column == column.id && own.describes(column.ty))
    }
}

impl ColumnStatistics {
    fn describes(&self, ty: SqlType) -> bool {
        self.ty.oid == ty.oid && self.ty.collation == ty.collation
    }
}
