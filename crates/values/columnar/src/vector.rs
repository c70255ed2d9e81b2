//! The values of a column or an expression for the rows of a chunk.

use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use types::Datum;
use types::stored::{self, Malformed};
use types::word::Kind;

use crate::codec::{Fixed, Unencodable, checked, put_option, take_list, take_option};
use crate::column::{Column, Encoded, Texts, put_values, text_of};
use crate::selection::{RowIndex, Selection, convert};
use crate::words::Words;

/// It is cheap to clone. It does not know its length, so methods that need that take `len`.
#[derive(Clone)]
pub enum Vector {
    /// The same value for every row.
    Constant(Datum),
    /// Some rows of a column, or all of them.
    Stored { column: Arc<Column>, rows: Option<Selection> },
}

impl<C: Into<Column>> From<C> for Vector {
    fn from(column: C) -> Vector {
        Vector::Stored { column: Arc::new(column.into()), rows: None }
    }
}

impl Vector {
    pub const NULL: Vector = Vector::Constant(Datum::Null);

    /// The column and the position in it of a row, or else the constant.
    #[inline]
    fn locate(&self, index: usize) -> Result<(&Column, RowIndex), &Datum> {
        match self {
            Vector::Constant(value) => Err(value),
            Vector::Stored { column, rows } => {
                Ok((column, rows.as_ref().map_or(index as RowIndex, |rows| rows[index])))
            }
        }
    }

    pub(crate) fn stored(&self) -> Option<(&Column, Option<&[RowIndex]>)> {
        let Vector::Stored { column, rows } = self else { return None };
        Some((column, rows.as_ref().map(|rows| &rows[..])))
    }

    #[inline]
    pub(crate) fn get(&self, index: usize) -> Result<Datum, Malformed> {
        self.locate(index).map_or_else(|value| Ok(value.clone()), |(column, row)| column.get(row))
    }

    /// See [`Column::text`].
    #[inline]
    pub(crate) fn text(&self, index: usize) -> Result<Option<&[u8]>, Malformed> {
        self.locate(index).map_or_else(text_of, |(column, row)| column.text(row))
    }

    /// See [`Column::texts`].
    pub(crate) fn texts(&self, len: usize) -> Option<Texts<'_>> {
        match self {
            Vector::Constant(value) => text_of(value).ok().map(|text| vec![text; len]),
            Vector::Stored { .. } => self.stored().and_then(|(column, rows)| column.texts(rows)),
        }
    }

    /// Appends the [`stored`] encoding of a row's value.
    #[inline]
    pub(crate) fn put(&self, index: usize, out: &mut Vec<u8>) {
        match self.locate(index) {
            Ok((column, row)) => column.put(row, out),
            Err(value) => stored::put(out, value),
        }
    }

    /// The values in their stored encoding, if they have that form.
    pub(crate) fn encoded<'v>(&'v self) -> Option<impl Fn(usize) -> &'v [u8]> {
        let (column, rows) = self.stored()?;
        let values = column.encoded()?;
        Some(move |index: usize| values.get(rows.map_or(index, |rows| rows[index] as usize)))
    }

    /// See [`Column::words`].
    pub(crate) fn words(&self, len: usize) -> Option<Words> {
        match self {
            Vector::Constant(value) => Kind::split(value).map(|(kind, word)| Words::repeat(kind, word, len)),
            Vector::Stored { .. } => self.stored().and_then(|(column, rows)| column.words(rows)),
        }
    }

    /// The words of a key, also if they are all NULL or are integers of different sizes. Their kind then means nothing.
    pub(crate) fn key_words(&self, len: usize) -> Result<Words, Malformed> {
        if let Some(words) = self.words(len) {
            return Ok(words);
        }
        let (mut values, mut nulls) = (Vec::with_capacity(len), Vec::with_capacity(len));
        for index in 0..len {
            let value = self.get(index)?;
            nulls.push(value.is_null());
            values.push(if value.is_null() { 0 } else { Kind::split(&value).ok_or(Malformed)?.1 });
        }
        Ok(Words { kind: Kind::Int8, values, nulls: Some(nulls) })
    }

    /// See [`Column::nulls`].
    pub(crate) fn nulls(&self, len: usize) -> Option<Vec<bool>> {
        match self {
            Vector::Constant(value) => value.is_null().then(|| vec![true; len]),
            Vector::Stored { .. } => self.stored().and_then(|(column, rows)| column.nulls(rows)),
        }
    }

    pub(crate) fn is_all_null(&self, len: usize) -> bool {
        (0..len).all(|index| matches!(self.text(index), Ok(None)))
    }

    /// Values that are not words and no more than the rows, and for each row the position of its own.
    pub(crate) fn dictionary(&self, len: usize) -> Option<(&Arc<Column>, Selection)> {
        let Vector::Stored { column, rows } = self else { return None };
        match column.dictionary() {
            Some((values, codes)) => (values.len() <= len)
                .then(|| (values, Arc::new(convert(codes, rows.as_ref().map(|rows| &rows[..]), RowIndex::from)))),
            None => Some((column, rows.clone()?)).filter(|_| column.len() <= len && !column.is_compressed()),
        }
    }

    /// The same values in a vector that keeps no more rows of a column alive than it has.
    pub(crate) fn compact(&self) -> Vector {
        match self.stored() {
            Some((column, Some(rows))) if rows.len() < column.len() || column.is_compressed() => {
                column.copy(rows).into()
            }
            _ => self.clone(),
        }
    }

    /// The memory that it keeps alive.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Vector::Constant(value) => value.heap_bytes(),
            Vector::Stored { column, rows } => column.bytes() + rows.as_ref().map_or(0, |rows| size_of_val(&rows[..])),
        }
    }

    /// See [`Column::expanded_bytes`].
    pub(crate) fn expanded_bytes(&self, len: usize, bytes_max: usize) -> usize {
        match self {
            Vector::Constant(value) => value.heap_bytes() * len,
            Vector::Stored { .. } => {
                self.stored().map_or(0, |(column, rows)| column.expanded_bytes(rows, len, bytes_max))
            }
        }
    }

    /// One vector of [compact](Vector::compact) parts, each with its length.
    pub(crate) fn concat(parts: &[(&Vector, usize)]) -> Result<Vector, Malformed> {
        if parts.iter().all(|(part, _)| matches!(part, Vector::Constant(Datum::Null))) {
            return Ok(Vector::NULL);
        }
        if let Some(words) = concat_words(parts) {
            return Ok(Column::narrow(words).into());
        }
        if parts.iter().all(|(part, _)| part.is_encoded_or_text()) {
            return Ok(concat_encoded(parts));
        }
        // Encoding would lose the types that rows and ranges carry, and cannot express a large value that is still unread.
        let mut values = Vec::with_capacity(parts.iter().map(|(_, len)| len).sum());
        for (part, len) in parts {
            interrupt::checkpoint();
            (0..*len).try_for_each(|index| part.get(index).map(|value| values.push(value)))?;
        }
        Ok(values.into())
    }

    /// Appends the binary form of a [compact](Vector::compact) vector.
    pub(crate) fn put_all(&self, out: &mut Vec<u8>) -> Result<(), Unencodable> {
        out.push(u8::from(self.stored().is_some()));
        match self {
            Vector::Constant(value) => put_values(out, std::slice::from_ref(value)),
            Vector::Stored { column, rows } => {
                put_option(out, rows.as_ref().map(|rows| &rows[..]), RowIndex::put_all);
                column.put_all(out)
            }
        }
    }

    pub(crate) fn take_all(input: &mut &[u8], len: usize) -> Result<Vector, Malformed> {
        if stored::take_u8(input)? == 0 {
            return take_list(input, stored::take)?.pop().map(Vector::Constant).ok_or(Malformed);
        }
        let (rows, column) = (take_option(input, RowIndex::take_all)?, Column::take_all(input)?);
        checked((), |()| match &rows {
            Some(rows) => rows.len() == len && rows.iter().max().is_none_or(|last| (*last as usize) < column.len()),
            None => column.len() == len,
        })?;
        Ok(Vector::Stored { column: Arc::new(column), rows: rows.map(Arc::new) })
    }

    fn is_encoded_or_text(&self) -> bool {
        let Some((column, _)) = self.stored() else { return self.text(0).is_ok() };
        let column = column.dictionary().map_or(column, |(values, _)| &**values);
        column.encoded().is_some() || (0..column.len() as RowIndex).all(|row| column.text(row).is_ok())
    }
}

