//! The stored form of composite values, which survives added and dropped attributes.
//!
//! In memory, a row value has one field for each current attribute. In a table, each field is preceded by the id of its
//! attribute. A reader skips the ids that it does not know, and supplies NULL for those that are absent.

use std::sync::Arc;

use crate::stored::{self, DEPTH_MAX, Malformed};
use crate::{ArrayValue, Datum, Definitions, SqlType};

/// The attribute ids of a composite type, and the layouts of the attributes that are composite themselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompositeLayout(Vec<(u32, Option<CompositeLayout>)>);

impl CompositeLayout {
    /// `None` unless `ty` is a composite type, or an array or a domain of one.
    pub fn of(ty: SqlType, definitions: &dyn Definitions) -> Option<CompositeLayout> {
        let ty = definitions.erase_domain(ty);
        let scalar = Some(ty.element().unwrap_or(ty)).filter(|ty| ty.is_composite())?;
        let definition = definitions.user_type(scalar.oid)?;
        let attributes = definition.attributes().iter();
        Some(CompositeLayout(attributes.map(|field| (field.id, CompositeLayout::of(field.ty, definitions))).collect()))
    }

    /// The value to write to a row in place of `value`.
    pub fn to_stored(&self, value: &Datum) -> Datum {
        map_records(value, &|fields| {
            let entries = self.0.iter().zip(fields).flat_map(|((id, inner), field)| {
                [Datum::Oid(*id), inner.as_ref().map_or_else(|| field.clone(), |inner| inner.to_stored(field))]
            });
            entries.collect()
        })
    }

    /// The inverse of [`CompositeLayout::to_stored`], also for a value that an earlier layout wrote.
    pub fn restore(&self, stored: &Datum) -> Datum {
        map_records(stored, &|entries| {
            let field = |(id, inner): &(u32, Option<CompositeLayout>)| match entries
                .chunks_exact(2)
                .find(|entry| matches!(entry[0], Datum::Oid(found) if found == *id))
            {
                Some(entry) => inner.as_ref().map_or_else(|| entry[1].clone(), |inner| inner.restore(&entry[1])),
                None => Datum::Null,
            };
            self.0.iter().map(field).collect()
        })
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        stored::put_uint(out, self.0.len() as u64);
        for (id, inner) in &self.0 {
            stored::put_uint(out, u64::from(*id) << 1 | u64::from(inner.is_some()));
            inner.iter().for_each(|inner| inner.put(out));
        }
    }

    pub fn take(input: &mut &[u8], depth: u32) -> Result<CompositeLayout, Malformed> {
        if depth > DEPTH_MAX {
            return Err(Malformed);
        }
        let attributes = (0..stored::take_count(input)?).map(|_| {
            let packed = stored::take_uint(input)?;
            let inner = (packed & 1 != 0).then(|| CompositeLayout::take(input, depth + 1)).transpose()?;
            Ok((u32::try_from(packed >> 1).map_err(|_| Malformed)?, inner))
        });
        attributes.collect::<Result<_, _>>().map(CompositeLayout)
    }
}

/// Maps a row value, or each row value of an array.
fn map_records(value: &Datum, map: &dyn Fn(&[Datum]) -> Vec<Datum>) -> Datum {
    match value {
        Datum::Record(fields) => Datum::tuple(map(fields)),
        Datum::Array(array) => Datum::Array(Arc::new(ArrayValue {
            element: array.element,
            dimensions: array.dimensions.clone(),
            elements: array.elements.iter().map(|element| map_records(element, map)).collect(),
        })),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_outlive_added_and_dropped_attributes() {
        let layout = |ids: &[u32]| CompositeLayout(ids.iter().map(|id| (*id, None)).collect());
        let stored = layout(&[1, 2]).to_stored(&Datum::tuple([Datum::Int4(10), Datum::Int4(20)]));
        assert!(layout(&[2, 3]).restore(&stored).is_identical(&Datum::tuple([Datum::Int4(20), Datum::Null])));
    }

    #[test]
    fn deeply_nested_rows_and_their_layouts_are_decoded() {
        let (mut nested, mut value) = (CompositeLayout(vec![(1, None)]), Datum::Int4(1));
        for _ in 0..520 {
            nested = CompositeLayout(vec![(1, Some(nested))]);
            value = Datum::tuple([value]);
        }
        let mut bytes = Vec::new();
        nested.put(&mut bytes);
        stored::put(&mut bytes, &value);
        let mut rest = &bytes[..];
        assert_eq!(CompositeLayout::take(&mut rest, 0), Ok(nested));
        assert!(stored::take(&mut rest).unwrap().is_identical(&value));
    }
}
