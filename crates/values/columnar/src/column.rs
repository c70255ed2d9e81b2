//! The values of one column of a block, compressed.

mod splice;

use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use types::Datum;
use types::stored::{self, Malformed};
use types::word::Kind;

pub(crate) use self::splice::Splice;
use crate::{RowIndex, Vector, Words};

pub struct Column(Form);

enum Form {
    /// Each word is `base` plus its offset.
    Words {
        kind: Kind,
        base: i64,
        offsets: Offsets,
        nulls: Option<Box<[bool]>>,
    },
    Dictionary {
        values: Arc<[Datum]>,
        codes: Box<[u8]>,
    },
    Encoded(Encoded),
}

/// In the narrowest type that fits all.
enum Offsets {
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
fn word_at<T: Copy + Into<u64>>(base: i64, offsets: &[T], row: RowIndex) -> i64 {
    base.wrapping_add_unsigned(offsets[usize::from(row)].into())
}

/// Values in their [`stored`] encoding, one after the other.
#[derive(Default, PartialEq)]
pub(super) struct Encoded {
    bytes: Vec<u8>,
    ends: Vec<u32>,
}

impl Encoded {
    #[inline]
    pub fn get(&self, row: usize) -> &[u8] {
        let start = row.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        &self.bytes[start as usize..self.ends[row] as usize]
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.ends[..])
    }

    pub fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
    }

    #[inline]
    pub fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        self.ends.push(u32::try_from(self.bytes.len()).expect("a block is smaller than 4 GiB"));
    }

    /// `None` if too few values repeat.
    fn to_dictionary(&self) -> Result<Option<Form>, Malformed> {
        let mut known: HashMap<&[u8], u8, FixedState> = HashMap::default();
        let (mut distinct, mut codes) = (Vec::new(), Vec::with_capacity(self.ends.len()));
        for value in (0..self.ends.len()).map(|row| self.get(row)) {
            let code = match (known.get(value), u8::try_from(distinct.len())) {
                (Some(code), _) => *code,
                (None, Ok(code)) if distinct.len() < self.ends.len() / 2 => {
                    known.insert(value, code);
                    distinct.push(value);
                    code
                }
                (None, _) => return Ok(None),
            };
            codes.push(code);
        }
        let values = distinct.into_iter().map(|mut value| stored::take(&mut value)).collect::<Result<_, _>>()?;
        Ok(Some(Form::Dictionary { values, codes: codes.into() }))
    }
}

impl Column {
    /// The size in memory.
    pub fn bytes(&self) -> usize {
        let contents = match &self.0 {
            Form::Words { offsets, nulls, .. } => {
                with_offsets!(offsets, |slice| size_of_val(&**slice)) + nulls.as_ref().map_or(0, |nulls| nulls.len())
            }
            Form::Dictionary { values, codes } => {
                size_of_val(&**values) + values.iter().map(Datum::heap_bytes).sum::<usize>() + codes.len()
            }
            Form::Encoded(encoded) => encoded.bytes(),
        };
        size_of::<Column>() + contents
    }

    /// True if it has words, or few distinct values.
    pub fn is_compressed(&self) -> bool {
        self.encoded().is_none()
    }

    pub(crate) fn encode(&self, rows: impl Iterator<Item = RowIndex>) -> Encoded {
        let mut encoded = Encoded::default();
        rows.for_each(|row| encoded.push(|out| self.put(row, out)));
        encoded
    }

    pub(crate) fn gather(&self, rows: &[RowIndex]) -> Result<Vector, Malformed> {
        Ok(match &self.0 {
            Form::Words { kind, base, offsets, nulls } => Vector::Words(Words {
                kind: *kind,
                values: with_offsets!(offsets, |slice| rows.iter().map(|row| word_at(*base, slice, *row)).collect()),
                nulls: nulls.as_ref().map(|nulls| rows.iter().map(|row| nulls[usize::from(*row)]).collect()),
            }),
            Form::Dictionary { values, codes } => Vector::Dictionary {
                values: values.clone(),
                codes: rows.iter().map(|row| codes[usize::from(*row)]).collect(),
            },
            Form::Encoded(_) => Vector::Values(rows.iter().map(|row| self.get(*row)).collect::<Result<_, _>>()?),
        })
    }

    #[inline]
    pub(crate) fn get(&self, row: RowIndex) -> Result<Datum, Malformed> {
        let index = usize::from(row);
        Ok(match &self.0 {
            Form::Words { nulls: Some(nulls), .. } if nulls[index] => Datum::Null,
            Form::Words { kind, base, offsets, .. } => {
                kind.datum(with_offsets!(offsets, |slice| word_at(*base, slice, row)))
            }
            Form::Dictionary { values, codes } => values[usize::from(codes[index])].clone(),
            Form::Encoded(encoded) => stored::take(&mut encoded.get(index))?,
        })
    }

    /// Appends the [`stored`] encoding of a row's value.
    #[inline]
    pub(crate) fn put(&self, row: RowIndex, out: &mut Vec<u8>) {
        match &self.0 {
            Form::Words { nulls: Some(nulls), .. } if nulls[usize::from(row)] => stored::put(out, &Datum::Null),
            Form::Words { kind, base, offsets, .. } => {
                stored::put_word(out, *kind, with_offsets!(offsets, |slice| word_at(*base, slice, row)));
            }
            Form::Dictionary { values, codes } => stored::put(out, &values[usize::from(codes[usize::from(row)])]),
            Form::Encoded(encoded) => out.extend_from_slice(encoded.get(usize::from(row))),
        }
    }

