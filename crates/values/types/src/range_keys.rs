//! The keys of ranges in GiST and SP-GiST indexes (docs/internals/decisions/0080).
//!
//! In the order of lower bounds, a range that contains a value can be anywhere before that value. So the keys first divide
//! the ranges into *classes* by their length:
//!
//! ```text
//! class (1 byte)   lower position (8)   upper position (8)   the value's ordinary key
//! ```
//!
//! A range of class `c` is shorter than 8<sup>c</sup>. If it contains 1000, it begins in 993..=1000 for class 1, in
//! 937..=1000 for class 2, and so on. A search reads one such [`Window`] of each class.
//!
//! A *position* is a bound mapped to an integer. The mapping keeps the order but may merge values, and a multirange counts
//! as the range that covers it. A search therefore finds a superset. Positions and classes are stored, and must not change.

use std::ops::{Range, RangeInclusive};

use crate::modules::range::Ranges;
use crate::{CustomValue, Datum, FunctionId, SqlType, procs};

/// Class 0 has the empty ranges, and the last class has no limit.
pub const CLASSES: u8 = 20;
const BITS_PER_CLASS: u32 = 3;

/// The position of zero, and of all values of a type that has no mapping.
const MIDDLE: u64 = 1 << 63;

/// The positions of the bounds of a range that is not empty. Both are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub lower: u64,
    pub upper: u64,
}

/// Adjacent keys, by their class and lower position as one number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window(Range<u128>);

/// An operator with the indexed value on its left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeRelation {
    Overlaps,
    Adjacent,
    Contains,
    ContainsElement,
    ContainedBy,
    Before,
    After,
}

pub fn is_range(ty: SqlType) -> bool {
    ty.multirange().is_some() || ty.member_range().is_some()
}

/// The bytea to encode in place of a range or multirange; `None` for any other value.
pub fn key_of(value: &Datum) -> Option<Datum> {
    let ranges: &Ranges = value.downcast()?;
    let (class, Extent { lower, upper }) = Extent::of(value).map_or((0, Extent::point(0)), |it| (it.class(), it));
    let mut key = [&[class][..], &lower.to_be_bytes()[..], &upper.to_be_bytes()[..]].concat();
    ranges.write_key(&mut key);
    Some(Datum::Bytea(key.into()))
}

impl Extent {
    /// `None` for NULL and for an empty range.
    pub fn of(value: &Datum) -> Option<Extent> {
        let (lower, upper) = value.downcast::<Ranges>()?.extent()?;
        Some(Extent { lower: lower.value().map_or(0, position), upper: upper.value().map_or(u64::MAX, position) })
    }

    /// The extent in a result of [`key_of`].
    pub fn of_key(key: &Datum) -> Option<Extent> {
        let Datum::Bytea(key) = key else { return None };
        let at = |start: usize| Some(u64::from_be_bytes(*key.get(start..)?.first_chunk::<8>()?));
        (*key.first()? > 0).then_some(Extent { lower: at(1)?, upper: at(9)? })
    }

    pub fn point(position: u64) -> Extent {
        Extent { lower: position, upper: position }
    }

    pub fn class(self) -> u8 {
        debug_assert!(self.lower <= self.upper);
        let bits = u64::BITS - self.upper.wrapping_sub(self.lower).leading_zeros();
        (bits.div_ceil(BITS_PER_CLASS) as u8).clamp(1, CLASSES)
    }

    /// True for all ranges that overlap or are adjacent.
    pub fn touches(self, other: Extent) -> bool {
        self.lower <= other.upper && other.lower <= self.upper
    }
}

impl Window {
    fn new(class: u8, first: u64, last: u64) -> Window {
        let start = u128::from(class) << u64::BITS;
        Window(start + u128::from(first)..start + u128::from(last) + 1)
    }

    /// All keys of these classes.
    pub fn of_classes(first: u8, last: u8) -> Window {
        Window(Window::new(first, 0, 0).0.start..Window::new(last, 0, u64::MAX).0.end)
    }

    /// Sorted, disjoint windows with all ranges of `classes` that touch one of the extents.
    pub fn touching(mut extents: Vec<Extent>, classes: RangeInclusive<u8>) -> Vec<Window> {
        extents.sort_unstable_by_key(|extent| extent.lower);
        let mut windows: Vec<Window> = Vec::new();
        for class in classes {
            let length_max =
                if class < CLASSES { (1_u64 << (BITS_PER_CLASS * u32::from(class))) - 1 } else { u64::MAX };
            for extent in &extents {
                let next = Window::new(class, extent.lower.saturating_sub(length_max), extent.upper);
                match windows.last_mut() {
                    Some(Window(last)) if next.0.start <= last.end => last.end = last.end.max(next.0.end),
                    _ => windows.push(next),
                }
            }
        }
        windows
    }

