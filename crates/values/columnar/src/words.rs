//! Vectors of values that fit into 64 bits, and their arithmetic and comparisons.
//!
//! An operation returns `None` if it has no loop for its operands, or if any result would not fit.

use types::datetime::DAY;
use types::numeric::SCALE_MAX;
use types::word::Kind;
use types::{Datum, SqlType};

#[derive(Clone, Debug)]
pub(crate) struct Words {
    pub kind: Kind,
    /// The word of a NULL means nothing.
    pub values: Vec<i64>,
    /// `None` if no value is NULL.
    pub nulls: Option<Vec<bool>>,
}

impl Words {
    pub fn repeat(kind: Kind, word: i64, len: usize) -> Words {
        Words { kind, values: vec![word; len], nulls: None }
    }

    /// `None` unless the values that are not NULL have one kind, and there is one.
    pub fn of(values: &[Datum]) -> Option<Words> {
        let (kind, filler) = Kind::split(values.iter().find(|value| !value.is_null())?)?;
        let word = |value: &Datum| match Kind::split(value) {
            Some((own, word)) => (own == kind).then_some(word),
            None => value.is_null().then_some(filler),
        };
        let nulls = values.iter().any(Datum::is_null).then(|| values.iter().map(Datum::is_null).collect());
        Some(Words { kind, values: values.iter().map(word).collect::<Option<_>>()?, nulls })
    }

