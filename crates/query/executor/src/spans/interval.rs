//! The values of one index column that a scan's bounds allow.

use functions::Expr;
use keyspace::{Key, Span};
use smallvec::{SmallVec, smallvec};
use types::keys::{self, KeyColumn};
use types::modules::inet::Inet;
use types::{Collation, Datum, EvalContext, SqlType};

use super::convert::Position;
use planner::plan::KeyBound;
use sqlstate::SqlResult;

/// It never contains NULL.
#[derive(Default)]
pub struct Interval {
    /// Each with whether it is inclusive. All of them hold.
    lower: SmallVec<[(Datum, bool); 1]>,
    upper: SmallVec<[(Datum, bool); 1]>,
    /// If there are any, only the values within one of these are wanted.
    pieces: Vec<Interval>,
    pub is_empty: bool,
}

impl Interval {
    /// The expression of a bound that narrows an interval.
    pub fn operand(bound: &KeyBound) -> Option<&Expr> {
        match bound {
            KeyBound::Lower { value, .. } | KeyBound::Upper { value, .. } | KeyBound::Supernets { value, .. } => {
                Some(value)
            }
            _ => bound.pattern(),
        }
    }

    /// Applies a bound whose [operand](Interval::operand) has the type `ty` and this value.
    pub fn restrict(
        &mut self,
        bound: &KeyBound,
        value: Datum,
        ty: SqlType,
        column: &KeyColumn,
        eval: &EvalContext<'_>,
    ) {
        let position = |value| Position::of(value, ty, column.ty, eval);
        match (bound, value) {
            (_, Datum::Null) => self.is_empty = true,
            (KeyBound::Lower { inclusive, .. }, value) => self.above(position(value), *inclusive),
            (KeyBound::Upper { inclusive, .. }, value) => self.below(position(value), *inclusive),
            (KeyBound::Supernets { with_subnets, .. }, value) => {
                self.pieces = value.downcast().map(|network| supernets(network, *with_subnets)).unwrap_or_default();
            }
            (_, Datum::Text(pattern)) => self.starting_with(bound.prefix(&pattern), column.ty.collation),
            (_, other) => unreachable!("a pattern is text, not {other:?}"),
        }
    }

    pub fn above(&mut self, position: Position, inclusive: bool) {
        match position {
            Position::At(value) => self.lower.push((value, inclusive)),
            Position::Between { low, .. } => match i64::try_from(low) {
                Ok(low) => self.lower.push((Datum::Int8(low), true)),
                Err(_) => self.is_empty |= low > 0,
            },
        }
    }

    pub fn below(&mut self, position: Position, inclusive: bool) {
        match position {
            Position::At(value) => self.upper.push((value, inclusive)),
            Position::Between { high, .. } => match i64::try_from(high) {
                Ok(high) => self.upper.push((Datum::Int8(high), true)),
                Err(_) => self.is_empty |= high < 0,
            },
        }
    }

    /// For `abc`: from `abc` up to, but not including, `abd`. Under a linguistic collation the bounds are sort keys, which are
    /// encoded as a `bytea` is.
    fn starting_with(&mut self, prefix: String, collation: Collation) {
        if !collation.is_linguistic() {
            self.upper.extend(text_after(&prefix).map(|after| (Datum::text(after), false)));
            return self.lower.push((Datum::text(prefix), true));
        }
        let start = Key::from(collation.sort_key_prefix(&prefix));
        if !start.is_empty() {
            self.upper.push((Datum::Bytea(start.prefix_end()[..].into()), false));
            self.lower.push((Datum::Bytea(start[..].into()), true));
        }
    }

    /// Adds the parts of [`Interval::span`] that can have wanted values.
    pub fn add_spans(&self, prefix: Vec<u8>, column: &KeyColumn, spans: &mut Vec<Span>) -> SqlResult<()> {
        let mut add = |span: Span| spans.extend(Some(span).filter(|span| !span.is_empty()));
        if self.pieces.is_empty() {
            return self.span(prefix, column).map(add);
        }
        let whole = self.span(prefix.clone(), column)?;
        for piece in &self.pieces {
            let piece = piece.span(prefix.clone(), column)?;
            add(Span::new(piece.start.max(whole.start.clone()), piece.end.min(whole.end.clone())));
        }
        Ok(())
    }

    /// The keys that begin with `prefix` and go on with a value in the interval.
    pub fn span(&self, prefix: Vec<u8>, column: &KeyColumn) -> SqlResult<Span> {
        let (all, mut buffer) = (Key::from(&prefix[..]), prefix);
        let prefix_len = buffer.len();
        let mut key = |value: &Datum| -> SqlResult<Key> {
            keys::check_order(value)?;
            buffer.truncate(prefix_len);
            keys::put(&mut buffer, value, column)?;
            Ok(Key::from(&buffer[..]))
        };
        let nulls = key(&Datum::Null)?;
        let (mut start, mut end) =
            if column.nulls_first { (nulls.prefix_end(), all.prefix_end()) } else { (all, nulls) };
        // In a descending column the larger values come first.
        let (first, last) = if column.descending { (&self.upper, &self.lower) } else { (&self.lower, &self.upper) };
        for (value, inclusive) in first {
            start = start.max(if *inclusive { key(value)? } else { key(value)?.prefix_end() });
        }
        for (value, inclusive) in last {
            end = end.min(if *inclusive { key(value)?.prefix_end() } else { key(value)? });
        }
        Ok(Span::new(start, end))
    }
}

/// One interval for each length of a prefix, because addresses sort by their network, then by that length.
fn supernets(value: &Inet, with_subnets: bool) -> Vec<Interval> {
    let piece = |prefix| {
        let first = Inet { prefix, ..*value }.network();
        let mut last = first.with_address(first.address | first.host_mask());
        if with_subnets && prefix == value.prefix {
            last.prefix = last.width;
        }
        let [lower, upper] = [first, last].map(|end| smallvec![(Datum::custom(end), true)]);
        Interval { lower, upper, ..Interval::default() }
    };
    (0..=value.prefix).map(piece).collect()
}

/// The first text, in byte order, after all that begin with `prefix`.
pub(super) fn text_after(prefix: &str) -> Option<String> {
    let mut text = prefix.to_owned();
    while let Some(last) = text.pop() {
        if let Some(next) = (last..=char::MAX).nth(1) {
            text.push(next);
            return Some(text);
        }
    }
    None
}