    /// The distinct values, and for each row the position of its own, if the column has that form.
    pub(super) fn dictionary(&self) -> Option<(&[Datum], &[u8])> {
        if let Form::Dictionary { values, codes } = &self.0 { Some((values, codes)) } else { None }
    }

    pub(super) fn encoded(&self) -> Option<&Encoded> {
        if let Form::Encoded(encoded) = &self.0 { Some(encoded) } else { None }
    }
}

/// Collects words until a value does not fit in with them, and encoded values from then on.
pub(super) enum ColumnBuilder {
    /// The kind is that of the first value that is not NULL. `nulls` are positions.
    Words {
        kind: Option<Kind>,
        values: Vec<i64>,
        nulls: Vec<usize>,
    },
    Encoded(Encoded),
}

impl ColumnBuilder {
    pub fn new() -> ColumnBuilder {
        ColumnBuilder::Words { kind: None, values: Vec::new(), nulls: Vec::new() }
    }

    pub fn len(&self) -> usize {
        match self {
            ColumnBuilder::Words { values, .. } => values.len(),
            ColumnBuilder::Encoded(encoded) => encoded.ends.len(),
        }
    }

    #[inline]
    pub fn push(&mut self, value: &Datum) {
        match self {
            ColumnBuilder::Encoded(encoded) => encoded.push(|out| stored::put(out, value)),
            ColumnBuilder::Words { kind, values, nulls } => match Kind::split(value) {
                Some((own, word)) if *kind.get_or_insert(own) == own => values.push(word),
                None if value.is_null() => {
                    nulls.push(values.len());
                    values.push(0);
                }
                _ => *self = ColumnBuilder::Encoded(encode_with(*kind, values, nulls, value)),
            },
        }
    }

    #[inline]
    pub fn push_word(&mut self, own: Kind, word: i64) {
        match self {
            ColumnBuilder::Words { kind, values, .. } if *kind == Some(own) => values.push(word),
            _ => self.push(&own.datum(word)),
        }
    }

    /// Consumes one [`stored`] value.
    #[inline]
    pub fn push_stored(&mut self, input: &mut &[u8]) -> Result<(), Malformed> {
        if let ColumnBuilder::Words { kind: Some(kind), values, .. } = self
            && let Some(word) = stored::take_word(input, *kind)
        {
            values.push(word);
            return Ok(());
        }
        let ColumnBuilder::Encoded(encoded) = self else { return stored::take(input).map(|value| self.push(&value)) };
        let whole = *input;
        stored::skip(input)?;
        encoded.push(|out| out.extend_from_slice(&whole[..whole.len() - input.len()]));
        Ok(())
    }

    pub fn finish(self) -> Result<Column, Malformed> {
        Ok(Column(match self {
            ColumnBuilder::Words { kind: None, values, .. } => {
                Form::Dictionary { values: Arc::new([Datum::Null]), codes: vec![0; values.len()].into() }
            }
            ColumnBuilder::Words { kind: Some(kind), values, nulls } => pack(kind, values, &nulls),
            ColumnBuilder::Encoded(mut encoded) => match encoded.to_dictionary()? {
                Some(dictionary) => dictionary,
                None => {
                    encoded.shrink_to_fit();
                    Form::Encoded(encoded)
                }
            },
        }))
    }
}

/// The words so far, followed by `last`.
#[cold]
fn encode_with(kind: Option<Kind>, words: &[i64], nulls: &[usize], last: &Datum) -> Encoded {
    let mut encoded = Encoded::default();
    for (row, word) in words.iter().enumerate() {
        let value = kind.filter(|_| nulls.binary_search(&row).is_err()).map_or(Datum::Null, |kind| kind.datum(*word));
        encoded.push(|out| stored::put(out, &value));
    }
    encoded.push(|out| stored::put(out, last));
    encoded
}

/// At least one of the words is not NULL.
fn pack(kind: Kind, mut words: Vec<i64>, null_rows: &[usize]) -> Form {
    let mut nulls = None;
    if !null_rows.is_empty() {
        let mut flags = vec![false; words.len()];
        null_rows.iter().for_each(|row| flags[*row] = true);
        // A NULL takes the word of another row, which widens no offset.
        let filler = words[flags.iter().position(|is_null| !is_null).unwrap_or(0)];
        null_rows.iter().for_each(|row| words[*row] = filler);
        nulls = Some(flags.into());
    }
    let (base, max) = words.iter().fold((i64::MAX, i64::MIN), |(min, max), word| (min.min(*word), max.max(*word)));
    let offsets = words.iter().map(|word| word.abs_diff(base));
    let offsets = match max.abs_diff(base) {
        ..=0xff => Offsets::U8(offsets.map(|offset| offset as u8).collect()),
        0x100..=0xffff => Offsets::U16(offsets.map(|offset| offset as u16).collect()),
        0x1_0000..=0xffff_ffff => Offsets::U32(offsets.map(|offset| offset as u32).collect()),
        _ => Offsets::U64(offsets.collect()),
    };
    Form::Words { kind, base, offsets, nulls }
}
