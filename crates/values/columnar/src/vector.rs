//! The values of an expression for a selection of rows.

use std::sync::Arc;

use types::Datum;
use types::word::Kind;

use crate::Words;

pub(crate) enum Vector {
    /// The same value for every row.
    Constant(Datum),
    Words(Words),
    /// For each row, the position of its value.
    Dictionary {
        values: Arc<[Datum]>,
        codes: Vec<u8>,
    },
    Values(Vec<Datum>),
}

impl Vector {
    #[inline]
    pub fn get(&self, index: usize) -> Datum {
        match self {
            Vector::Constant(value) => value.clone(),
            Vector::Words(words) => words.get(index),
            Vector::Dictionary { values, codes } => values[usize::from(codes[index])].clone(),
            Vector::Values(values) => values[index].clone(),
        }
    }

    /// The `len` values as words, or the vector itself if they have no such form.
    pub fn into_words(self, len: usize) -> Result<Words, Vector> {
        let words = match self {
            Vector::Words(words) => return Ok(words),
            Vector::Constant(ref value) => Kind::split(value).map(|(kind, word)| Words::repeat(kind, word, len)),
            Vector::Dictionary { ref values, ref codes } => Words::of(values).map(|words| words.gather(codes)),
            Vector::Values(ref values) => Words::of(values),
        };
        words.ok_or(self)
    }
}
