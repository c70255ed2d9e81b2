//! Records of tagged fields, the encoding of descriptors.
//!
//! ```text
//! record = field*        field = uint(tag) uint(length) value
//! ```
//!
//! A reader skips unknown tags and has a default for absent ones, so a field can be added while nodes of two versions
//! serve one cluster. Tags are never reused. A repeated field is a list. An absent field is an empty list, `None` or
//! `false`; for most other types it is an error. Two records with distinct tags can be concatenated into one.

pub(super) mod remap;

use std::sync::Arc;

use bytes::Bytes;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, TableId};
use types::{Oid, SqlType};

use crate::descriptor::{ColumnId, Privileges};

/// A struct that is written as tagged fields.
pub(super) trait Record: Sized {
    fn write(&self, out: &mut Vec<u8>);
    /// `None`: malformed.
    fn read(bytes: &[u8]) -> Option<Self>;
}

/// The content of one field.
pub(super) trait Value: Sized {
    fn encode(&self, out: &mut Vec<u8>);
    fn decode(bytes: &[u8]) -> Option<Self>;
    /// The value of a field that is absent.
    fn absent() -> Option<Self> {
        None
    }
}

/// A field of a record: a value, an optional value or a list of values.
pub(super) trait Field: Sized {
    fn put(&self, tag: u64, out: &mut Vec<u8>);
    fn absent() -> Option<Self>;
    /// Reads one occurrence of the field.
    fn take(slot: &mut Option<Self>, bytes: &[u8]) -> Option<()>;
}

pub(super) fn put_field<T: Value>(tag: u64, value: &T, out: &mut Vec<u8>) {
    put_uint(out, tag);
    let mut body = Vec::new();
    value.encode(&mut body);
    put_uint(out, body.len() as u64);
    out.extend_from_slice(&body);
}

/// The next field's tag and bytes.
pub(super) fn take_field<'a>(input: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let tag = take_uint(input)?;
    let length = usize::try_from(take_uint(input)?).ok()?;
    let (body, rest) = input.split_at_checked(length)?;
    *input = rest;
    Some((tag, body))
}

impl<T: Value> Field for T {
    fn put(&self, tag: u64, out: &mut Vec<u8>) {
        put_field(tag, self, out);
    }

    fn absent() -> Option<T> {
        <T as Value>::absent()
    }

    fn take(slot: &mut Option<T>, bytes: &[u8]) -> Option<()> {
        *slot = Some(T::decode(bytes)?);
        Some(())
    }
}

impl<T: Value> Field for Option<T> {
    fn put(&self, tag: u64, out: &mut Vec<u8>) {
        if let Some(value) = self {
            put_field(tag, value, out);
        }
    }

    fn absent() -> Option<Option<T>> {
        Some(None)
    }

    fn take(slot: &mut Option<Option<T>>, bytes: &[u8]) -> Option<()> {
        *slot = Some(Some(T::decode(bytes)?));
        Some(())
    }
}

impl<T: Value> Field for Vec<T> {
    fn put(&self, tag: u64, out: &mut Vec<u8>) {
        for value in self {
            put_field(tag, value, out);
        }
    }

    fn absent() -> Option<Vec<T>> {
        Some(Vec::new())
    }

    fn take(slot: &mut Option<Vec<T>>, bytes: &[u8]) -> Option<()> {
        slot.get_or_insert_default().push(T::decode(bytes)?);
        Some(())
    }
}

/// Implements `Record` for a struct from its list of tags. The field after `without` is not stored.
macro_rules! fields {
    ($name:ident { $($tag:literal $field:ident),* $(,)? } $(without $unstored:ident)?) => {
        impl $crate::format::record::Record for $name {
            fn write(&self, out: &mut Vec<u8>) {
                let $name { $($field,)* $($unstored: _)? } = self;
                $($crate::format::record::Field::put($field, $tag, out);)*
            }

            fn read(mut bytes: &[u8]) -> Option<$name> {
                $(let mut $field = $crate::format::record::Field::absent();)*
                while !bytes.is_empty() {
                    let (tag, body) = $crate::format::record::take_field(&mut bytes)?;
                    match tag {
                        $($tag => $crate::format::record::Field::take(&mut $field, body)?,)*
                        _ => {}
                    }
                }
                Some($name { $($field: $field?,)* $($unstored: Default::default())? })
            }
        }

        impl $crate::format::record::remap::Remap for $name {
            fn remap(&mut self, map: types::stored::OidMap<'_>) {
                $($crate::format::record::remap::Remap::remap(&mut self.$field, map);)*
            }
        }
    };
}

/// Implements `Record` and `Value` for a struct from its list of tags, so that it can be a field of another record.
macro_rules! record {
    ($name:ident { $($tag:literal $field:ident),* $(,)? } $(without $unstored:ident)?) => {
        $crate::format::record::fields!($name { $($tag $field),* } $(without $unstored)?);

        impl $crate::format::record::Value for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                $crate::format::record::Record::write(self, out);
            }

            fn decode(bytes: &[u8]) -> Option<$name> {
                $crate::format::record::Record::read(bytes)
            }
        }
    };
}

