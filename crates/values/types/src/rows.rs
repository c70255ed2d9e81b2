//! The encoding of rows in the key-value store, and in the results of push-down programs.
//!
//! ```text
//! row    = version byte 1, then for each column that is not in the key: uint(column id), value      ascending ids
//! tuple  = value value value …
//! ```
//!
//! A row with large values begins with their [`references`].
//!
//! A row that was written before a column was added lacks that column, and a [`Layout`] supplies its default. The
//! layout also says whether each column is in the key or the value, so a range can run a program without the schema.

use keyspace::encoding;

use crate::keys::{self, KeyColumn};
use crate::references::{self, PLAIN as VERSION};
use crate::stored::{self, Malformed};
use crate::word::Kind;
use crate::{CompositeLayout, Datum, PartTypes, Row};

/// In place of a tuple, a push-down program may return this byte and the stored row. No value begins with it.
pub const WHOLE_ROW: u8 = 0xff;

/// Begins the value of a row; columns follow by [`put_column`], ids ascending.
#[inline]
pub fn start(out: &mut Vec<u8>) {
    out.push(VERSION);
}

/// NULL is stored too: only a column that did not exist when the row was written is absent.
#[inline]
pub fn put_column(out: &mut Vec<u8>, id: u32, value: &Datum) {
    stored::put_uint(out, u64::from(id));
    stored::put(out, value);
}

/// Consumes what [`put_column`] has written, and returns the id and the stored value.
pub fn take_column<'v>(input: &mut &'v [u8]) -> Result<(u64, &'v [u8]), Malformed> {
    let id = stored::take_uint(input)?;
    let value = *input;
    stored::skip(input).map(|()| (id, &value[..value.len() - input.len()]))
}

#[inline]
pub fn put_tuple(out: &mut Vec<u8>, values: &[Datum]) {
    values.iter().for_each(|value| stored::put(out, value));
}

#[inline]
pub fn take_tuple(mut bytes: &[u8], width: usize) -> Result<Row, Malformed> {
    let row = (0..width).map(|_| stored::take(&mut bytes)).collect::<Result<Row, Malformed>>()?;
    if bytes.is_empty() { Ok(row) } else { Err(Malformed) }
}

/// Where the columns of a scan are found in an index entry.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// The key columns in order, each with its position in the output row, or `None` if it is not needed.
    pub key: Vec<(KeyColumn, Option<usize>)>,
    /// The value columns by ascending id: `(id, position in the output row, default for rows that lack the column)`.
    pub value: Vec<(u32, usize, Datum)>,
    /// The columns of `value` that hold composite values, by column id.
    pub composites: Vec<(u32, CompositeLayout)>,
    /// The columns of `value` that hold rows or user-defined ranges, by column id. Push-down programs do not carry them.
    pub part_types: Vec<(u32, PartTypes)>,
    /// The `timestamptz` columns of `value` whose older rows hold a `timestamp` in UTC, by column id.
    pub zoned: Vec<u32>,
    /// The number of columns in the output row.
    pub width: usize,
}

/// Receives the columns of an entry, by their position in the output row.
pub trait Fields {
    fn set(&mut self, position: usize, value: Datum);

    #[inline]
    fn set_word(&mut self, position: usize, kind: Kind, word: i64) {
        self.set(position, kind.datum(word));
    }

    /// Consumes the [`stored`] value of a column.
    fn take(&mut self, position: usize, input: &mut &[u8]) -> Result<(), Malformed>;
}

impl Fields for [Datum] {
    #[inline]
    fn set(&mut self, position: usize, value: Datum) {
        self[position] = value;
    }

    #[inline]
    fn take(&mut self, position: usize, input: &mut &[u8]) -> Result<(), Malformed> {
        stored::take(input).map(|value| self[position] = value)
    }
}

/// Receives columns that arrive in the order of the output row.
struct Appender<'v>(&'v mut Vec<Datum>);

impl Fields for Appender<'_> {
    #[inline]
    fn set(&mut self, _position: usize, value: Datum) {
        self.0.push(value);
    }

    #[inline]
    fn take(&mut self, _position: usize, input: &mut &[u8]) -> Result<(), Malformed> {
        stored::take_into(input, self.0)
    }
}

