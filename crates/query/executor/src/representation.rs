//! Whether a value has the variant, the fields and the modifiers that its type has in a catalog.

use std::sync::Arc;

use catalog::{Catalog, RelationKind};
use functions::{apply_typmod, satisfies_typmod};
use sqlstate::{SqlError, SqlResult};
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

/// Whether a value, its elements and its fields have the length, precision and scale that their types declare. A value of another
/// variant passes.
pub(crate) fn has_modifiers(catalog: &Catalog, value: &Datum, ty: SqlType) -> bool {
    match value {
        Datum::Null => true,
        Datum::Array(array) if let Some(element) = ty.element() => {
            array.elements.iter().all(|it| has_modifiers(catalog, it, element.with_typmod(ty.typmod)))
        }
        Datum::Record(row) => catalog.relation_of_type(ty.oid).is_none_or(|relation| {
            row.iter().zip(relation.visible_columns()).all(|(field, it)| has_modifiers(catalog, field, it.ty))
        }),
        _ => satisfies_typmod(value, ty) || !value.has_variant_of(ty),
    }
}

/// Pads the parts of a value that [`has_modifiers`] objects to. It fails if a part would no longer equal itself, because its domain
/// may have been checked already, and its partition chosen.
pub(crate) fn apply_modifiers(catalog: &Catalog, value: &mut Datum, ty: SqlType) -> SqlResult<()> {
    if has_modifiers(catalog, value, ty) {
        return Ok(());
    }
    match value {
        Datum::Array(array) if let Some(element) = ty.element() => {
            let mut elements = Arc::make_mut(array).elements.iter_mut();
            elements.try_for_each(|it| apply_modifiers(catalog, it, element.with_typmod(ty.typmod)))
        }
        Datum::Record(row) => {
            let columns = catalog.relation_of_type(ty.oid).into_iter().flat_map(|relation| relation.visible_columns());
            let mut fields = Arc::make_mut(row).fields.iter_mut().zip(columns);
            fields.try_for_each(|(field, column)| apply_modifiers(catalog, field, column.ty))
        }
        _ => {
            let applied = apply_typmod(value.clone(), ty, false)?;
            if types::compare(&applied, value, ty).is_ne() {
                let error = SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("value is not of type {ty}"));
                return Err(
                    error.with_hint("Cast it to the type without its modifier, so that the assignment adjusts it.")
                );
            }
            *value = applied;
            Ok(())
        }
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
