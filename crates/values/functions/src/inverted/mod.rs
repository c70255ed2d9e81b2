//! Operator classes of inverted indexes: the entries that a value has, and the entries that a condition needs.
//!
//! An entry is a byte string that is not self-delimiting. An index stores one key for each entry of a row. A [`Query`]
//! selects a superset of the matching rows, so the condition must always be rechecked.

mod array;
mod hstore;
mod jsonb;
mod ltree;
pub mod spatial;
mod text;

use sqlstate::SqlResult;
use types::modules::boolean_query::{BooleanQuery, Step};
use types::spatial_keys::{self, Region};
use types::{Datum, EvalContext, FunctionId, SqlType, keys, procs};

/// Longer entries are truncated, which only adds candidates to a query.
const ENTRY_BYTES_MAX: usize = 256;

/// The parts of a condition that are nested more deeply are left to the recheck.
const DEPTH_MAX: usize = 32;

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
    /// The classes of btree_gin: the value is its only entry.
    Scalar,
}

/// A set of rows, described by their entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// The rows that have this entry.
    Entry(Vec<u8>),
    /// The rows that have an entry that begins with these bytes.
    Prefix(Vec<u8>),
    /// The rows whose spatial entry is in the region.
    Region(Box<Region>),
    /// At least two queries, none of which is `All`.
    And(Vec<Query>),
    /// No row if the list is empty.
    Or(Vec<Query>),
    /// The index cannot restrict the rows: scan the table.
    All,
}

impl Query {
    pub(crate) fn entry(mut entry: Vec<u8>) -> Query {
        entry.truncate(ENTRY_BYTES_MAX);
        Query::Entry(entry)
    }

    fn prefix(mut prefix: Vec<u8>) -> Query {
        prefix.truncate(ENTRY_BYTES_MAX);
        Query::Prefix(prefix)
    }

    fn of_boolean<T>(condition: &BooleanQuery<T>, of_operand: fn(&T) -> Query) -> Query {
        let (query, _depth) = condition.fold(|step: Step<'_, T, (Query, usize)>| match step {
            Step::Operand(operand) => (of_operand(operand), 0),
            // A long list of alternatives stays flat.
            Step::Or((Query::Or(mut parts), depth), (next, below)) if below < depth && next != Query::All => {
                parts.push(next);
                (Query::Or(parts), depth)
            }
            Step::Or(a, b) if a.1.max(b.1) < DEPTH_MAX => (Query::or([a.0, b.0]), a.1.max(b.1) + 1),
            Step::And(a, b) if a.1.max(b.1) < DEPTH_MAX => (Query::and([a.0, b.0]), a.1.max(b.1) + 1),
            Step::And(first, _) => first,
            Step::Or(..) | Step::Not(_) => (Query::All, 0),
        });
        query
    }

    pub(crate) fn and(parts: impl IntoIterator<Item = Query>) -> Query {
        let mut parts: Vec<Query> = parts.into_iter().filter(|part| *part != Query::All).collect();
        if parts.len() > 1 { Query::And(parts) } else { parts.pop().unwrap_or(Query::All) }
    }

    pub(crate) fn or(parts: impl IntoIterator<Item = Query>) -> Query {
        let mut parts: Vec<Query> = parts.into_iter().collect();
        match parts.len() {
            _ if parts.contains(&Query::All) => Query::All,
            1 => parts.remove(0),
            _ => Query::Or(parts),
        }
    }
}

/// The code of an operator class.
pub(crate) struct Methods {
    pub entries: fn(&Datum, SqlType) -> Vec<Vec<u8>>,
    pub strategies: &'static [Strategy],
}

/// The internal name of an operator's function, and the query for its right operand. The indexed value is on the left.
pub(crate) type Strategy = (&'static str, fn(&Datum, &EvalContext<'_>) -> SqlResult<Query>);

const SPATIAL: Methods = Methods { entries: |value, _| vec![spatial_keys::key_of(value)], strategies: &[] };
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
            _ => return None,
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
            Some((_, query)) => query(operand, ctx),
            None if self == Self::Spatial => {
                let region = spatial::relation(function).map(|relation| Box::new(Region::of(relation, operand)));
                Ok(region.map_or(Query::All, Query::Region))
            }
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
            Self::Scalar => &SCALAR,
        }
    }
}

/// `=` between two values of one type.
fn is_equality(function: FunctionId) -> bool {
    types::operators::by_function(function).is_some_and(|op| op.name == "=" && op.left == Some(op.right))
}

fn key_of(value: &Datum, ty: SqlType) -> Vec<u8> {
    let mut key = Vec::new();
    keys::put_grouping(&mut key, value, ty);
    key
}

/// The elements of a text array that are not NULL.
fn texts(array: &Datum) -> impl Iterator<Item = &str> {
    <&types::ArrayValue as types::convert::FromDatum>::from_datum(array).into_iter().flat_map(|array| array.texts())
}
