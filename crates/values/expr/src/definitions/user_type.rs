//! User-defined types, as input, output and type resolution see them.

use std::sync::Arc;

use crate::{Domain, Oid, SqlType};

#[derive(Clone, Debug)]
pub struct UserType {
    /// The OID of the type ([`crate::types::user_type`]), not that of the object that defines it.
    pub oid: Oid,
    /// Unqualified and unquoted.
    pub name: String,
    pub shape: TypeShape,
}

#[derive(Clone, Debug)]
pub enum TypeShape {
    /// Sorted by key.
    Enum(Vec<EnumLabel>),
    Domain(Arc<Domain>),
    /// In field order, without dropped attributes.
    Composite(Vec<Attribute>),
    /// A range type or its multirange type.
    Range {
        subtype: SqlType,
    },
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