fn concat_words(parts: &[(&Vector, usize)]) -> Option<Words> {
    let (mut kind, mut nulls) = (None, None::<Vec<bool>>);
    let mut values = Vec::new();
    for (part, len) in parts {
        interrupt::checkpoint();
        let words = match part.words(*len) {
            Some(words) => Some(words).filter(|words| *kind.get_or_insert(words.kind) == words.kind)?,
            None if part.is_all_null(*len) => Words::nulls(*len),
            None => return None,
        };
        if let Some(own) = &words.nulls {
            let nulls = nulls.get_or_insert_default();
            nulls.resize(values.len(), false);
            nulls.extend_from_slice(own);
        }
        if values.is_empty() {
            values.reserve_exact(parts.iter().map(|(_, len)| len).sum());
        }
        values.extend_from_slice(&words.values);
    }
    nulls.iter_mut().for_each(|nulls| nulls.resize(values.len(), false));
    Some(Words { kind: kind?, values, nulls })
}

/// A value of a part's dictionary is stored once for all parts.
fn concat_encoded(parts: &[(&Vector, usize)]) -> Vector {
    const UNKNOWN: RowIndex = RowIndex::MAX;
    let (mut all, mut rows) = (Encoded::default(), Vec::with_capacity(parts.iter().map(|(_, len)| len).sum()));
    let (mut known, mut bytes) = (HashMap::<Vec<u8>, RowIndex, FixedState>::default(), Vec::new());
    let mut intern = |all: &mut Encoded, part: &Vector, index: usize| {
        bytes.clear();
        part.put(index, &mut bytes);
        *known.entry_ref(&bytes[..]).or_insert_with(|| {
            all.push(|out| out.extend_from_slice(&bytes));
            all.len() as RowIndex - 1
        })
    };
    for (part, len) in parts {
        interrupt::checkpoint();
        if let Vector::Constant(_) = part {
            rows.resize(rows.len() + len, intern(&mut all, part, 0));
        } else if let Some((values, codes)) = part.dictionary(*len) {
            let mut positions = vec![UNKNOWN; values.len()];
            for (index, code) in codes.iter().enumerate() {
                let position = &mut positions[*code as usize];
                if *position == UNKNOWN {
                    *position = intern(&mut all, part, index);
                }
                rows.push(*position);
            }
        } else {
            rows.extend((all.len()..all.len() + len).map(|row| row as RowIndex));
            match part.stored().and_then(|(column, rows)| column.encoded().filter(|_| rows.is_none())) {
                Some(whole) => all.extend(whole, 0..*len),
                None => (0..*len).for_each(|index| all.push(|out| part.put(index, out))),
            }
        }
    }
    let rows = (all.len() < rows.len()).then(|| Arc::new(rows));
    Vector::Stored { column: Arc::new(all.into()), rows }
}
