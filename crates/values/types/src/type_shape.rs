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

/// The type that a row value carries, so that it is compared without the catalog and printed where its static type is
/// just `record`.
#[derive(Clone, Debug)]
pub struct RowType {
    pub ty: SqlType,
    /// The [`SqlType::as_part`] of each field. `None` if no field needs one, which is the common case.
    pub(crate) fields: Option<Arc<[SqlType]>>,
    /// The version of a composite type under which the value was made, if that is known.
    definition: Option<Arc<UserType>>,
}

impl RowType {
    /// The type of a row in its stored form. Its strings compare by their bytes.
    pub const UNKNOWN: RowType = RowType { ty: SqlType::RECORD, fields: None, definition: None };

    /// The types of the fields must not be domains.
    pub fn new(ty: SqlType, fields: impl Iterator<Item = SqlType> + Clone) -> RowType {
        let fields = fields.map(SqlType::as_part);
        RowType {
            ty,
            fields: fields.clone().any(|ty| ty != SqlType::UNKNOWN).then(|| fields.collect()),
            definition: None,
        }
    }

    pub fn of_composite(definition: Arc<UserType>) -> RowType {
        let fields = definition.attributes().iter().map(|attribute| attribute.value_type);
        let row_type = RowType::new(SqlType::from(definition.oid), fields);
        RowType { definition: Some(definition), ..row_type }
    }

    /// The attributes that the composite type `ty` had when the value was made.
    pub fn attributes_as(&self, ty: SqlType) -> Option<&[Attribute]> {
        self.definition.as_deref().filter(|definition| definition.oid == ty.oid).map(UserType::attributes)
    }

    /// The type with which a field was made, if that is known.
    pub(crate) fn declared_field(&self, position: usize) -> Option<SqlType> {
        match &self.definition {
            Some(definition) => definition.attributes().get(position).map(|attribute| attribute.value_type),
            None => self.ty.record_columns()?.get(position).map(|(_, ty)| *ty),
        }
    }

    /// The type by which a field compares.
    #[inline]
    pub(crate) fn field(&self, position: usize) -> SqlType {
        self.fields.as_ref().and_then(|fields| fields.get(position).copied()).unwrap_or(SqlType::UNKNOWN)
    }
}
