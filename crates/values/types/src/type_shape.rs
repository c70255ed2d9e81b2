//! User-defined types, as input, output and type resolution see them.

use std::fmt::Debug;
use std::sync::Arc;

use crate::{Datum, EnumValue, EvalContext, Oid, SqlType};
use sqlstate::SqlResult;

#[derive(Clone, Debug)]
pub struct UserType {
    /// The OID of the type ([`crate::user_type`]), not that of the object that defines it.
    pub oid: Oid,
    /// Unqualified and unquoted.
    pub name: String,
    pub shape: TypeShape,
}

#[derive(Clone, Debug)]
pub enum TypeShape {
    /// Sorted by key.
    Enum(Vec<EnumLabel>),
    Domain(Arc<dyn DomainConstraints>),
    /// In field order, without dropped attributes.
    Composite(Vec<Attribute>),
    /// A range type or its multirange type.
    Range {
        /// The declared type, which can be a domain.
        subtype: SqlType,
        /// The type of the bounds, with their collation. It is not a domain.
        value_type: SqlType,
    },
}

/// A domain, as input sees it. Its constraints are expressions, which the crate `functions` defines and evaluates.
pub trait DomainConstraints: Debug + Send + Sync {
    /// Never a domain itself.
    fn base(&self) -> SqlType;

    /// Checks all constraints on `value`, or on each of its elements. It fails if one of them calls a user-defined function.
    fn check(&self, value: &Datum, each_element: bool, ctx: &EvalContext<'_>) -> SqlResult<()>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnumLabel {
    pub label: String,
    /// The bytes that represent the label in rows and index keys ([`crate::enum_keys`]). They never change.
    pub key: Vec<u8>,
}

#[derive(Clone, Debug)]
pub struct Attribute {
    /// Identifies the attribute in stored values. It is never reused within a type.
    pub id: u32,
    pub name: Arc<str>,
    /// The declared type, which can be a domain.
    pub ty: SqlType,
    /// The type of the values, with their collation. It is not a domain.
    pub value_type: SqlType,
}

impl EnumLabel {
    /// The label as a value of the enum type `ty`.
    pub fn value(&self, ty: Oid) -> Datum {
        Datum::Enum(EnumValue::new(ty, &self.key))
    }
}

impl UserType {
    /// Empty unless the type is an enum.
    pub fn labels(&self) -> &[EnumLabel] {
        if let TypeShape::Enum(labels) = &self.shape { labels } else { &[] }
    }

    /// Empty unless the type is composite.
    pub fn attributes(&self) -> &[Attribute] {
        if let TypeShape::Composite(attributes) = &self.shape { attributes } else { &[] }
    }
}
