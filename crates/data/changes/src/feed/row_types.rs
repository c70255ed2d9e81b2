//! Keeps the expressions of a feed in step with the composite types that they use.
//!
//! An expression selects a field by its position. DDL adjusts only the expressions in the catalog, so a feed records which
//! attributes those positions meant.

use catalog::{Catalog, ColumnDescriptor, Table};
use functions::Expr;
use types::{Datum, SqlType};

use super::definition::{Attributes, FeedTable};

impl FeedTable {
    /// Records the composite types of its expressions, which were bound under `catalog`.
    pub fn record_row_types(&mut self, catalog: &Catalog) {
        self.record_attributes(catalog, attributes_of);
    }

    pub(super) fn record_attributes(&mut self, catalog: &Catalog, attributes: impl Fn(&Table) -> Attributes) {
        let record = |relation: &Table| (relation.oid.0, attributes(relation));
        for expr in self.expressions() {
            expr.walk(&mut |node| self.row_types.extend(row_types_in(catalog, node.ty()).into_iter().map(record)));
        }
    }

    /// Moves the fields that the stored `expr` selects to their positions under `catalog`, and gives a whole row of the table
    /// the columns that it has there. Returns false if such a field was dropped, has another type or is unknown, or if a
    /// constant or a constructor does not fit its type any more.
    pub(super) fn follow_row_types(&self, expr: &mut Expr, catalog: &Catalog) -> bool {
        let has_changed = |it: &Table| self.row_types.get(&it.oid.0).is_some_and(|bound| *bound != attributes_of(it));
        let mut fits = true;
        expr.walk_mut(&mut |node| match node {
            Expr::Field { arg, index, ty } => {
                let Some(relation) = catalog.relation_of_type(catalog.base_type(arg.ty()).oid) else { return };
                let Some(bound) = self.row_types.get(&relation.oid.0) else { return };
                let id = bound.ids.get(*index);
                match relation.visible_columns().position(|field| Some(&field.id.0) == id && field.ty.oid == ty.oid) {
                    Some(position) => *index = position,
                    None => fits = false,
                }
            }
            Expr::Const { value: Datum::Null, .. } => {}
            Expr::Const { value: Datum::Array(array), .. } if array.elements.iter().all(Datum::is_null) => {}
            Expr::Const { ty, .. } => fits &= !row_types_in(catalog, *ty).into_iter().any(has_changed),
            // The rows in its fields come from other nodes.
            Expr::Row { fields, ty } => {
                let Some(relation) = catalog.relation_of_type(ty.oid) else { return };
                let Some(bound) = self.row_types.get(&relation.oid.0) else { return };
                let id_of =
                    |field: &Expr| if let Expr::Column { index, .. } = field { Some(*index as u32) } else { None };
                if relation.oid.0 == self.oid && fields.iter().map(id_of).eq(bound.ids.iter().copied().map(Some)) {
                    *fields = relation.visible_columns().map(stored_column).collect();
                } else {
                    fits &= bound.ids == attributes_of(relation).ids && bound.ids.len() == fields.len();
                }
            }
            _ => {}
        });
        fits
    }
}

/// A column as a stored expression refers to it.
pub(super) fn stored_column(column: &ColumnDescriptor) -> Expr {
    Expr::Column { index: column.id.0 as usize, ty: column.ty }
}

pub(super) fn attributes_of(relation: &Table) -> Attributes {
    Attributes { ids: relation.visible_columns().map(|field| field.id.0).collect(), is_partial: false }
}

/// The relations whose rows a value of the type can contain.
fn row_types_in(catalog: &Catalog, ty: SqlType) -> Vec<&Table> {
    let ty = catalog.base_type(ty);
    if let Some(element) = ty.element() {
        return row_types_in(catalog, element);
    }
    let Some(relation) = catalog.relation_of_type(ty.oid) else { return Vec::new() };
    let nested = catalog.types_stored_in(relation).into_iter().filter_map(|(_, oid)| catalog.table(oid));
    nested.chain([relation]).collect()
}
