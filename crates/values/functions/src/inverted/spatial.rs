//! The classes of the geometric types, of cubes and of PostGIS: one entry of [`types::spatial_keys`] for each value.

use types::modules::postgis::{Geography, Geometry};
use types::spatial_keys::{Metric, Region, Relation};
use types::{Datum, FunctionId, SqlType, operators, procs};

use super::Query;
use crate::Expr;

/// The predicates of PostGIS that are false for shapes whose boxes are apart: the name, what it says about the boxes, and a
/// predicate that it implies with the arguments exchanged.
const PREDICATES: [(&str, Relation, &str); 10] = [
    ("st_intersects", Relation::Overlaps, "st_intersects"),
    ("st_touches", Relation::Overlaps, "st_intersects"),
    ("st_crosses", Relation::Overlaps, "st_intersects"),
    ("st_overlaps", Relation::Overlaps, "st_intersects"),
    ("st_contains", Relation::Contains, "st_coveredby"),
    ("st_containsproperly", Relation::Contains, "st_coveredby"),
    ("st_covers", Relation::Contains, "st_coveredby"),
    ("st_within", Relation::ContainedBy, "st_covers"),
    ("st_coveredby", Relation::ContainedBy, "st_covers"),
    ("st_equals", Relation::Same, "st_equals"),
];

fn predicate(function: FunctionId) -> Option<(Relation, &'static str, SqlType)> {
    let entry = procs::by_id(function)?;
    let ty = Some(SqlType::from(*entry.args.first()?)).filter(|ty| ty.is_postgis_shape())?;
    PREDICATES.iter().find(|(name, ..)| *name == entry.name).map(|&(_, relation, converse)| (relation, converse, ty))
}

fn overload(name: &str, args: [SqlType; 2]) -> Option<FunctionId> {
    procs::by_name(name).iter().find(|entry| *entry.args == args.map(|ty| ty.oid)).map(|entry| entry.id)
}

/// A function that is true for `(b, a)` whenever a predicate of PostGIS is true for `(a, b)`.
pub fn converse(function: FunctionId) -> Option<FunctionId> {
    predicate(function).and_then(|(_, name, ty)| overload(name, [ty; 2]))
}

/// For `ST_DWithin(a, b, distance)`, the two conditions `a && expand(b, distance)` and `b && expand(a, distance)` that it implies.
pub fn overlaps_of_distance(call: &Expr) -> Option<[Expr; 2]> {
    let Expr::Call { function, args, .. } = call else { return None };
    let (entry, [a, b, distance, ..]) = (procs::by_id(*function)?, &args[..]) else { return None };
    let ty = SqlType::from(entry.args[0]);
    let (overlaps, expand) = match (entry.name, ty) {
        ("st_dwithin", SqlType::GEOMETRY) => ("geometry_overlaps", "st_expand"),
        ("st_dwithin", SqlType::GEOGRAPHY) => ("geography_overlaps", "_st_expand"),
        _ => return None,
    };
    let (overlaps, expand) = (overload(overlaps, [ty; 2])?, overload(expand, [ty, SqlType::FLOAT8])?);
    Some([(a, b), (b, a)].map(|(indexed, other)| {
        let operand = Expr::Call { function: expand, args: vec![other.clone(), distance.clone()], ty };
        Expr::Call { function: overlaps, args: vec![indexed.clone(), operand], ty: SqlType::BOOL }
    }))
}

/// Whether a condition of PostGIS holds only for shapes that are near each other.
pub fn is_search_of_map(condition: &Expr) -> bool {
    let Expr::Call { function, args, .. } = condition else { return false };
    let is_local = |relation| !matches!(relation, Relation::EndsBefore { .. } | Relation::BeginsAfter { .. });
    args.first().is_some_and(|arg| arg.ty().is_postgis_shape())
        && (relation(*function).is_some_and(is_local) || overlaps_of_distance(condition).is_some())
}

/// The entries for which `function(indexed value, operand)` can be true.
pub(super) fn query(function: FunctionId, operand: &Datum) -> Query {
    let shape = operand.downcast::<Geometry>().or(operand.downcast::<Geography>().map(|it| &**it));
    let needs_positions =
        |relation| relation == Relation::Overlaps || relation != Relation::Same && converse(function).is_some();
    match relation(function) {
        Some(relation) if shape.is_some_and(Geometry::is_empty) && needs_positions(relation) => Query::Or(Vec::new()),
        Some(relation) => Query::Region(Box::new(Region::of(relation, operand))),
        None => Query::All,
    }
}

/// What an operator or a predicate says about the bounding boxes of its operands.
pub fn relation(function: FunctionId) -> Option<Relation> {
    let Some(operator) = operators::by_function(function) else { return Some(predicate(function)?.0) };
    let is_postgis = SqlType::from(operator.right).is_postgis_shape();
    Some(match operator.name {
        "&&" => Relation::Overlaps,
        "@>" => Relation::Contains,
        // The tolerance of a point on a segment grows with the segment's length.
        "<@" if matches!(SqlType::from(operator.right), SqlType::LINE | SqlType::LSEG | SqlType::PATH) => return None,
        "<@" => Relation::ContainedBy,
        "~=" => Relation::Same,
        "=" if is_postgis || operator.right == SqlType::CUBE.oid => Relation::Same,
        "~" if is_postgis => Relation::Contains,
        "@" if is_postgis => Relation::ContainedBy,
        "<<" | "&<" => Relation::EndsBefore { axis: 0, may_overlap: operator.name == "&<" },
        ">>" | "&>" => Relation::BeginsAfter { axis: 0, may_overlap: operator.name == "&>" },
        "<<|" | "<^" | "&<|" => Relation::EndsBefore { axis: 1, may_overlap: operator.name == "&<|" },
        "|>>" | ">^" | "|&>" => Relation::BeginsAfter { axis: 1, may_overlap: operator.name == "|&>" },
        _ => return None,
    })
}

/// For a distance that is at least that between the bounding boxes of its operands.
pub fn metric(function: FunctionId) -> Option<Metric> {
    let operator = operators::by_function(function)?;
    match (operator.name, SqlType::from(operator.right)) {
        ("<->", SqlType::POINT | SqlType::CUBE | SqlType::GEOMETRY | SqlType::GEOGRAPHY) => Some(Metric::Euclidean),
        ("<#>", SqlType::CUBE) => Some(Metric::Taxicab),
        ("<=>", SqlType::CUBE) => Some(Metric::Chebyshev),
        _ => None,
    }
}
