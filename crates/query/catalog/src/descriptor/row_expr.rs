//! Converts between stored expressions, which name columns by id, and expressions over the rows of a table.

use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use super::stored_expr::{ColumnReference, map_columns};
use super::{ColumnId, StoredExpr, TableDescriptor};

impl StoredExpr {
    /// The column index by which a check refers to `tableoid`, which has no position in a row. It is that column's id.
    pub const TABLE_OID_INDEX: usize = (-6_i32).cast_unsigned() as usize;

    /// Stores an expression whose column indexes refer to [`TableDescriptor::row_columns`].
    pub fn of_row(table: &TableDescriptor, expr: Expr) -> StoredExpr {
        StoredExpr::of_trigger_rows(table, expr)
    }

    /// Stores an expression over two rows of a table side by side: OLD, then NEW.
    pub fn of_trigger_rows(table: &TableDescriptor, mut expr: Expr) -> StoredExpr {
        let ids: Vec<ColumnId> = table.row_columns().map(|column| column.id).collect();
        map_columns(&mut expr, &mut |index| {
            if index == StoredExpr::TABLE_OID_INDEX {
                return index;
            }
            ColumnReference { column: ids[index % ids.len()], is_new: index >= ids.len() }.index()
        });
        StoredExpr::new(expr)
    }

    /// The inverse of [`StoredExpr::of_row`] and [`StoredExpr::of_trigger_rows`]. `tableoid` becomes a constant.
    pub fn over_row(&self, table: &TableDescriptor) -> SqlResult<Expr> {
        let ids: Vec<ColumnId> = table.row_columns().map(|column| column.id).collect();
        let mut expr = self.to_expr()?;
        expr.walk_mut(&mut |node| {
            if matches!(node, Expr::Column { index: StoredExpr::TABLE_OID_INDEX, .. }) {
                *node = Expr::Const { value: Datum::Oid(table.oid.0), ty: SqlType::OID };
            }
        });
        StoredExpr::new(expr).resolve(|reference| {
            let position = ids.iter().position(|id| *id == reference.column)?;
            Some(position + if reference.is_new { ids.len() } else { 0 })
        })
    }
}
