//! Ranges and multiranges.
//!
//! Both are a sorted list of disjoint spans; a range has at most one. A span runs between two [`Edge`]s, which lie between
//! values and not on them, so that inclusive and exclusive bounds need no special cases in the operators.

mod io;

use std::cmp::Ordering;

use super::CustomType;
use crate::compare::compare_parts;
use crate::datetime::arithmetic::date_plus_days;
use crate::datetime::is_finite_date;
use crate::{CustomValue, Datum, EvalContext, SqlType, hash, keys, lookup3};
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty.multirange().is_some() || ty.member_range().is_some(),
    parse: io::parse,
    receive: io::receive,
    load: Some(io::load),
    ordered: true,
};

/// A position on the line of the subtype's values. A finite one carries the [`SqlType::as_part`] of the subtype.
#[derive(Clone, Debug)]
pub enum Edge {
    Start,
    /// An inclusive lower bound, or an exclusive upper bound.
    Before(Datum, SqlType),
    /// An exclusive lower bound, or an inclusive upper bound.
    After(Datum, SqlType),
    End,
}

/// Never empty: `lower < upper`.
#[derive(Clone, Debug)]
pub struct Span {
    pub lower: Edge,
    pub upper: Edge,
}

#[derive(Clone, Debug)]
pub struct Ranges {
    pub ty: SqlType,
    pub spans: Vec<Span>,
}

impl Edge {
    /// A NULL bound is infinite.
    pub fn lower(value: Datum, ty: SqlType, inclusive: bool) -> Edge {
        match value {
            Datum::Null => Edge::Start,
            value if inclusive => Edge::Before(value, ty),
            value => Edge::After(value, ty),
        }
    }

    pub fn upper(value: Datum, ty: SqlType, inclusive: bool) -> Edge {
        match value {
            Datum::Null => Edge::End,
            value if inclusive => Edge::After(value, ty),
            value => Edge::Before(value, ty),
        }
    }

    pub fn value(&self) -> Option<&Datum> {
        self.bound().map(|(value, _)| value)
    }

    fn bound(&self) -> Option<(&Datum, SqlType)> {
        match self {
            Edge::Before(value, ty) | Edge::After(value, ty) => Some((value, *ty)),
            Edge::Start | Edge::End => None,
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Edge::Start => 0,
            Edge::Before(..) => 1,
            Edge::After(..) => 2,
            Edge::End => 3,
        }
    }

    /// In a discrete subtype, the edge after a value is the edge before the next one. That gives the form `[a,b)`.
    fn canonical(self) -> SqlResult<Edge> {
        use crate::numeric::out_of_range;
        let next = match self {
            Edge::After(Datum::Int4(value), _) => {
                Datum::Int4(value.checked_add(1).ok_or_else(|| out_of_range("integer"))?)
            }
            Edge::After(Datum::Int8(value), _) => {
                Datum::Int8(value.checked_add(1).ok_or_else(|| out_of_range("bigint"))?)
            }
            Edge::After(Datum::Date(day), _) if is_finite_date(day) => Datum::Date(date_plus_days(day, 1)?),
            other => return Ok(other),
        };
        Ok(Edge::Before(next, SqlType::UNKNOWN))
    }
}

impl Ord for Edge {
    fn cmp(&self, other: &Edge) -> Ordering {
        let values = self.bound().zip(other.bound()).map(|(a, b)| compare_parts(a, b));
        values.unwrap_or(Ordering::Equal).then(self.rank().cmp(&other.rank()))
    }
}

