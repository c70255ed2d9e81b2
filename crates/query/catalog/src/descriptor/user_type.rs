//! User-defined enums, domains and ranges, and collations. A composite type is a relation.

use bytes::Bytes;
use types::{Oid, SqlType};

use super::{Acl, CheckDescriptor, StoredExpr};

#[derive(Clone, Debug, PartialEq)]
pub struct TypeDescriptor {
    /// The type's OID as SQL shows it: a result of [`types::user_type`].
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub kind: TypeDefinition,
    pub acl: Acl,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TypeDefinition {
    /// The labels in their sort order.
    Enum(Vec<EnumLabel>),
    Domain(DomainDefinition),
    Range(RangeDefinition),
    /// Only a name. Its OID is that of an enum, and it has no values.
    Shell,
}

#[derive(Clone, Debug, PartialEq)]
pub struct EnumLabel {
    /// Its row in `pg_enum`.
    pub oid: Oid,
    pub name: String,
    /// The stored value. Keys sort bytewise in the order of their labels, and never change.
    pub key: Bytes,
    /// `pg_enum.enumsortorder`.
    pub sort_order: f32,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DomainDefinition {
    /// The type after AS, which may be another domain.
    pub base: SqlType,
    pub not_null: bool,
    pub default: Option<StoredExpr>,
    /// Their conditions are made by [`StoredExpr::of_value`].
    pub checks: Vec<CheckDescriptor>,
    pub collation: Option<Oid>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct RangeDefinition {
    pub subtype: Oid,
    pub collation: Option<Oid>,
    pub multirange_name: String,
    /// SUBTYPE_DIFF.
    pub difference: Option<Oid>,
    pub companions: Option<RangeCompanions>,
}

/// Where the multirange type and the constructors of a range type are. They are separate objects in PostgreSQL, so they stay
/// when the type is renamed or moved. `None` stands for the schema or name of the range type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RangeCompanions {
    pub multirange_schema: Option<Oid>,
    /// The schema of both constructors.
    pub constructor_schema: Option<Oid>,
    /// The name of the range's constructor.
    pub constructor_name: Option<String>,
}

impl DomainDefinition {
    /// A domain without constraints.
    pub fn new(base: SqlType) -> DomainDefinition {
        DomainDefinition { base, not_null: false, default: None, checks: Vec::new(), collation: None }
    }
}

impl TypeDescriptor {
    /// A type that the bootstrap superuser owns.
    pub fn new(oid: Oid, database: Oid, schema: Oid, name: &str, kind: TypeDefinition) -> TypeDescriptor {
        TypeDescriptor { oid, database, schema, name: name.to_owned(), owner: Oid(10), kind, acl: Acl::default() }
    }

    /// The labels of an enum; empty for other types.
    pub fn labels(&self) -> &[EnumLabel] {
        match &self.kind {
            TypeDefinition::Enum(labels) => labels,
            TypeDefinition::Domain(_) | TypeDefinition::Range(_) | TypeDefinition::Shell => &[],
        }
    }

    /// The OID and name of a range's multirange type.
    pub fn multirange(&self) -> Option<(Oid, &str)> {
        let TypeDefinition::Range(range) = &self.kind else { return None };
        Some((SqlType::from(self.oid).multirange()?.oid, &range.multirange_name))
    }

    /// `None` unless this is a range type that does not share its schema and name with them.
    pub fn companions(&self) -> Option<&RangeCompanions> {
        let TypeDefinition::Range(range) = &self.kind else { return None };
        range.companions.as_ref()
    }

    pub fn multirange_schema(&self) -> Oid {
        self.companions().and_then(|it| it.multirange_schema).unwrap_or(self.schema)
    }

    pub fn domain(&self) -> Option<&DomainDefinition> {
        match &self.kind {
            TypeDefinition::Domain(domain) => Some(domain),
            TypeDefinition::Enum(_) | TypeDefinition::Range(_) | TypeDefinition::Shell => None,
        }
    }
}

/// `CREATE COLLATION`.
#[derive(Clone, Debug, PartialEq)]
pub struct CollationDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// The provider is ICU, not libc.
    pub is_icu: bool,
    pub locale: String,
    pub deterministic: bool,
    /// The version of the collation data when it was created.
    pub version: Option<String>,
}
