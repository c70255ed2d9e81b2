//! Compresses the values of a column as they arrive.

use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use types::Datum;
use types::stored::{self, Malformed};
use types::word::Kind;

use super::encoded::Encoded;
use super::form::{Column, Form};
use crate::words::Words;

/// Collects words until a value does not fit in with them, and encoded values from then on.
pub(crate) enum ColumnBuilder {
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
            ColumnBuilder::Encoded(encoded) => encoded.len(),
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
        Ok(match self {
            ColumnBuilder::Words { kind: None, values, .. } => dictionary(vec![Datum::Null], vec![0; values.len()]),
            ColumnBuilder::Words { kind: Some(kind), values, nulls: positions } => {
                let mut nulls = None;
                positions.iter().for_each(|row| nulls.get_or_insert_with(|| vec![false; values.len()])[*row] = true);
                Column::narrow(Words { kind, values, nulls })
            }
            ColumnBuilder::Encoded(mut encoded) => to_dictionary(&encoded)?.unwrap_or_else(|| {
                encoded.shrink_to_fit();
                encoded.into()
            }),
        })
    }
}

fn dictionary(values: Vec<Datum>, codes: Vec<u8>) -> Column {
    Column(Form::Dictionary { values: Arc::new(Column(Form::Values(values.into()))), codes: codes.into() })
}

/// `None` if too few values repeat.
fn to_dictionary(encoded: &Encoded) -> Result<Option<Column>, Malformed> {
    let mut known: HashMap<&[u8], u8, FixedState> = HashMap::default();
    let (mut distinct, mut codes) = (Vec::new(), Vec::with_capacity(encoded.len()));
    for value in (0..encoded.len()).map(|row| encoded.get(row)) {
        let code = match (known.get(value), u8::try_from(distinct.len())) {
            (Some(code), _) => *code,
            (None, Ok(code)) if distinct.len() < encoded.len() / 2 => {
                known.insert(value, code);
                distinct.push(value);
                code
            }
            (None, _) => return Ok(None),
        };
        codes.push(code);
    }
    let values = distinct.into_iter().map(|mut value| stored::take(&mut value)).collect::<Result<_, _>>()?;
    Ok(Some(dictionary(values, codes)))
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
