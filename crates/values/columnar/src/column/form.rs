//! The forms in which a column holds its values.

use std::sync::Arc;

use types::Datum;
use types::stored::{self, Malformed};
use types::word::Kind;

use super::encoded::Encoded;
use crate::interval::Interval;
use crate::selection::{RowIndex, convert, gather, matching};
use crate::words::Words;

/// The bytes of each text, or `None` for NULL.
pub(crate) type Texts<'c> = Vec<Option<&'c [u8]>>;

pub struct Column(pub(super) Form);

pub(super) enum Form {
    Words(Packed),
    /// `values` has the form `Values`.
    Dictionary {
        values: Arc<Column>,
        codes: Box<[u8]>,
    },
    Encoded(Encoded),
    /// Values that were computed, or that came from rows.
    Values(Box<[Datum]>),
}

/// Each word is `base` plus its offset.
pub(super) struct Packed {
    pub kind: Kind,
    pub base: i64,
    pub offsets: Offsets,
    /// No word is outside these bounds.
    pub bounds: (i64, i64),
    pub nulls: Option<Box<[bool]>>,
}

pub(super) enum Offsets {
    U8(Box<[u8]>),
    U16(Box<[u16]>),
    U32(Box<[u32]>),
    U64(Box<[u64]>),
}

macro_rules! with_offsets {
    ($offsets:expr, |$slice:ident| $body:expr) => {
        match $offsets {
            Offsets::U8($slice) => $body,
            Offsets::U16($slice) => $body,
            Offsets::U32($slice) => $body,
            Offsets::U64($slice) => $body,
        }
    };
}

#[inline]
fn word(base: i64, offset: impl Into<u64>) -> i64 {
    base.wrapping_add_unsigned(offset.into())
}

impl Packed {
    /// With offsets of the narrowest type that fits all.
    pub fn narrow(Words { kind, values, nulls }: Words) -> Packed {
        let is_value = |row: usize| nulls.as_ref().is_none_or(|nulls| !nulls[row]);
        let present = values.iter().enumerate().filter(|(row, _)| is_value(*row));
        let (min, max) = present.fold((i64::MAX, i64::MIN), |(min, max), (_, word)| (min.min(*word), max.max(*word)));
        let (base, max) = if min <= max { (min, max) } else { (0, 0) };
        let offsets = values.iter().map(|word| (*word).clamp(base, max).abs_diff(base));
        let offsets = match max.abs_diff(base) {
            ..=0xff => Offsets::U8(offsets.map(|offset| offset as u8).collect()),
            0x100..=0xffff => Offsets::U16(offsets.map(|offset| offset as u16).collect()),
            0x1_0000..=0xffff_ffff => Offsets::U32(offsets.map(|offset| offset as u32).collect()),
            _ => Offsets::U64(offsets.collect()),
        };
        Packed { kind, base, offsets, bounds: (base, max), nulls: nulls.map(Vec::into_boxed_slice) }
    }

    #[inline]
    fn get(&self, row: usize) -> Option<i64> {
        let is_null = self.nulls.as_ref().is_some_and(|nulls| nulls[row]);
        (!is_null).then(|| with_offsets!(&self.offsets, |slice| word(self.base, slice[row])))
    }
}

impl From<Words> for Column {
    fn from(Words { kind, values, nulls }: Words) -> Column {
        let offsets = Offsets::U64(values.into_iter().map(i64::cast_unsigned).collect());
        let nulls = nulls.map(Vec::into_boxed_slice);
        Column(Form::Words(Packed { kind, base: 0, offsets, bounds: (i64::MIN, i64::MAX), nulls }))
    }
}

impl From<Encoded> for Column {
    fn from(encoded: Encoded) -> Column {
        Column(Form::Encoded(encoded))
    }
}

impl From<Vec<Datum>> for Column {
    fn from(values: Vec<Datum>) -> Column {
        Words::of(values.iter()).map_or_else(|| Column(Form::Values(values.into())), Column::from)
    }
}

