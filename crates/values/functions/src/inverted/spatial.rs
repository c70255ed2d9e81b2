//! The classes of points, boxes, polygons, circles and cubes: one entry of [`types::spatial_keys`] for each value.

use types::spatial_keys::{Metric, Relation};
use types::{FunctionId, SqlType, operators};

/// What an operator says about the bounding boxes of its operands.
pub fn relation(function: FunctionId) -> Option<Relation> {
    let operator = operators::by_function(function)?;
    Some(match operator.name {
        "&&" => Relation::Overlaps,
        "@>" => Relation::Contains,
        // The tolerance of a point on a segment grows with the segment's length.
        "<@" if matches!(SqlType::from(operator.right), SqlType::LINE | SqlType::LSEG | SqlType::PATH) => return None,
        "<@" => Relation::ContainedBy,
        "~=" => Relation::Same,
        "=" if operator.right == SqlType::CUBE.oid => Relation::Same,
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
        ("<->", SqlType::POINT | SqlType::CUBE) => Some(Metric::Euclidean),
        ("<#>", SqlType::CUBE) => Some(Metric::Taxicab),
        ("<=>", SqlType::CUBE) => Some(Metric::Chebyshev),
        _ => None,
    }
}