    #[inline]
    pub fn is_null(&self, index: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls[index])
    }

    #[inline]
    pub fn get(&self, index: usize) -> Datum {
        if self.is_null(index) { Datum::Null } else { self.kind.datum(self.values[index]) }
    }

    /// The values at these positions.
    pub fn gather<I: Copy + Into<usize>>(&self, positions: &[I]) -> Words {
        let nulls = self.nulls.as_ref().map(|nulls| positions.iter().map(|at| nulls[(*at).into()]).collect());
        Words { kind: self.kind, values: positions.iter().map(|at| self.values[(*at).into()]).collect(), nulls }
    }

    /// A cast of integers to another integer type or to numeric.
    pub fn cast(self, ty: SqlType) -> Option<Words> {
        let fits = |min: i64, max: i64| self.values.iter().fold(true, |all, word| all & (min..=max).contains(word));
        let kind = match ty.base() {
            _ if !self.kind.is_integer() || ty.typmod >= 0 => return None,
            SqlType::INT2 if fits(i16::MIN.into(), i16::MAX.into()) => Kind::Int2,
            SqlType::INT4 if fits(i32::MIN.into(), i32::MAX.into()) => Kind::Int4,
            SqlType::INT8 => Kind::Int8,
            SqlType::NUMERIC => Kind::Decimal(0),
            _ => return None,
        };
        Some(Words { kind, ..self })
    }

    /// `self operator other`, for a built-in operator with the result type `ty`.
    pub fn apply(self, operator: &str, other: Words, ty: SqlType) -> Option<Words> {
        let compare = |test: fn(Words, &Words) -> Words, left: Words, right: Words| {
            let (left, right) = left.aligned(right)?;
            Some(test(left, &right))
        };
        match operator {
            "=" => compare(|a, b| a.test(b, |a, b| a == b), self, other),
            "<>" => compare(|a, b| a.test(b, |a, b| a != b), self, other),
            "<" => compare(|a, b| a.test(b, |a, b| a < b), self, other),
            "<=" => compare(|a, b| a.test(b, |a, b| a <= b), self, other),
            ">" => compare(|a, b| a.test(b, |a, b| a > b), self, other),
            ">=" => compare(|a, b| a.test(b, |a, b| a >= b), self, other),
            _ if self.kind.is_integer() && other.kind.is_integer() => self.of_integers(operator, &other)?.cast(ty),
            _ => self.of_decimals(operator, other),
        }
    }

    fn of_integers(self, operator: &str, other: &Words) -> Option<Words> {
        match operator {
            "+" => self.combine(other, Kind::Int8, i64::checked_add),
            "-" => self.combine(other, Kind::Int8, i64::checked_sub),
            "*" => self.combine(other, Kind::Int8, i64::checked_mul),
            "/" => self.combine(other, Kind::Int8, i64::checked_div),
            "%" => self.combine(other, Kind::Int8, i64::checked_rem),
            _ => None,
        }
    }

    fn of_decimals(self, operator: &str, other: Words) -> Option<Words> {
        let (Kind::Decimal(left_scale), Kind::Decimal(right_scale)) = (self.kind, other.kind) else { return None };
        if operator == "*" {
            let scale = left_scale.checked_add(right_scale).filter(|scale| i32::from(*scale) <= SCALE_MAX)?;
            return self.combine(&other, Kind::Decimal(scale), i64::checked_mul);
        }
        let (left, right) = self.aligned(other)?;
        match operator {
            "+" => left.combine(&right, right.kind, i64::checked_add),
            "-" => left.combine(&right, right.kind, i64::checked_sub),
            _ => None,
        }
    }

    /// Both vectors in one unit, so that their words compare as their values do.
    fn aligned(self, other: Words) -> Option<(Words, Words)> {
        Some(match (self.kind, other.kind) {
            (Kind::Float8, Kind::Float8) => (self.float_ranks(), other.float_ranks()),
            (a, b) if a == b || a.is_integer() && b.is_integer() => (self, other),
            (Kind::Decimal(a), Kind::Decimal(b)) if a < b => {
                (self.scaled(10_i64.checked_pow(u32::from(b - a))?, other.kind)?, other)
            }
            // An infinite date overflows.
            (Kind::Date, Kind::Timestamp) => (self.scaled(DAY, Kind::Timestamp)?, other),
            (Kind::Decimal(_), Kind::Decimal(_)) | (Kind::Timestamp, Kind::Date) => {
                let (right, left) = other.aligned(self)?;
                (left, right)
            }
            _ => return None,
        })
    }

    fn scaled(mut self, factor: i64, kind: Kind) -> Option<Words> {
        for word in &mut self.values {
            *word = word.checked_mul(factor)?;
        }
        Some(Words { kind, ..self })
    }

    /// Integers in the order of the floats: -0 equals 0, and NaN is above all numbers.
    fn float_ranks(mut self) -> Words {
        for word in &mut self.values {
            let magnitude = *word & i64::MAX;
            let is_nan = magnitude > f64::INFINITY.to_bits().cast_signed();
            let signed = if *word < 0 { -magnitude } else { magnitude };
            *word = if is_nan { i64::MAX } else { signed };
        }
        Words { kind: Kind::Int8, ..self }
    }

    fn combine(mut self, other: &Words, kind: Kind, operation: impl Fn(i64, i64) -> Option<i64>) -> Option<Words> {
        for (left, right) in self.values.iter_mut().zip(&other.values) {
            *left = operation(*left, *right)?;
        }
        Some(self.with_nulls_of(other, kind))
    }

    fn test(mut self, other: &Words, holds: impl Fn(i64, i64) -> bool) -> Words {
        self.values.iter_mut().zip(&other.values).for_each(|(left, right)| *left = i64::from(holds(*left, *right)));
        self.with_nulls_of(other, Kind::Bool)
    }

    fn with_nulls_of(mut self, other: &Words, kind: Kind) -> Words {
        if let Some(more) = &other.nulls {
            let nulls = self.nulls.get_or_insert_with(|| vec![false; more.len()]);
            nulls.iter_mut().zip(more).for_each(|(null, more)| *null |= *more);
        }
        Words { kind, ..self }
    }

    /// `self IN (list)`, for a list without NULLs.
    pub fn is_in<'l>(&self, list: impl Iterator<Item = &'l Datum>) -> Option<Words> {
        let len = self.values.len();
        let mut found = Words::repeat(Kind::Bool, 0, len);
        for item in list {
            let (kind, word) = Kind::split(item)?;
            let equal = self.clone().apply("=", Words::repeat(kind, word, len), SqlType::BOOL)?;
            found = found.test(&equal, |before, now| before | now != 0);
        }
        Some(found)
    }

    /// The negation of booleans, if `is_negated`.
    pub fn negated_if(mut self, is_negated: bool) -> Words {
        if is_negated {
            self.values.iter_mut().for_each(|word| *word ^= 1);
        }
        self
    }

    /// `self IS NULL`.
    pub fn are_null(&self) -> Words {
        match &self.nulls {
            None => Words::repeat(Kind::Bool, 0, self.values.len()),
            Some(nulls) => {
                Words { kind: Kind::Bool, values: nulls.iter().map(|null| i64::from(*null)).collect(), nulls: None }
            }
        }
    }

    /// The `items` at whose positions the word is not NULL and satisfies `test`.
    pub fn select<T: Copy>(&self, items: &[T], test: impl Fn(i64) -> bool) -> Vec<T> {
        let words = self.values.iter();
        match &self.nulls {
            None => crate::selected(items, words.map(|word| test(*word))),
            Some(nulls) => crate::selected(items, words.zip(nulls).map(|(word, null)| !*null & test(*word))),
        }
    }
}
