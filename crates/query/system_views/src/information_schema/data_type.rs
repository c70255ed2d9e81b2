//! Types as the SQL standard describes them.

use catalog::builtin::PG_CATALOG;
use types::{SqlType, format_type, numeric_precision_and_scale};

use crate::VirtualContext;

/// The length of the longest character, in bytes.
const CHARACTER_BYTES: i32 = 4;
/// The length of the longest value, in bytes.
const VALUE_BYTES: i32 = 1 << 30;
/// The modifier of varchar and char is the length plus this.
const TYPMOD_OFFSET: i32 = 4;

/// The columns `data_type`, `udt_schema` and `udt_name`.
pub(super) struct DataType<'a> {
    pub name: String,
    pub udt_schema: &'a str,
    pub udt_name: String,
}

impl<'a> DataType<'a> {
    pub fn of(cx: &VirtualContext<'a>, ty: SqlType) -> DataType<'a> {
        let (schema, udt_name) = cx.catalog.type_identity(cx.database(), ty.oid).unwrap_or_default();
        let name = match ty.element() {
            Some(_) => "ARRAY".to_owned(),
            None if schema == PG_CATALOG && ty.user_id().is_none() => format_type(ty.oid, None),
            None => "USER-DEFINED".to_owned(),
        };
        DataType { name, udt_schema: cx.schema_name(schema), udt_name }
    }
}

/// The number of bits of an integer type.
pub(super) fn integer_bits(ty: SqlType) -> Option<i32> {
    match ty.base() {
        SqlType::INT2 => Some(16),
        SqlType::INT4 => Some(32),
        SqlType::INT8 => Some(64),
        _ => None,
    }
}

/// The lengths and precisions that a type and its modifier imply.
#[derive(Default)]
pub(super) struct Size {
    pub characters: Option<i32>,
    pub bytes: Option<i32>,
    pub precision: Option<i32>,
    pub radix: Option<i32>,
    pub scale: Option<i32>,
    pub fraction: Option<i32>,
}

impl Size {
    pub fn of(ty: SqlType) -> Size {
        let mut size = Size::default();
        match ty.base() {
            SqlType::VARCHAR | SqlType::BPCHAR if ty.typmod >= TYPMOD_OFFSET => {
                let characters = ty.typmod - TYPMOD_OFFSET;
                size.characters = Some(characters);
                size.bytes = Some(characters.saturating_mul(CHARACTER_BYTES));
            }
            SqlType::TEXT | SqlType::VARCHAR | SqlType::BPCHAR => size.bytes = Some(VALUE_BYTES),
            SqlType::BIT | SqlType::VARBIT => size.characters = Some(ty.typmod).filter(|bits| *bits >= 0),
            SqlType::FLOAT4 => (size.precision, size.radix) = (Some(24), Some(2)),
            SqlType::FLOAT8 => (size.precision, size.radix) = (Some(53), Some(2)),
            SqlType::NUMERIC => {
                size.radix = Some(10);
                if let Some((precision, scale)) = numeric_precision_and_scale(ty.typmod) {
                    (size.precision, size.scale) = (Some(precision), Some(scale));
                }
            }
            SqlType::DATE => size.fraction = Some(0),
            SqlType::TIME | SqlType::TIMETZ | SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ => {
                size.fraction = Some(if ty.typmod < 0 { 6 } else { ty.typmod });
            }
            SqlType::INTERVAL => {
                let precision = ty.typmod & 0xffff;
                size.fraction = Some(if ty.typmod < 0 || precision == 0xffff { 6 } else { precision });
            }
            other => {
                if let Some(bits) = integer_bits(other) {
                    (size.precision, size.radix, size.scale) = (Some(bits), Some(2), Some(0));
                }
            }
        }
        size
    }
}
