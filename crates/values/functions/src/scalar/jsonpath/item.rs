//! The items that a path yields: parts of documents, and dates and times.

use sqlstate::SqlResult;
use types::{EvalContext, Jsonb};

use super::datetime::Datetime;

#[derive(Clone, Copy)]
pub(super) enum Item<'a> {
    Json(&'a Jsonb),
    Datetime(&'a Datetime),
}

/// An item that outlives the step that yielded it.
pub(super) enum OwnedItem {
    Json(Jsonb),
    Datetime(Datetime),
}

impl<'a> Item<'a> {
    pub fn owned(self) -> OwnedItem {
        match self {
            Item::Json(value) => OwnedItem::Json(value.clone()),
            Item::Datetime(value) => OwnedItem::Datetime(value.clone()),
        }
    }

    pub fn heap_bytes(self) -> usize {
        if let Item::Json(value) = self { value.heap_bytes() } else { 0 }
    }

    pub fn is_array(self) -> bool {
        matches!(self, Item::Json(Jsonb::Array(_)))
    }

    /// The elements of an array, if `unwraps`; otherwise the item itself.
    pub fn elements(self, unwraps: bool) -> impl ExactSizeIterator<Item = Item<'a>> {
        let elements = match self {
            Item::Json(Jsonb::Array(elements)) if unwraps => Some(&elements[..]),
            _ => None,
        };
        (0..elements.map_or(1, <[Jsonb]>::len)).map(move |index| elements.map_or(self, |all| Item::Json(&all[index])))
    }

    /// The element at an index below the count of [`Item::elements`].
    pub fn element(self, index: usize) -> Item<'a> {
        if let Item::Json(Jsonb::Array(elements)) = self { Item::Json(&elements[index]) } else { self }
    }
}

impl OwnedItem {
    pub fn borrowed(&self) -> Item<'_> {
        match self {
            OwnedItem::Json(value) => Item::Json(value),
            OwnedItem::Datetime(value) => Item::Datetime(value),
        }
    }

    pub fn into_json(self, ctx: &EvalContext<'_>) -> SqlResult<Jsonb> {
        Ok(match self {
            OwnedItem::Json(value) => value,
            OwnedItem::Datetime(value) => value.to_json(ctx)?,
        })
    }
}