/// [`Layout::append`] for many entries.
#[derive(Clone, Copy)]
pub struct Decoder<'l> {
    layout: &'l Layout,
    /// The key columns up to the last one that is needed.
    key: &'l [(KeyColumn, Option<usize>)],
    /// The columns of the output row are in the order of the entry, so each is built where it belongs.
    is_in_order: bool,
}

impl Decoder<'_> {
    /// After an error, `values` may end with a part of the row.
    #[inline]
    pub fn append(&self, key: &[u8], value: &[u8], values: &mut Vec<Datum>) -> Result<(), Malformed> {
        if !self.is_in_order {
            return self.layout.append(key, value, values);
        }
        let row = &mut Appender(values);
        if !self.key.is_empty() {
            read_key(self.key, key, row)?;
        }
        if self.layout.value.is_empty() { Ok(()) } else { self.layout.read_value(value, row) }
    }
}

impl Layout {
    #[inline]
    pub fn decoder(&self) -> Decoder<'_> {
        let needed = self.key.iter().rposition(|(_, position)| position.is_some()).map_or(0, |last| last + 1);
        let of_key = self.key.iter().filter_map(|(_, position)| *position);
        let is_in_order = of_key.chain(self.value.iter().map(|(_, position, _)| *position)).eq(0..self.width);
        Decoder { layout: self, key: &self.key[..needed], is_in_order }
    }

    /// Fills `row` from an entry: `key` is the whole key, table and index included.
    pub fn decode(&self, key: &[u8], value: &[u8], row: &mut Row) -> Result<(), Malformed> {
        row.clear();
        self.append(key, value, row)
    }

    /// Like [`Layout::decode`], after the values that `values` has already.
    pub fn append(&self, key: &[u8], value: &[u8], values: &mut Vec<Datum>) -> Result<(), Malformed> {
        let start = values.len();
        values.resize_with(start + self.width, Datum::default);
        self.read(key, value, &mut values[start..])
    }

    #[inline]
    pub fn read(&self, key: &[u8], value: &[u8], row: &mut (impl Fields + ?Sized)) -> Result<(), Malformed> {
        if let Some(last) = self.key.iter().rposition(|(_, position)| position.is_some()) {
            read_key(&self.key[..=last], key, row)?;
        }
        if self.value.is_empty() { Ok(()) } else { self.read_value(value, row) }
    }

    /// The part of a row that has its columns. Fails if one that the layout reads is stored outside the row.
    #[inline]
    pub fn inline_columns<'v>(&self, value: &'v [u8]) -> Result<&'v [u8], Malformed> {
        value.strip_prefix(&[VERSION]).map_or_else(|| self.skip_references(value), Ok)
    }

    #[cold]
    fn skip_references<'v>(&self, value: &'v [u8]) -> Result<&'v [u8], Malformed> {
        let (outside, columns) = references::split(value)?;
        if outside.iter().any(|it| self.position_of(it.column).is_some()) { Err(Malformed) } else { Ok(columns) }
    }

    /// The position in the output row of a column that is read from the value.
    pub fn position_of(&self, column: u32) -> Option<usize> {
        self.value.iter().find(|(id, ..)| *id == column).map(|(_, position, _)| *position)
    }

    #[inline]
    pub fn read_value(&self, value: &[u8], row: &mut (impl Fields + ?Sized)) -> Result<(), Malformed> {
        let mut rest = self.inline_columns(value)?;
        let mut wanted = &self.value[..];
        let is_plain = self.composites.is_empty() && self.part_types.is_empty() && self.zoned.is_empty();
        while let [(wanted_id, position, default), later @ ..] = wanted {
            let before = rest;
            let id = if rest.is_empty() { u64::MAX } else { stored::take_uint(&mut rest)? };
            if id < u64::from(*wanted_id) {
                stored::skip(&mut rest)?;
                continue;
            }
            if id > u64::from(*wanted_id) {
                // The row is older than this column.
                row.set(*position, default.clone());
                rest = before;
            } else if is_plain {
                row.take(*position, &mut rest)?;
            } else if of_column(&self.composites, *wanted_id).is_some()
                || of_column(&self.part_types, *wanted_id).is_some()
            {
                row.set(*position, self.take_with_parts(*wanted_id, &mut rest)?);
            } else if self.zoned.contains(wanted_id) {
                match stored::take(&mut rest)? {
                    Datum::Timestamp(utc) => row.set(*position, Datum::TimestampTz(utc)),
                    value => row.set(*position, value),
                }
            } else {
                row.take(*position, &mut rest)?;
            }
            wanted = later;
        }
        Ok(())
    }

    /// Consumes the stored value of a column, and restores the types of its parts.
    pub fn take_with_parts(&self, column: u32, input: &mut &[u8]) -> Result<Datum, Malformed> {
        let mut value = stored::take(input)?;
        if let Some(layout) = of_column(&self.composites, column) {
            value = layout.restore(&value);
        }
        if let Some(types) = of_column(&self.part_types, column) {
            types.restore(&mut value);
        }
        Ok(value)
    }
}

