//! The parts of a key that are known before a statement runs.

use functions::Expr;
use planner::plan::{Conversion, KeyMatch, KeyRange, KeyRanges, Scan};
use types::Datum;

use crate::row_format::IndexFormat;

pub(crate) enum KeyPart {
    Param(usize),
    Const(Datum),
}

impl KeyPart {
    /// The conditions `=`, `IN` and `IS NULL` on the leading key parts of a scan that has one key range.
    pub fn matches_of(scan: &Scan) -> Option<&[KeyMatch]> {
        let KeyRanges::Some(ranges) = &scan.ranges else { return None };
        let [KeyRange { equal, .. }] = &ranges[..] else { return None };
        Some(equal)
    }

    /// The leading parts that these conditions fix to a parameter or a constant, up to the first other one.
    pub fn leading(matches: &[KeyMatch], index: &IndexFormat) -> Vec<KeyPart> {
        let parts = matches.iter().zip(&index.key).map_while(|(value, (column, _))| match value {
            KeyMatch::Value(value) if Conversion::between(column.ty, value.ty()) != Some(Conversion::None) => None,
            KeyMatch::Value(value) => KeyPart::of(value),
            _ => None,
        });
        parts.collect()
    }

    /// The value that selects the bucket of a scan that has one key range.
    pub fn home_of(scan: &Scan) -> Option<KeyPart> {
        let KeyRanges::Some(ranges) = &scan.ranges else { return None };
        let [KeyRange { home: Some(home), .. }] = &ranges[..] else { return None };
        KeyPart::of(home)
    }

    fn of(value: &Expr) -> Option<KeyPart> {
        match value {
            Expr::Param { index, .. } => Some(KeyPart::Param(*index)),
            Expr::Const { value, .. } => Some(KeyPart::Const(value.clone())),
            _ => None,
        }
    }

    pub fn value(&self, params: &[Datum]) -> Datum {
        match self {
            KeyPart::Param(index) => params[*index].clone(),
            KeyPart::Const(value) => value.clone(),
        }
    }
}
