//! Keeps the expressions of a feed in step with the composite types that they use.
//!
//! An expression selects a field by its position. DDL adjusts only the expressions in the catalog, so a feed records which
//! attributes those positions meant. A feed of an earlier release gets that record when its job first runs here.

use catalog::{Catalog, DescriptorKind, Table};
use functions::Expr;
use keyspace::Timestamp;
use types::{Datum, SqlType};

use super::definition::{Attributes, FeedTable};

impl FeedTable {
    /// Records the composite types of its expressions, which were bound at `bound_at`. `catalog` may be a later one.
    pub fn record_row_types(&mut self, catalog: &Catalog, bound_at: Timestamp) {
        let record = |relation: &Table| {
            let written = catalog.get(DescriptorKind::Relation, relation.oid).map(|(committed, _)| committed);
            let is_altered = written.is_some_and(|committed| committed > bound_at);
            (relation.oid.0, if is_altered { leading_attributes(relation) } else { attributes_of(relation) })
        };
        let encoded = self.columns.iter().map(|column| &column.expr).chain(&self.filter);
        for expr in encoded.filter_map(|bytes| Expr::decode(bytes).ok()) {
            expr.walk(&mut |node| self.row_types.extend(row_types_in(catalog, node.ty()).into_iter().map(record)));
        }
    }

    /// Moves the fields that `expr` selects to their positions under `catalog`. Returns false if such a field was dropped, has
    /// another type or is unknown, or if a constant or a constructor does not fit its type any more.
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
                fits &= bound.ids == attributes_of(relation).ids && bound.ids.len() == fields.len();
            }
            _ => {}
        });
        fits
    }
}

fn attributes_of(relation: &Table) -> Attributes {
    Attributes { ids: relation.visible_columns().map(|field| field.id.0).collect(), is_partial: false }
}

/// The attributes that have always had their positions. The catalog does not record when the others have moved.
fn leading_attributes(relation: &Table) -> Attributes {
    let leading = relation.columns.iter().filter(|field| !field.hidden).take_while(|field| !field.dropped);
    Attributes { ids: leading.map(|field| field.id.0).collect(), is_partial: true }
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catalog::{Descriptor, testing};
    use types::Oid;

    use super::*;

    /// The position that a feed of an earlier release reads for a field of the type `(a, b, c)`, which lost `b` at timestamp 5.
    fn position_after_upgrade(index: usize, bound_at: u64) -> Option<usize> {
        let mut relation =
            testing::table(Oid(16_400), Oid(2200), "triple", &["a", "b", "c"].map(|it| (it, SqlType::INT4)));
        relation.columns[1].dropped = true;
        let row = Expr::Column { index: 0, ty: relation.row_type().expect("a table has a row type").into() };
        let mut catalog = Catalog::default();
        catalog.put(Timestamp(5), Descriptor::Relation(Arc::new(relation)));

        let mut field = Expr::Field { arg: Box::new(row), index, ty: SqlType::INT4 };
        let mut followed = FeedTable { filter: Some(field.encode()), ..FeedTable::default() };
        followed.record_row_types(&catalog, Timestamp(bound_at));
        let fits = followed.follow_row_types(&mut field, &catalog);
        let Expr::Field { index, .. } = field else { unreachable!("only the position changes") };
        fits.then_some(index)
    }

    #[test]
    fn an_upgraded_feed_reads_only_the_fields_whose_positions_are_certain() {
        assert_eq!([0, 1, 2].map(|index| position_after_upgrade(index, 4)), [Some(0), None, None]);
        assert_eq!([0, 1].map(|index| position_after_upgrade(index, 6)), [Some(0), Some(1)]);
    }
}
