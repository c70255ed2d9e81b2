//! The order of documents: PostgreSQL's `compareJsonbContainers`.

use std::cmp::Ordering;

use super::Jsonb;
use crate::Collation;

impl Jsonb {
    /// Null < string < number < boolean < array < object.
    pub(crate) fn rank(&self) -> u8 {
        match self {
            Jsonb::Null => 0,
            Jsonb::String(_) => 1,
            Jsonb::Number(_) => 2,
            Jsonb::Bool(_) => 3,
            Jsonb::Array(_) => 4,
            Jsonb::Object(_) => 5,
        }
    }

    fn is_scalar(&self) -> bool {
        self.rank() < 4
    }
}

/// Shorter containers first, then element by element.
fn within(a: &Jsonb, b: &Jsonb, collation: Collation) -> Ordering {
    interrupt::checkpoint();
    match (a, b) {
        (Jsonb::String(a), Jsonb::String(b)) => collation.compare(a, b),
        (Jsonb::Number(a), Jsonb::Number(b)) => a.cmp(b),
        (Jsonb::Bool(a), Jsonb::Bool(b)) => a.cmp(b),
        (Jsonb::Array(a), Jsonb::Array(b)) => {
            let elements = || a.iter().zip(b).map(|(a, b)| within(a, b, collation)).find(|order| order.is_ne());
            a.len().cmp(&b.len()).then_with(|| elements().unwrap_or(Ordering::Equal))
        }
        (Jsonb::Object(a), Jsonb::Object(b)) => {
            let mut orders = (a.iter().zip(b))
                .map(|((ka, va), (kb, vb))| collation.compare(ka, kb).then_with(|| within(va, vb, collation)));
            let mut pairs = || orders.find(|order| order.is_ne());
            a.len().cmp(&b.len()).then_with(|| pairs().unwrap_or(Ordering::Equal))
        }
        _ => a.rank().cmp(&b.rank()),
    }
}

impl Jsonb {
    /// The order with strings and keys under `collation`.
    pub fn compare(&self, other: &Jsonb, collation: Collation) -> Ordering {
        match (self, other) {
            // A scalar document counts as an array of one element that sorts before a real one, so only the empty array
            // is less than a scalar.
            (Jsonb::Array(elements), scalar) if scalar.is_scalar() => {
                if elements.is_empty() {
                    Ordering::Less
                } else {
                    Ordering::Greater
                }
            }
            (scalar, Jsonb::Array(elements)) if scalar.is_scalar() => {
                if elements.is_empty() {
                    Ordering::Greater
                } else {
                    Ordering::Less
                }
            }
            _ => within(self, other, collation),
        }
    }
}

impl Ord for Jsonb {
    fn cmp(&self, other: &Jsonb) -> Ordering {
        self.compare(other, Collation::DEFAULT)
    }
}

impl PartialOrd for Jsonb {
    fn partial_cmp(&self, other: &Jsonb) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Jsonb {
    fn eq(&self, other: &Jsonb) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Jsonb {}
