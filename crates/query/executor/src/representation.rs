//! Whether a value has the variant, and the fields, that its type has in a catalog.

use catalog::{Catalog, RelationKind};
use types::{Datum, SqlType};

/// A row may lack trailing fields, which are then NULL. Modifiers are not checked.
pub(crate) fn has_representation(catalog: &Catalog, value: &Datum, ty: SqlType) -> bool {
    match (value, ty.element()) {
        (Datum::Null, _) => true,
        (Datum::Array(array), Some(element)) => {
            array.elements.iter().all(|it| has_representation(catalog, it, element))
        }
        (Datum::Record(row), None) if ty.is_composite() => {
            let relation = catalog.relation_of_type(ty.oid).filter(|relation| relation.kind != RelationKind::Virtual);
            relation.is_none_or(|relation| {
                let mut made_under =
                    row.row_type.attributes_as(ty).unwrap_or_default().iter().zip(relation.visible_columns());
                if made_under.any(|(attribute, column)| attribute.id != column.id.0) {
                    return false;
                }
                let mut columns = relation.visible_columns();
                row.iter().all(|field| columns.next().is_some_and(|it| has_representation(catalog, field, it.ty)))
            })
        }
        _ => value.has_variant_of(ty),
    }
}

/// Whether each enum value in a value is a label of its type. A variable can outlive the rollback of its label.
pub(crate) fn has_known_labels(catalog: &Catalog, value: &Datum, ty: SqlType) -> bool {
    match (value, ty.element()) {
        (Datum::Enum(value), _) if ty.is_enum() => catalog
            .user_type(ty.oid)
            .is_none_or(|ty| ty.labels().binary_search_by(|label| label.key[..].cmp(value.key())).is_ok()),
        (Datum::Array(array), Some(element)) => array.elements.iter().all(|it| has_known_labels(catalog, it, element)),
        (Datum::Record(row), _) => catalog.relation_of_type(ty.oid).is_none_or(|relation| {
            row.iter().zip(relation.visible_columns()).all(|(field, it)| has_known_labels(catalog, field, it.ty))
        }),
        _ => true,
    }
}