/// Implements `Value` for an enum without fields from its list of codes. The variant after `or` is the value of an
/// absent field.
macro_rules! codes {
    ($name:ident { $($code:literal $variant:ident),* $(,)? } $(or $default:ident)?) => {
        impl $crate::format::record::Value for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                out.push(match self { $($name::$variant => $code),* });
            }

            fn decode(bytes: &[u8]) -> Option<$name> {
                match bytes {
                    $([$code] => Some($name::$variant),)*
                    _ => None,
                }
            }

            $(fn absent() -> Option<$name> {
                Some($name::$default)
            })?
        }

        impl $crate::format::record::remap::Remap for $name {}
    };
}

/// Implements `Value` for an enum with fields: a code, then the variant's fields as a record. A tuple variant is listed as
/// `Variant { 1 0: name }`, a struct variant as `Variant { 1 name: name }`.
macro_rules! variants {
    ($name:ident { $($code:literal $variant:ident { $($tag:literal $field:tt: $binding:ident),* }),* $(,)? }) => {
        impl $crate::format::record::Value for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                match self {
                    $($name::$variant { $($field: $binding),* } => {
                        out.push($code);
                        $($crate::format::record::Field::put($binding, $tag, out);)*
                    })*
                }
            }

            fn decode(bytes: &[u8]) -> Option<$name> {
                match bytes {
                    $([$code, _record @ ..] => {
                        Some($name::$variant { $($field: $crate::format::record::read_field(_record, $tag)?),* })
                    })*
                    _ => None,
                }
            }
        }

        impl $crate::format::record::remap::Remap for $name {
            fn remap(&mut self, map: types::stored::OidMap<'_>) {
                match self {
                    $($name::$variant { $($field: $binding),* } => {
                        $($crate::format::record::remap::Remap::remap($binding, map);)*
                    })*
                }
            }
        }
    };
}

/// Reads one field of a record.
pub(super) fn read_field<T: Field>(mut record: &[u8], wanted: u64) -> Option<T> {
    let mut slot = T::absent();
    while !record.is_empty() {
        let (tag, body) = take_field(&mut record)?;
        if tag == wanted {
            T::take(&mut slot, body)?;
        }
    }
    slot
}

pub(super) use {codes, fields, record, variants};

impl Value for u64 {
    fn encode(&self, out: &mut Vec<u8>) {
        put_uint(out, *self);
    }

    fn decode(mut bytes: &[u8]) -> Option<u64> {
        let value = take_uint(&mut bytes)?;
        bytes.is_empty().then_some(value)
    }
}

/// Implements `Value` for types that are written as a `u64`. Small values of either sign are short.
macro_rules! integers {
    ($($name:ty: $to:expr, $from:expr;)*) => {
        $(impl Value for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                let to: fn($name) -> u64 = $to;
                to(*self).encode(out);
            }

            fn decode(bytes: &[u8]) -> Option<$name> {
                let from: fn(u64) -> Option<$name> = $from;
                from(u64::decode(bytes)?)
            }
        })*
    };
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

integers! {
    u32: |value| value.into(), |value| value.try_into().ok();
    i64: zigzag, |value| Some(unzigzag(value));
    i32: |value| zigzag(value.into()), |value| unzigzag(value).try_into().ok();
    i16: |value| zigzag(value.into()), |value| unzigzag(value).try_into().ok();
    f32: |value| value.to_bits().into(), |value| Some(f32::from_bits(value.try_into().ok()?));
    Oid: |value| value.stored().into(), |value| Some(Oid::from_stored(value.try_into().ok()?));
    ColumnId: |value| value.0.into(), |value| Some(ColumnId(value.try_into().ok()?));
    Privileges: |value| value.0.into(), |value| Some(Privileges(value.try_into().ok()?));
    IndexId: |value| value.0, |value| Some(IndexId(value));
    TableId: |value| value.0, |value| Some(TableId(value));
}

impl Value for bool {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn decode(bytes: &[u8]) -> Option<bool> {
        match bytes {
            [0] => Some(false),
            [1] => Some(true),
            _ => None,
        }
    }

    fn absent() -> Option<bool> {
        Some(false)
    }
}

impl Value for String {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<String> {
        Some(std::str::from_utf8(bytes).ok()?.to_owned())
    }
}

impl Value for Bytes {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn decode(bytes: &[u8]) -> Option<Bytes> {
        Some(Bytes::copy_from_slice(bytes))
    }
}

impl Value for SqlType {
    fn encode(&self, out: &mut Vec<u8>) {
        (self.oid, self.typmod).encode(out);
    }

    fn decode(bytes: &[u8]) -> Option<SqlType> {
        let (oid, typmod): (Oid, i32) = Value::decode(bytes)?;
        Some(SqlType::from(oid).with_typmod(typmod))
    }
}

/// A pair is a record with the tags 1 and 2.
impl<A: Field, B: Field> Value for (A, B) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.put(1, out);
        self.1.put(2, out);
    }

    fn decode(bytes: &[u8]) -> Option<(A, B)> {
        Some((read_field(bytes, 1)?, read_field(bytes, 2)?))
    }
}

impl<T: Value> Value for Arc<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        T::encode(self, out);
    }

    fn decode(bytes: &[u8]) -> Option<Arc<T>> {
        T::decode(bytes).map(Arc::new)
    }
}