impl PartialOrd for Edge {
    fn partial_cmp(&self, other: &Edge) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Edge {
    fn eq(&self, other: &Edge) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Edge {}

impl Span {
    /// `None` if it would be empty.
    pub fn between(lower: Edge, upper: Edge) -> Option<Span> {
        (lower < upper).then_some(Span { lower, upper })
    }

    fn hash(&self, seed: i64) -> SqlResult<i64> {
        let bound = |edge: &Edge| edge.bound().map_or(Ok(0), |(value, ty)| hash::value(value, ty, seed));
        Ok(hash::rotate(lookup3::integer(io::flags(self).into(), seed) ^ bound(&self.lower)?) ^ bound(&self.upper)?)
    }

    /// The span of a range of type `ty` with bounds that a user gave. Only built-in range types have a canonical form.
    pub fn checked(ty: SqlType, lower: Edge, upper: Edge) -> SqlResult<Option<Span>> {
        if lower.bound().zip(upper.bound()).is_some_and(|(a, b)| compare_parts(a, b).is_gt()) {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(SqlError::new(sqlstate::DATA_EXCEPTION, message));
        }
        match Span::between(lower, upper) {
            Some(span) if ty.user_id().is_none() => Ok(Span::between(span.lower.canonical()?, span.upper.canonical()?)),
            span => Ok(span),
        }
    }
}

impl Ranges {
    /// Sorts the spans, and merges those that overlap or touch.
    pub fn new(ty: SqlType, spans: impl IntoIterator<Item = Span>) -> Ranges {
        let mut spans: Vec<Span> = spans.into_iter().collect();
        spans.sort_by(|a, b| a.lower.cmp(&b.lower));
        spans.dedup_by(|next, kept| {
            let merges = next.lower <= kept.upper;
            if merges && next.upper > kept.upper {
                std::mem::swap(&mut next.upper, &mut kept.upper);
            }
            merges
        });
        Ranges { ty: ty.base(), spans }
    }

    pub fn is_multirange(&self) -> bool {
        self.ty.member_range().is_some()
    }

    /// The lowest and the highest edge; `None` if the value is empty.
    pub fn extent(&self) -> Option<(&Edge, &Edge)> {
        Some((&self.spans.first()?.lower, &self.spans.last()?.upper))
    }

    fn edges(&self) -> impl Iterator<Item = &Edge> {
        self.spans.iter().flat_map(|span| [&span.lower, &span.upper])
    }

    /// The finite bounds, with the type that they carry.
    pub fn bounds(&self) -> impl Iterator<Item = (&Datum, SqlType)> {
        self.edges().filter_map(Edge::bound)
    }

    pub(crate) fn bounds_mut(&mut self) -> impl Iterator<Item = (&mut Datum, &mut SqlType)> {
        self.spans.iter_mut().flat_map(|span| [&mut span.lower, &mut span.upper]).filter_map(|edge| match edge {
            Edge::Before(value, ty) | Edge::After(value, ty) => Some((value, ty)),
            Edge::Start | Edge::End => None,
        })
    }

    /// The first span that ends above `edge`.
    pub fn span_above(&self, edge: &Edge) -> Option<&Span> {
        self.spans.get(self.spans.partition_point(|span| span.upper <= *edge))
    }
}

impl CustomValue for Ranges {
    fn ty(&self) -> SqlType {
        self.ty
    }

    fn write_text(&self, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        io::write(self, ctx, out)
    }

    fn write_binary(&self, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        io::send(self, ctx, out)
    }

    fn store(&self, out: &mut Vec<u8>) {
        io::store(self, out);
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        for edge in self.edges() {
            // The key of a value begins above `Start` and below `End`.
            edge.bound().inspect(|(value, ty)| keys::put_ordered(out, value, *ty));
            out.push(if matches!(edge, Edge::End) { u8::MAX } else { edge.rank() });
        }
    }

    fn hash(&self, seed: i64) -> SqlResult<i64> {
        match self.spans.first() {
            _ if self.is_multirange() => hash::sequence(1, self.spans.iter().map(|span| span.hash(seed))),
            Some(span) => span.hash(seed),
            None => Ok(hash::rotate(lookup3::integer(io::EMPTY.into(), seed))),
        }
    }

    fn shallow_bytes(&self) -> usize {
        size_of_val(&self.spans[..])
    }

    fn heap_bytes(&self) -> usize {
        self.edges().map(|edge| size_of::<Edge>() + edge.value().map_or(0, Datum::heap_bytes)).sum()
    }
}
