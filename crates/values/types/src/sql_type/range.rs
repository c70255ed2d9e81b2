//! Range types, their multirange types and their subtypes.

use super::{SqlType, UserTypeKind, user_type};
use crate::Oid;

/// A built-in row of `pg_range`.
#[derive(Clone, Copy, Debug)]
pub struct RangeEntry {
    pub range: Oid,
    pub multirange: Oid,
    pub subtype: SqlType,
}

pub const RANGE_TYPES: [RangeEntry; 6] = [
    RangeEntry { range: Oid(3904), multirange: Oid(4451), subtype: SqlType::INT4 },
    RangeEntry { range: Oid(3906), multirange: Oid(4532), subtype: SqlType::NUMERIC },
    RangeEntry { range: Oid(3908), multirange: Oid(4533), subtype: SqlType::TIMESTAMP },
    RangeEntry { range: Oid(3910), multirange: Oid(4534), subtype: SqlType::TIMESTAMPTZ },
    RangeEntry { range: Oid(3912), multirange: Oid(4535), subtype: SqlType::DATE },
    RangeEntry { range: Oid(3926), multirange: Oid(4536), subtype: SqlType::INT8 },
];

impl SqlType {
    /// The multirange type of a range type; `None` for any other type.
    pub fn multirange(self) -> Option<SqlType> {
        if self.user_kind() == Some(UserTypeKind::Range) {
            return self.user_id().map(|id| user_type(UserTypeKind::Multirange, id.object));
        }
        RANGE_TYPES.iter().find(|entry| entry.range == self.oid).map(|entry| entry.multirange.into())
    }

    /// The range type of a multirange type; `None` for any other type.
    pub fn member_range(self) -> Option<SqlType> {
        if self.user_kind() == Some(UserTypeKind::Multirange) {
            return self.user_id().map(|id| user_type(UserTypeKind::Range, id.object));
        }
        RANGE_TYPES.iter().find(|entry| entry.multirange == self.oid).map(|entry| entry.range.into())
    }
}
