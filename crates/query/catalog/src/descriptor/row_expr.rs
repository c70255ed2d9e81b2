//! Converts between stored expressions, which name columns by id, and expressions over the rows of a table.

use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use super::stored_expr::{ColumnReference, map_columns};
use super::{ColumnDescriptor, ColumnId, StoredExpr, TableDescriptor};

impl StoredExpr {
    /// The column index by which an expression refers to `tableoid`, which has no position in a row. It is that column's id.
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

    /// The inverse of [`StoredExpr::of_row`] and [`StoredExpr::of_trigger_rows`]. `tableoid` becomes a constant, and a
    /// virtual column its expression.
    pub fn over_row(&self, table: &TableDescriptor) -> SqlResult<Expr> {
        let ids: Vec<ColumnId> = table.row_columns().map(|column| column.id).collect();
        let mut expr = self.to_expr()?;
        expr.walk_mut(&mut |node| {
            if matches!(node, Expr::Column { index: StoredExpr::TABLE_OID_INDEX, .. }) {
                *node = Expr::Const { value: Datum::Oid(table.oid.0), ty: SqlType::OID };
            }
        });
        let mut expr = StoredExpr::new(expr).resolve(|reference| {
            let position = ids.iter().position(|id| *id == reference.column)?;
            Some(position + if reference.is_new { ids.len() } else { 0 })
        })?;
        table.expand_virtual_columns(&mut expr, 0)?;
        table.expand_virtual_columns(&mut expr, ids.len())?;
        Ok(expr)
    }
}

impl ColumnDescriptor {
    pub fn is_generated_from_table_oid(&self) -> bool {
        let tree = self.generated.as_ref().and_then(StoredExpr::tree);
        tree.is_some_and(|tree| {
            tree.any(&mut |node| matches!(node, Expr::Column { index: StoredExpr::TABLE_OID_INDEX, .. }))
        })
    }
}

impl TableDescriptor {
    pub fn has_virtual_columns(&self) -> bool {
        self.columns.iter().any(|column| column.is_virtual)
    }

    /// Replaces virtual columns by their expressions. `expr` is over a row in which a table row begins at `offset`.
    pub fn expand_virtual_columns(&self, expr: &mut Expr, offset: usize) -> SqlResult<()> {
        for (position, column) in self.visible_columns().enumerate() {
            let mut is_column = |node: &Expr| matches!(node, Expr::Column { index, .. } if *index == offset + position);
            let Some(stored) = column.generated.as_ref().filter(|_| column.is_virtual && expr.any(&mut is_column))
            else {
                continue;
            };
            let mut value = stored.over_row(self)?;
            map_columns(&mut value, &mut |index| offset + index);
            if value.ty().collation != column.ty.collation {
                value = Expr::Collate { arg: Box::new(value), ty: column.ty };
            }
            // The copies multiply the sizes of the two expressions.
            interrupt::scope(&interrupt::never_cancelled, || {
                expr.walk_mut(&mut |node| {
                    if is_column(node) {
                        *node = value.clone();
                    }
                });
                Ok(())
            })?;
        }
        Ok(())
    }
}
