//! The types of the *parts* of a value: the fields of a row, and the bounds of a range.
//!
//! A value carries them in memory. Its [stored](crate::stored) form does not, so the reader of a table or of a stored
//! expression restores them from the catalog.

use std::sync::Arc;

use crate::modules::range::Ranges;
use crate::{Datum, Definitions, RowType, SqlType, TypeShape};

/// The part types of a row type or a user-defined range type, at all depths. They also serve for an array of that type.
#[derive(Clone, Debug)]
pub struct PartTypes {
    /// A range counts as a row whose only field is its subtype.
    own: RowType,
    pub(crate) parts: Vec<(SqlType, Option<PartTypes>)>,
}

impl PartTypes {
    /// `None` unless the type [has parts](SqlType::has_parts) and they are known. It must not be a domain.
    pub fn of(ty: SqlType, definitions: &dyn Definitions) -> Option<PartTypes> {
        let scalar = ty.has_parts().then(|| ty.element().unwrap_or(ty))?;
        let types: Vec<SqlType> = if scalar.is_row() {
            definitions.columns(scalar)?.iter().map(|(_, ty)| *ty).collect()
        } else {
            let TypeShape::Range { value_type, .. } = definitions.user_type(scalar.oid)?.shape else { return None };
            vec![value_type]
        };
        let parts = types.iter().map(|ty| (*ty, PartTypes::of(*ty, definitions))).collect();
        let own = match scalar.is_composite() {
            true => RowType::of_composite(definitions.user_type(scalar.oid)?),
            false => RowType::new(scalar, types.into_iter()),
        };
        Some(PartTypes { own, parts })
    }

    /// Whether values would compare differently without these types.
    pub fn affect_order(&self) -> bool {
        self.own.fields.is_some() || self.parts.iter().filter_map(|(_, inner)| inner.as_ref()).any(Self::affect_order)
    }

    /// Gives a value these types.
    pub fn restore(&self, value: &mut Datum) {
        match value {
            Datum::Array(array) => Arc::make_mut(array).elements.iter_mut().for_each(|element| self.restore(element)),
            Datum::Record(row) => {
                let row = Arc::make_mut(row);
                row.row_type = self.own.clone();
                row.fields.iter_mut().enumerate().for_each(|(position, field)| self.restore_part(position, field));
            }
            _ => value.change_bounds(|bound, ty| {
                *ty = self.own.field(0);
                self.restore_part(0, bound);
            }),
        }
    }

    fn restore_part(&self, position: usize, part: &mut Datum) {
        if let Some((_, Some(inner))) = self.parts.get(position) {
            inner.restore(part);
        }
    }
}

impl Datum {
    /// Whether the value would compare differently in its stored form.
    pub fn needs_part_types(&self) -> bool {
        match self {
            Datum::Array(array) => array.elements.iter().any(Datum::needs_part_types),
            Datum::Record(row) => row.row_type.fields.is_some() || row.iter().any(Datum::needs_part_types),
            _ => self.bounds().any(|(bound, ty)| ty != SqlType::UNKNOWN || bound.needs_part_types()),
        }
    }

    /// The value as it compares in its stored form.
    pub fn without_part_types(&self) -> Datum {
        let mut value = self.clone();
        if self.needs_part_types() {
            value.remove_part_types(&|_| {});
        }
        value
    }

    /// Also calls `visit` for the value and for each value within it.
    pub(crate) fn remove_part_types(&mut self, visit: &dyn Fn(&mut Datum)) {
        visit(self);
        match self {
            Datum::Array(array) => Arc::make_mut(array).elements.iter_mut().for_each(|it| it.remove_part_types(visit)),
            Datum::Record(row) => {
                let row = Arc::make_mut(row);
                row.row_type = RowType::UNKNOWN;
                row.fields.iter_mut().for_each(|field| field.remove_part_types(visit));
            }
            _ => self.change_bounds(|bound, ty| {
                *ty = SqlType::UNKNOWN;
                bound.remove_part_types(visit);
            }),
        }
    }

    /// The finite bounds of a user-defined range or multirange, with their types. Other values have none.
    pub(crate) fn bounds(&self) -> impl Iterator<Item = (&Datum, SqlType)> {
        self.user_ranges().into_iter().flat_map(Ranges::bounds)
    }

    /// Changes each of [`Datum::bounds`]. The spans keep their sequence, because stored keys follow it.
    pub(crate) fn change_bounds(&mut self, mut change: impl FnMut(&mut Datum, &mut SqlType)) {
        if let Some(mut ranges) = self.user_ranges().cloned() {
            ranges.bounds_mut().for_each(|(bound, ty)| change(bound, ty));
            *self = Datum::custom(ranges);
        }
    }

    fn user_ranges(&self) -> Option<&Ranges> {
        self.downcast::<Ranges>().filter(|ranges| ranges.ty.user_id().is_some())
    }
}