/// A method with the argument `rows` works on the rows at those positions, or else on all.
impl Column {
    pub(crate) fn narrow(words: Words) -> Column {
        Column(Form::Words(Packed::narrow(words)))
    }

    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Form::Words(packed) => with_offsets!(&packed.offsets, |slice| slice.len()),
            Form::Dictionary { codes, .. } => codes.len(),
            Form::Encoded(encoded) => encoded.len(),
            Form::Values(values) => values.len(),
        }
    }

    /// The size in memory.
    pub fn bytes(&self) -> usize {
        let contents = match &self.0 {
            Form::Words(Packed { offsets, nulls, .. }) => {
                with_offsets!(offsets, |slice| size_of_val(&**slice)) + nulls.as_ref().map_or(0, |nulls| nulls.len())
            }
            Form::Dictionary { values, codes } => values.bytes() + codes.len(),
            Form::Encoded(encoded) => encoded.bytes(),
            Form::Values(values) => size_of_val(&**values) + values.iter().map(Datum::heap_bytes).sum::<usize>(),
        };
        size_of::<Column>() + contents
    }

    /// True if it has words, or few distinct values.
    pub fn is_compressed(&self) -> bool {
        matches!(self.0, Form::Words(_) | Form::Dictionary { .. })
    }

    pub(crate) fn encode(&self, rows: impl Iterator<Item = RowIndex>) -> Encoded {
        let mut encoded = Encoded::default();
        rows.for_each(|row| encoded.push(|out| self.put(row, out)));
        encoded
    }

    #[inline]
    pub(crate) fn get(&self, row: RowIndex) -> Result<Datum, Malformed> {
        let index = row as usize;
        match &self.0 {
            Form::Words(packed) => Ok(packed.get(index).map_or(Datum::Null, |word| packed.kind.datum(word))),
            Form::Dictionary { values, codes } => values.get(codes[index].into()),
            Form::Encoded(encoded) => stored::take(&mut encoded.get(index)),
            Form::Values(values) => Ok(values[index].clone()),
        }
    }

    /// Appends the [`stored`] encoding of a row's value.
    #[inline]
    pub(crate) fn put(&self, row: RowIndex, out: &mut Vec<u8>) {
        let index = row as usize;
        match &self.0 {
            Form::Words(packed) => match packed.get(index) {
                Some(word) => stored::put_word(out, packed.kind, word),
                None => stored::put(out, &Datum::Null),
            },
            Form::Dictionary { values, codes } => values.put(codes[index].into(), out),
            Form::Encoded(encoded) => out.extend_from_slice(encoded.get(index)),
            Form::Values(values) => stored::put(out, &values[index]),
        }
    }

    /// The bytes of a text; `None` for NULL. Any other value is an error.
    #[inline]
    pub(crate) fn text(&self, row: RowIndex) -> Result<Option<&[u8]>, Malformed> {
        match &self.0 {
            Form::Words(packed) => packed.get(row as usize).map_or(Ok(None), |_| Err(Malformed)),
            Form::Dictionary { values, codes } => values.text(codes[row as usize].into()),
            Form::Encoded(encoded) => stored::as_text_bytes(encoded.get(row as usize)),
            Form::Values(values) => text_of(&values[row as usize]),
        }
    }

    /// `None` unless the values that are not NULL are words of one kind, and there is one.
    pub(crate) fn words(&self, rows: Option<&[RowIndex]>) -> Option<Words> {
        match (&self.0, rows) {
            (Form::Words(Packed { kind, base, offsets, nulls, .. }), _) => Some(Words {
                kind: *kind,
                values: with_offsets!(offsets, |slice| convert(slice, rows, |offset| word(*base, offset))),
                nulls: nulls.as_ref().map(|nulls| convert(nulls, rows, |null| null)),
            }),
            (Form::Dictionary { values, codes }, _) => {
                values.words(None).map(|words| words.gather(&convert(codes, rows, RowIndex::from)))
            }
            (Form::Encoded(_), _) => None,
            (Form::Values(values), None) => Words::of(values.iter()),
            (Form::Values(values), Some(rows)) => Words::of(rows.iter().map(|row| &values[*row as usize])),
        }
    }

    /// Whether each value is NULL; `None` if none can be.
    pub(crate) fn nulls(&self, rows: Option<&[RowIndex]>) -> Option<Vec<bool>> {
        let is_null = |row: RowIndex| matches!(self.text(row), Ok(None));
        match (&self.0, rows) {
            (Form::Words(packed), _) => packed.nulls.as_ref().map(|nulls| convert(nulls, rows, |null| null)),
            (_, None) => Some((0..self.len() as RowIndex).map(is_null).collect()),
            (_, Some(rows)) => Some(rows.iter().copied().map(is_null).collect()),
        }
    }

    /// The kind of a column of words, their bounds, and whether one may be NULL.
    pub(crate) fn summary(&self) -> Option<(Kind, (i64, i64), bool)> {
        let Form::Words(packed) = &self.0 else { return None };
        Some((packed.kind, packed.bounds, packed.nulls.is_some()))
    }

    /// The positions within `rows` of the words that pass `test`. `None` unless the column has words.
    #[inline]
    pub(crate) fn matching(&self, rows: Option<&[RowIndex]>, test: impl Fn(i64) -> bool) -> Option<Vec<RowIndex>> {
        let Form::Words(Packed { base, offsets, nulls, .. }) = &self.0 else { return None };
        let base = *base;
        let found = with_offsets!(offsets, |slice| matching(slice, rows, |offset| test(word(base, offset))));
        Some(without_nulls(found, nulls.as_deref(), rows))
    }

    /// Like [`Column::matching`] for an interval that overlaps the column's bounds. It compares the offsets as narrow as they are.
    pub(crate) fn within(&self, rows: Option<&[RowIndex]>, interval: Interval) -> Option<Vec<RowIndex>> {
        let Form::Words(Packed { base, offsets, nulls, bounds, .. }) = &self.0 else { return None };
        let Interval { low, high } = interval.intersection(Interval { low: bounds.0, high: bounds.1 });
        debug_assert!(low <= high, "the interval overlaps the bounds");
        let (first, width) = (low.wrapping_sub(*base).cast_unsigned(), high.abs_diff(low));
        let found = match offsets {
            Offsets::U8(slice) => matching(slice, rows, |it| it.wrapping_sub(first as u8) <= width as u8),
            Offsets::U16(slice) => matching(slice, rows, |it| it.wrapping_sub(first as u16) <= width as u16),
            Offsets::U32(slice) => matching(slice, rows, |it| it.wrapping_sub(first as u32) <= width as u32),
            Offsets::U64(slice) => matching(slice, rows, |it| it.wrapping_sub(first) <= width),
        };
        Some(without_nulls(found, nulls.as_deref(), rows))
    }

    /// [`Column::text`] for many rows. `None` if a value is no text.
    pub(crate) fn texts(&self, rows: Option<&[RowIndex]>) -> Option<Texts<'_>> {
        fn each<'c>(
            rows: Option<&[RowIndex]>,
            len: usize,
            text: impl Fn(usize) -> Result<Option<&'c [u8]>, Malformed>,
        ) -> Option<Texts<'c>> {
            let mut texts = vec![None; rows.map_or(len, <[RowIndex]>::len)];
            for (at, own) in texts.iter_mut().enumerate() {
                *own = text(rows.map_or(at, |rows| rows[at] as usize)).ok()?;
            }
            Some(texts)
        }
        match &self.0 {
            Form::Encoded(encoded) => each(rows, encoded.len(), |row| stored::as_text_bytes(encoded.get(row))),
            Form::Values(values) => each(rows, values.len(), |row| text_of(&values[row])),
            Form::Dictionary { values, codes } => values.texts(Some(&convert(codes, rows, RowIndex::from))),
            Form::Words(_) => each(rows, self.len(), |row| self.text(row as RowIndex)),
        }
    }

    /// A copy of some rows.
    pub(crate) fn copy(&self, rows: &[RowIndex]) -> Column {
        Column(match &self.0 {
            Form::Words(packed) => Form::Words(Packed {
                offsets: match &packed.offsets {
                    Offsets::U8(slice) => Offsets::U8(gather(slice, rows).into()),
                    Offsets::U16(slice) => Offsets::U16(gather(slice, rows).into()),
                    Offsets::U32(slice) => Offsets::U32(gather(slice, rows).into()),
                    Offsets::U64(slice) => Offsets::U64(gather(slice, rows).into()),
                },
                nulls: packed.nulls.as_ref().map(|nulls| gather(nulls, rows).into()),
                ..*packed
            }),
            Form::Dictionary { values, codes } if rows.len() < values.len() => {
                return values.copy(&convert(codes, Some(rows), RowIndex::from));
            }
            Form::Dictionary { values, codes } => {
                Form::Dictionary { values: values.clone(), codes: gather(codes, rows).into() }
            }
            Form::Encoded(encoded) => {
                let bytes = rows.iter().map(|row| encoded.get(*row as usize).len()).sum();
                let mut copy = Encoded::with_capacity(rows.len(), bytes);
                rows.iter().for_each(|row| copy.push(|out| out.extend_from_slice(encoded.get(*row as usize))));
                Form::Encoded(copy)
            }
            Form::Values(values) => Form::Values(rows.iter().map(|row| values[*row as usize].clone()).collect()),
        })
    }

    /// An upper bound of the heap memory that `len` rows would take as separate values. It is exact if it exceeds `bytes_max`.
    pub(crate) fn expanded_bytes(&self, rows: Option<&[RowIndex]>, len: usize, bytes_max: usize) -> usize {
        let sum = |bytes_of: &dyn Fn(usize) -> usize| match rows {
            None => (0..len).map(bytes_of).sum(),
            Some(rows) => rows.iter().map(|row| bytes_of(*row as usize)).sum(),
        };
        match &self.0 {
            Form::Words(_) => 0,
            Form::Encoded(encoded) if encoded.longest() * len <= bytes_max => encoded.longest() * len,
            Form::Encoded(encoded) => sum(&|row| encoded.get(row).len()),
            Form::Values(values) => sum(&|row| values[row].heap_bytes()),
            Form::Dictionary { values, codes } => {
                let values = values.values().unwrap_or_default();
                let longest = if values.len() < len { values.iter().map(Datum::heap_bytes).max() } else { None };
                let bound = longest.map(|longest| longest * len).filter(|bound| *bound <= bytes_max);
                bound.unwrap_or_else(|| sum(&|row| values[usize::from(codes[row])].heap_bytes()))
            }
        }
    }

    /// The distinct values, and for each row the position of its own, if the column has that form.
    pub(crate) fn dictionary(&self) -> Option<(&Arc<Column>, &[u8])> {
        if let Form::Dictionary { values, codes } = &self.0 { Some((values, codes)) } else { None }
    }

    pub(crate) fn encoded(&self) -> Option<&Encoded> {
        if let Form::Encoded(encoded) = &self.0 { Some(encoded) } else { None }
    }

    pub(crate) fn values(&self) -> Option<&[Datum]> {
        if let Form::Values(values) = &self.0 { Some(values) } else { None }
    }
}

fn without_nulls(mut found: Vec<RowIndex>, nulls: Option<&[bool]>, rows: Option<&[RowIndex]>) -> Vec<RowIndex> {
    if let Some(nulls) = nulls {
        found.retain(|at| !nulls[rows.map_or(*at, |rows| rows[*at as usize]) as usize]);
    }
    found
}

/// See [`Column::text`].
#[inline]
pub(crate) fn text_of(value: &Datum) -> Result<Option<&[u8]>, Malformed> {
    match value {
        Datum::Null => Ok(None),
        Datum::Text(text) => Ok(Some(text.as_bytes())),
        _ => Err(Malformed),
    }
}
