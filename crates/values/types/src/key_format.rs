//! The two formats of index keys and partition keys (docs/internals/decisions/0071).
//!
//! [`keys`](crate::keys) has one encoder. A [`KeyRule`] turns a value into the one that the encoder must be given.

use std::sync::Arc;

use crate::{Datum, Definitions, PartTypes, SqlType, keys, range_keys, spatial_keys};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyFormat {
    /// Before cluster version 8. A string in a row or a range is encoded as its bytes, a `"char"` as its text, an
    /// `oidvector` as an array, and an `hstore` or a `tsquery` in its stored form.
    Untyped,
    /// Keys are in the order of their values.
    Typed,
}

/// What the keys of a type preserve of its values. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyFidelity {
    /// Identical values have equal keys, but equal values may not.
    Identity,
    Equality,
    Order,
}

/// Prepares the values of one key part. A stored key thereby follows from the catalog, whichever types a value carries.
#[derive(Clone, Debug)]
pub enum KeyRule {
    Untyped(SqlType),
    Typed(PartTypes),
    /// For a part that is stored as [`range_keys`].
    Range(Option<PartTypes>),
    /// For a part of an exclusion constraint that is stored as [`spatial_keys`]. It has the form of the first part's term in an
    /// inverted index. A cube's ordinary key follows, or a hash of a geometry's, because it may be what identifies the row.
    Spatial,
}

impl KeyFormat {
    pub fn fidelity(self, ty: SqlType, definitions: &dyn Definitions) -> KeyFidelity {
        match self {
            KeyFormat::Typed => KeyFidelity::Order,
            KeyFormat::Untyped => untyped_fidelity(ty, PartTypes::of(ty, definitions).as_ref()),
        }
    }

    /// `None` if the values of the type are encoded as they are.
    pub fn rule(self, ty: SqlType, definitions: &dyn Definitions) -> Option<KeyRule> {
        match self {
            KeyFormat::Typed => PartTypes::of(ty, definitions).filter(PartTypes::affect_order).map(KeyRule::Typed),
            KeyFormat::Untyped => (self.fidelity(ty, definitions) < KeyFidelity::Order).then_some(KeyRule::Untyped(ty)),
        }
    }
}

fn untyped_fidelity(ty: SqlType, parts: Option<&PartTypes>) -> KeyFidelity {
    match [ty, ty.element().unwrap_or(ty)].map(SqlType::base) {
        [_, SqlType::TSQUERY] => return KeyFidelity::Identity,
        [SqlType::OIDVECTOR, _] | [_, SqlType::CHAR | SqlType::HSTORE | SqlType::OIDVECTOR] => {
            return KeyFidelity::Equality;
        }
        _ => {}
    }
    let of_part = |(ty, inner): &(SqlType, Option<PartTypes>)| match ty.base() {
        SqlType::BPCHAR | SqlType::CITEXT => KeyFidelity::Identity,
        _ if !ty.collation.is_deterministic() => KeyFidelity::Identity,
        _ if ty.collation.is_linguistic() => KeyFidelity::Equality,
        _ => untyped_fidelity(*ty, inner.as_ref()),
    };
    parts.into_iter().flat_map(|types| &types.parts).map(of_part).min().unwrap_or(KeyFidelity::Order)
}

impl KeyRule {
    pub fn of_range(ty: SqlType, definitions: &dyn Definitions) -> KeyRule {
        KeyRule::Range(PartTypes::of(ty, definitions).filter(PartTypes::affect_order))
    }

    /// The value to encode or compare in place of `value`. It is good for nothing else.
    pub fn for_order(&self, value: &Datum) -> Datum {
        let mut value = value.clone();
        match self {
            KeyRule::Typed(types) => types.restore(&mut value),
            KeyRule::Range(types) => {
                types.iter().for_each(|types| types.restore(&mut value));
                return range_keys::key_of(&value).unwrap_or(value);
            }
            KeyRule::Spatial => {
                let mut key = [vec![0], spatial_keys::key_of(&value)].concat();
                match &value {
                    Datum::Custom(cube) if cube.ty() == SqlType::CUBE => cube.write_key(&mut key),
                    Datum::Custom(shape) if shape.ty().is_postgis_shape() => {
                        key.extend(crate::lookup3::bytes(&shape.key(), 0).to_be_bytes());
                    }
                    _ => {}
                }
                return Datum::Bytea(key.into());
            }
            KeyRule::Untyped(ty) if ty.base() == SqlType::CHAR => text_to_bytes(&mut value),
            KeyRule::Untyped(ty) if ty.base() == SqlType::OIDVECTOR && matches!(value, Datum::Array(_)) => {
                let mut key = Vec::new();
                keys::put_ordered(&mut key, &value, SqlType::OID_ARRAY);
                return Datum::Bytea(key.into());
            }
            KeyRule::Untyped(_) => value.remove_part_types(&make_untyped),
        }
        value
    }

    /// The value to [hash](crate::hash) in place of `value`. A `"char"` has the same hash in both formats.
    pub fn for_hash(&self, value: &Datum) -> Datum {
        match self {
            KeyRule::Typed(_) | KeyRule::Range(_) | KeyRule::Spatial => self.for_order(value),
            KeyRule::Untyped(_) => value.without_part_types(),
        }
    }
}

/// Changes a value, at any depth of a key part, so that the encoder gives its untyped key.
fn make_untyped(value: &mut Datum) {
    match value {
        Datum::Array(array) if array.element.base() == SqlType::CHAR => {
            Arc::make_mut(array).elements.iter_mut().for_each(text_to_bytes);
        }
        Datum::Array(array) if array.element.base() == SqlType::OIDVECTOR => {
            Arc::make_mut(array).element = SqlType::OID_ARRAY;
        }
        Datum::Custom(custom) if matches!(custom.ty(), SqlType::HSTORE | SqlType::TSQUERY) => {
            let mut stored = Vec::new();
            custom.store(&mut stored);
            *value = Datum::Bytea(stored.into());
        }
        _ => {}
    }
}

/// A bytea has the key of a text with the same bytes, under any type.
fn text_to_bytes(value: &mut Datum) {
    if let Datum::Text(text) = value {
        *value = Datum::Bytea(text.as_bytes().into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::KeyColumn;
    use crate::{BuiltIn, EvalContext};

    fn key(value: &Datum, ty: SqlType) -> Vec<u8> {
        let mut key = Vec::new();
        keys::put(&mut key, value, &KeyColumn { ty, descending: false, nulls_first: false }).unwrap();
        key
    }

    #[test]
    fn untyped_keys_are_those_of_version_7() {
        let parse = |text, ty| Datum::parse(text, ty, &EvalContext::detached()).unwrap();
        let untyped = |text, ty| key(&KeyFormat::Untyped.rule(ty, &BuiltIn).unwrap().for_order(&parse(text, ty)), ty);
        let of_bytes = |bytes: &[u8]| key(&Datum::Bytea(bytes.into()), SqlType::BYTEA);
        assert_eq!(untyped("a=>b", SqlType::HSTORE), of_bytes(b"\0\0\0\x01\0\0\0\x01a\0\0\0\x01b"));
        assert_eq!(untyped("a:A", SqlType::TSQUERY), of_bytes(b"\0\0\0\x01\x01\x08\0a\0"));
        let array = parse("[0:1]={7,8}", SqlType::OID_ARRAY);
        assert_eq!(untyped("7 8", SqlType::OIDVECTOR), key(&array, SqlType::OID_ARRAY));
    }
}
