//! The columns of the rows that a query assigns to its targets.

use std::sync::Arc;

use planner::bind::declared_record;
use sqlstate::SqlResult;
use types::{Datum, RecordColumns, Row, RowType, SqlType};

use super::value::Value;

#[derive(Clone)]
pub struct RowShape {
    /// A `record` that names the columns.
    ty: SqlType,
    pub(super) columns: RecordColumns,
    /// The same with the domains of the columns, if any has one.
    pub(super) declaration: Option<SqlType>,
}

impl RowShape {
    /// `declarations` are those of [`Rows::declarations`](super::Rows::declarations).
    pub fn new(columns: Vec<(Arc<str>, SqlType)>, declarations: &[Option<SqlType>]) -> SqlResult<RowShape> {
        let ty = SqlType::try_record_of(columns.iter().cloned())?;
        Ok(RowShape { ty, declaration: declared_record(&columns, declarations), columns: columns.into() })
    }

    pub(super) fn value(&self, row: Row) -> SqlResult<Value> {
        let row_type = RowType::new(self.ty, self.columns.iter().map(|(_, ty)| *ty));
        Ok(Value { datum: Datum::record(row_type, row).within_limits()?, ty: self.ty })
    }
}