    /// The inclusive start and the exclusive end, among the results of [`key_of`].
    pub fn bounds(&self) -> [Datum; 2] {
        [self.0.start, self.0.end].map(|bound| Datum::Bytea(bound.to_be_bytes()[7..].to_vec().into()))
    }
}

impl RangeRelation {
    pub fn of(function: FunctionId) -> Option<RangeRelation> {
        let name = procs::by_id(function)?.source.trim_start_matches("multi").strip_prefix("range_")?;
        Some(match name.trim_end_matches("_multirange").trim_end_matches("_range") {
            "overlaps" => RangeRelation::Overlaps,
            "adjacent" => RangeRelation::Adjacent,
            "contains" => RangeRelation::Contains,
            "contains_elem" => RangeRelation::ContainsElement,
            "contained_by" => RangeRelation::ContainedBy,
            "before" => RangeRelation::Before,
            "after" => RangeRelation::After,
            _ => return None,
        })
    }

    pub fn symbol(self) -> &'static str {
        match self {
            RangeRelation::Overlaps => "&&",
            RangeRelation::Adjacent => "-|-",
            RangeRelation::Contains | RangeRelation::ContainsElement => "@>",
            RangeRelation::ContainedBy => "<@",
            RangeRelation::Before => "<<",
            RangeRelation::After => ">>",
        }
    }

    /// The extent of a right operand that is not NULL; `None` if it is empty.
    pub fn extent_of(self, operand: &Datum) -> Option<Extent> {
        if self == RangeRelation::ContainsElement {
            Some(Extent::point(position(operand)))
        } else {
            Extent::of(operand)
        }
    }

    /// Sorted, disjoint windows with all ranges for which the operator can be true.
    pub fn windows(self, operand: &Datum) -> Vec<Window> {
        use RangeRelation::*;
        let touching = |extents| Window::touching(extents, 1..=CLASSES);
        let beginning_in = |first: u64, last: u64| (1..=CLASSES).map(move |class| Window::new(class, first, last));
        let empty = Window::of_classes(0, 0);
        match (self, self.extent_of(operand)) {
            _ if operand.is_null() => Vec::new(),
            (Contains, None) => vec![Window::of_classes(0, CLASSES)],
            (ContainedBy, None) => vec![empty],
            (_, None) => Vec::new(),
            (Overlaps | ContainsElement, Some(extent)) => touching(vec![extent]),
            (Adjacent, Some(extent)) => touching(vec![Extent::point(extent.lower), Extent::point(extent.upper)]),
            (Contains, Some(extent)) => Window::touching(vec![Extent::point(extent.lower)], extent.class()..=CLASSES),
            (ContainedBy, Some(extent)) => {
                let shorter = beginning_in(extent.lower, extent.upper).take(usize::from(extent.class()));
                std::iter::once(empty).chain(shorter).collect()
            }
            (Before, Some(extent)) => beginning_in(0, extent.lower).collect(),
            (After, Some(extent)) => beginning_in(extent.upper, u64::MAX).collect(),
        }
    }
}

fn position(bound: &Datum) -> u64 {
    let integer = |value: i64| value.cast_unsigned() ^ MIDDLE;
    let leading = |bytes: &[u8]| u64::from_be_bytes(std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)));
    match bound {
        Datum::Int2(value) => integer(i64::from(*value)),
        Datum::Int4(value) | Datum::Date(value) => integer(i64::from(*value)),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::TimestampTz(value) => {
            integer(*value)
        }
        Datum::Float4(value) => float_position(f64::from(*value)),
        Datum::Float8(value) => float_position(*value),
        Datum::Numeric(value) => float_position(value.to_f64_lossy()),
        Datum::Interval(length) => integer(length.comparison_micros().clamp(i64::MIN.into(), i64::MAX.into()) as i64),
        Datum::Uuid(bytes) => leading(&bytes[..]),
        Datum::Bytea(bytes) => leading(&bytes[..]),
        Datum::Custom(value) if matches!(value.ty().base(), SqlType::INET | SqlType::CIDR) => leading(&value.key()),
        // The order of the others may depend on a collation.
        _ => MIDDLE,
    }
}

/// Both zeros are equal, and NaN is the greatest value.
fn float_position(value: f64) -> u64 {
    match value.abs().to_bits() {
        _ if value.is_nan() => u64::MAX,
        magnitude if value < 0.0 => MIDDLE - magnitude,
        magnitude => MIDDLE + magnitude,
    }
}
