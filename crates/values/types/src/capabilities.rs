//! What the planner, the executor and DDL may assume about a type. They ask here and keep no lists of types.

use crate::{KeyForm, SqlType, TypeCategory, modules};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// How values appear in index keys; `None` if the type has no order. For a row type, this does not check the fields.
    pub key: Option<KeyForm>,
    /// Equal values are identical, unlike `1.0` and `1.00`, and a key restores the value.
    pub exact: bool,
    /// Input or output reads the catalog, so it cannot be pushed down.
    pub needs_catalog: bool,
    /// The general conversion handles the casts between such types, so they need no functions of their own.
    pub is_basic: bool,
}

impl SqlType {
    pub fn capabilities(self) -> Capabilities {
        use KeyForm::*;
        let plain = |key, exact| Capabilities { key: Some(key), exact, needs_catalog: false, is_basic: true };
        let opaque = plain(Opaque, false);
        match self.base() {
            // A key under the collation of a database has the same form as these, but its text is decoded.
            _ if self.collation.is_named_linguistic() => Capabilities { is_basic: false, ..opaque },
            SqlType::BOOL => plain(Bool, true),
            SqlType::INT2 | SqlType::INT4 | SqlType::INT8 | SqlType::OID | SqlType::XID8 | SqlType::TID => {
                plain(Int, true)
            }
            SqlType::DATE | SqlType::TIME | SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ => plain(Int, true),
            SqlType::FLOAT4 | SqlType::FLOAT8 => plain(Float, false),
            SqlType::TEXT | SqlType::VARCHAR | SqlType::NAME | SqlType::CHAR => plain(Text, true),
            SqlType::BPCHAR => plain(Text, false),
            SqlType::CITEXT => Capabilities { is_basic: false, ..plain(Text, false) },
            SqlType::BYTEA => plain(Bytes, true),
            SqlType::UUID => plain(Uuid, true),
            SqlType::NUMERIC => plain(Numeric, false),
            SqlType::TIMETZ => plain(TimeTz, false),
            SqlType::INTERVAL => plain(Interval, false),
            SqlType::JSONB => opaque,
            ty if ty.is_reg() => Capabilities { needs_catalog: true, ..plain(Int, true) },
            ty if ty.is_enum() => Capabilities { needs_catalog: true, is_basic: false, ..plain(Enum, true) },
            ty if ty.is_row() => Capabilities { needs_catalog: true, is_basic: false, ..opaque },
            ty if let Some(element) = ty.element() => {
                let element = element.capabilities();
                Capabilities { key: element.key.map(|_| Opaque), exact: false, ..element }
            }
            ty => {
                let custom = modules::custom_type(ty);
                let is_user = ty.user_id().is_some();
                Capabilities {
                    key: custom.filter(|custom| custom.ordered).map(|_| Opaque),
                    exact: false,
                    needs_catalog: is_user,
                    is_basic: custom.is_none() && !is_user && ty.category() != TypeCategory::Range,
                }
            }
        }
    }
}
