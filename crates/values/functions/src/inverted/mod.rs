//! Operator classes of inverted indexes: the entries that a value has, and the entries that a condition needs.
//!
//! An entry is a byte string that is not self-delimiting. An index stores one key for each entry of a row. A [`Query`]
//! selects a superset of the matching rows, so the condition must always be rechecked.

mod array;
mod hstore;
mod jsonb;
mod ltree;
mod query;
pub mod spatial;
mod text;

use sqlstate::SqlResult;
use types::spatial_keys;
use types::{Datum, EvalContext, FunctionId, SqlType, procs};

pub use self::query::Query;
use self::query::{ENTRY_BYTES_MAX, Methods, Strategy, key_of};
use crate::distance::Distance;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorClass {
    Array,
    Jsonb,
    JsonbPath,
    TsVector,
    Trigram,
    Hstore,
    Ltree,
    Spatial,
    /// It has no terms and serves no condition. The executor keeps the rows in a tree of clusters.
    Vector(Distance),
    /// The classes of btree_gin: the value is its only entry.
    Scalar,
}

const SPATIAL: Methods = Methods { entries: |value, _| vec![spatial_keys::key_of(value)], strategies: &[] };
const VECTOR: Methods = Methods { entries: |_, _| Vec::new(), strategies: &[] };
const SCALAR: Methods = Methods { entries: |value, ty| vec![key_of(value, ty)], strategies: &[] };

impl OperatorClass {
    /// The default class of GIN for a type. `Scalar` requires the extension btree_gin.
    pub fn default_for(ty: SqlType) -> Option<OperatorClass> {
        let classes = [Self::Array, Self::Jsonb, Self::TsVector, Self::Hstore, Self::Ltree, Self::Scalar];
        classes.into_iter().find(|class| class.accepts(ty))
    }

    /// The class that a GIN or GiST operator class of PostgreSQL corresponds to.
    pub fn named(name: &str) -> Option<OperatorClass> {
        Some(match name {
            "array_ops" | "gin__int_ops" | "gist__int_ops" | "gist__intbig_ops" => Self::Array,
            "jsonb_ops" => Self::Jsonb,
            "jsonb_path_ops" => Self::JsonbPath,
            "tsvector_ops" => Self::TsVector,
            "gin_trgm_ops" | "gist_trgm_ops" => Self::Trigram,
            "gin_hstore_ops" | "gist_hstore_ops" => Self::Hstore,
            "gist_ltree_ops" | "gist__ltree_ops" => Self::Ltree,
            "point_ops" | "quad_point_ops" | "kd_point_ops" | "box_ops" | "box_inclusion_ops" | "poly_ops"
            | "circle_ops" | "gist_cube_ops" => Self::Spatial,
            _ if name.contains("_geometry_") || name.contains("_geography_") => Self::Spatial,
            _ => Self::Vector(Distance::of_operator_class(name)?),
        })
    }

    pub fn accepts(self, ty: SqlType) -> bool {
        let key = ty.capabilities().key;
        match self {
            Self::Array => ty.element().is_some() && key.is_some(),
            Self::Jsonb | Self::JsonbPath => ty.base() == SqlType::JSONB,
            Self::TsVector => ty.base() == SqlType::TSVECTOR,
            Self::Trigram => matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR | SqlType::CITEXT),
            Self::Hstore => ty.base() == SqlType::HSTORE,
            Self::Ltree => ty.element().unwrap_or(ty).base() == SqlType::LTREE,
            Self::Spatial => spatial_keys::is_spatial(ty),
            Self::Vector(_) => matches!(ty.base(), SqlType::VECTOR | SqlType::HALFVEC | SqlType::BIT),
            Self::Scalar => ty.element().is_none() && key.is_some(),
        }
    }

    /// The distinct entries of a value, sorted. NULL has none, except in a spatial index, which can list all rows.
    pub fn entries(self, value: &Datum, ty: SqlType) -> Vec<Vec<u8>> {
        let mut entries =
            if value.is_null() && self != Self::Spatial { Vec::new() } else { (self.methods().entries)(value, ty) };
        entries.iter_mut().for_each(|entry| entry.truncate(ENTRY_BYTES_MAX));
        entries.sort_unstable();
        entries.dedup();
        entries
    }

    /// Whether the class can serve `function(indexed value, operand)`. If the indexed value is on the right, ask for
    /// the commutator.
    pub fn supports(self, function: FunctionId) -> bool {
        self.strategy(function).is_some()
            || self == Self::Scalar && is_equality(function)
            || self == Self::Spatial && spatial::relation(function).is_some()
    }

    /// The rows for which `function(indexed value, operand)` can be true. `ty` is the type of the operand.
    pub fn query(self, function: FunctionId, operand: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Query> {
        match self.strategy(function) {
            _ if operand.is_null() => Ok(Query::Or(Vec::new())),
            Some(("texticlike", _)) if ty.collation.has_full_case_mapping() => text::like_under_full_mapping(operand),
            Some((_, query)) => query(operand, ctx),
            None if self == Self::Spatial => Ok(spatial::query(function, operand)),
            None if self.supports(function) => Ok(Query::entry(key_of(operand, ty))),
            None => Ok(Query::All),
        }
    }

    fn strategy(self, function: FunctionId) -> Option<&'static Strategy> {
        let source = procs::by_id(function)?.source;
        self.methods().strategies.iter().find(|(name, _)| *name == source)
    }

    fn methods(self) -> &'static Methods {
        match self {
            Self::Array => &array::METHODS,
            Self::Jsonb => &jsonb::METHODS,
            Self::JsonbPath => &jsonb::PATH_METHODS,
            Self::TsVector => &text::TSVECTOR_METHODS,
            Self::Trigram => &text::TRIGRAM_METHODS,
            Self::Hstore => &hstore::METHODS,
            Self::Ltree => &ltree::METHODS,
            Self::Spatial => &SPATIAL,
            Self::Vector(_) => &VECTOR,
            Self::Scalar => &SCALAR,
        }
    }
}

/// `=` between two values of one type.
fn is_equality(function: FunctionId) -> bool {
    types::operators::by_function(function).is_some_and(|op| op.name == "=" && op.left == Some(op.right))
}