#[inline]
fn of_column<T>(by_column: &[(u32, T)], id: u32) -> Option<&T> {
    by_column.iter().find(|(column, _)| *column == id).map(|(_, found)| found)
}

#[inline]
fn read_key(
    parts: &[(KeyColumn, Option<usize>)],
    mut key: &[u8],
    row: &mut (impl Fields + ?Sized),
) -> Result<(), Malformed> {
    encoding::take_uint(&mut key).ok_or(Malformed)?;
    encoding::take_uint(&mut key).ok_or(Malformed)?;
    for (column, position) in parts {
        let Some(position) = *position else {
            keys::skip(&mut key, column).ok_or(Malformed)?;
            continue;
        };
        match keys::take_word(&mut key, column) {
            Some((kind, word)) => row.set_word(position, kind, word),
            None => row.set(position, keys::take(&mut key, column).ok_or(Malformed)?),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SqlType;

    fn layout(wanted: &[(u32, usize)]) -> Layout {
        let id = KeyColumn { ty: SqlType::INT4, descending: false, nulls_first: false };
        let value = wanted.iter().map(|(id, position)| (*id, *position, Datum::text("default"))).collect();
        Layout { key: vec![(id, Some(0))], value, width: 1 + wanted.len(), ..Layout::default() }
    }

    fn entry() -> (Vec<u8>, Vec<u8>) {
        let (mut key, mut value) = (Vec::new(), Vec::new());
        encoding::put_uint(&mut key, 1000);
        encoding::put_uint(&mut key, 1);
        encoding::put_int(&mut key, 42);
        start(&mut value);
        put_column(&mut value, 2, &Datum::text("two"));
        put_column(&mut value, 5, &Datum::Null);
        put_column(&mut value, 7, &Datum::Int8(7));
        (key, value)
    }

    fn decoded(wanted: &[(u32, usize)]) -> String {
        let (key, value) = entry();
        let mut row = Row::new();
        layout(wanted).decode(&key, &value, &mut row).unwrap();
        let mut appended = vec![Datum::Null];
        layout(wanted).decoder().append(&key, &value, &mut appended).unwrap();
        assert_eq!(format!("{:?}", &appended[1..]), format!("{row:?}"));
        format!("{row:?}")
    }

    #[test]
    fn wanted_columns_are_found_and_missing_ones_have_defaults() {
        assert_eq!(decoded(&[]), "[Int4(42)]");
        assert_eq!(decoded(&[(7, 1)]), "[Int4(42), Int8(7)]");
        assert_eq!(decoded(&[(2, 2), (5, 1)]), r#"[Int4(42), Null, Text("two")]"#);
        assert_eq!(
            decoded(&[(1, 1), (6, 2), (9, 3)]),
            r#"[Int4(42), Text("default"), Text("default"), Text("default")]"#
        );
    }

    #[test]
    fn malformed_rows_are_errors() {
        let (key, value) = entry();
        let mut row = Row::new();
        for cut in 0..value.len() {
            // Truncation at the end of a column gives a shorter row. Any other truncation is an error.
            let _ = layout(&[(2, 1), (7, 2)]).decode(&key, &value[..cut], &mut row);
        }
        assert_eq!(layout(&[(2, 1)]).decode(&key, &[], &mut row), Err(Malformed));
        assert_eq!(layout(&[(2, 1)]).decode(&key, &[9], &mut row), Err(Malformed));
        assert_eq!(layout(&[(2, 1)]).decode(&key[..2], &value, &mut row), Err(Malformed));
    }
}
