//! Keys as short sequences of words, which are equal exactly if the `=` of their types says so. NULLs are equal to each other.
//!
//! An integer, a date or a time is one word, so most keys have a fixed width. Any other value is its length and its bytes.

use types::SqlType;
use types::stored::Malformed;

use crate::chunk::Chunk;
use crate::codec::{Fixed, checked, put_number, put_option, take_number, take_option};
use crate::column::Texts;
use crate::selection::{RowIndex, gather};
use crate::text::without_padding;
use crate::vector::Vector;
use crate::words::Words;

/// 2^64 divided by the golden ratio.
pub(crate) const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// This word is followed by 0 if it stands for NULL, and by 1 if it stands for itself.
const ESCAPE: u64 = 1 << 63 | 1;

/// How each column of a key is encoded.
#[derive(Clone)]
pub(crate) struct KeyFormat(Vec<Part>);

#[derive(Clone, Copy)]
enum Part {
    Word,
    Text { is_padded: bool },
    General(SqlType),
}

#[derive(Default)]
pub(crate) struct Keys {
    words: Vec<u64>,
    len: usize,
    /// The width of every key, unless there are `ends`.
    width: usize,
    ends: Option<Vec<usize>>,
}

impl Part {
    fn of(ty: SqlType) -> Part {
        use SqlType as T;
        match ty.base() {
            T::BOOL | T::INT2 | T::INT4 | T::INT8 | T::DATE | T::TIME | T::TIMESTAMP | T::TIMESTAMPTZ => Part::Word,
            T::TEXT | T::VARCHAR | T::BPCHAR if ty.collation.is_deterministic() => {
                Part::Text { is_padded: ty.base() == T::BPCHAR }
            }
            _ => Part::General(ty),
        }
    }
}

impl KeyFormat {
    pub fn new(types: impl Iterator<Item = SqlType>) -> KeyFormat {
        KeyFormat(types.map(Part::of).collect())
    }

    /// For values of each first type that are looked up among those of the second.
    pub fn of_pairs(types: impl Iterator<Item = (SqlType, SqlType)>) -> KeyFormat {
        let part = |(left, right)| match (Part::of(left), Part::of(right)) {
            (Part::Text { .. } | Part::General(_), Part::Word) => Part::General(right),
            (_, part) => part,
        };
        KeyFormat(types.map(part).collect())
    }

    pub fn width(&self) -> usize {
        self.0.len()
    }

    /// The keys in the leading columns of a chunk.
    pub fn encode(&self, chunk: &Chunk) -> Result<Keys, Malformed> {
        let len = chunk.len;
        let columns = self.0.iter().zip(&chunk.columns).map(|(part, vector)| Values::of(*part, vector, len));
        let columns = columns.collect::<Option<Vec<Values<'_>>>>().ok_or(Malformed)?;
        if columns.iter().all(|column| matches!(column, Values::Words(words) if is_plain(words))) {
            let words =
                columns.into_iter().filter_map(|it| if let Values::Words(words) = it { Some(words) } else { None });
            return Ok(Keys::interleaved(words.collect(), len));
        }
        let (mut words, mut ends, mut bytes) =
            (Vec::with_capacity(len * columns.len() * 2), Vec::with_capacity(len), Vec::new());
        for row in 0..len {
            for column in &columns {
                match column {
                    Values::Words(own) if own.is_null(row) => words.extend([ESCAPE, 0]),
                    Values::Words(own) => match own.values[row].cast_unsigned() {
                        ESCAPE => words.extend([ESCAPE, 1]),
                        word => words.push(word),
                    },
                    Values::Texts(texts) => match texts[row] {
                        Some(text) => put_bytes(&mut words, text),
                        None => words.push(0),
                    },
                    Values::General(vector, ty) => {
                        bytes.clear();
                        types::keys::put_grouping(&mut bytes, &vector.get(row)?, *ty);
                        put_bytes(&mut words, &bytes);
                    }
                }
            }
            ends.push(words.len());
        }
        // No part is shorter than a word.
        let (width, ends) = (columns.len(), (words.len() > len * columns.len()).then_some(ends));
        Ok(Keys { words, len, width, ends })
    }
}

/// One column of some keys.
enum Values<'v> {
    Words(Words),
    Texts(Texts<'v>),
    General(&'v Vector, SqlType),
}

impl<'v> Values<'v> {
    /// `None` if the values are not of the part's type.
    fn of(part: Part, vector: &'v Vector, len: usize) -> Option<Values<'v>> {
        Some(match part {
            Part::Word => Values::Words(vector.key_words(len).ok()?),
            Part::Text { is_padded } => {
                let mut texts = vector.texts(len)?;
                texts.iter_mut().flatten().filter(|_| is_padded).for_each(|text| *text = without_padding(text));
                Values::Texts(texts)
            }
            Part::General(ty) => Values::General(vector, ty),
        })
    }
}

fn is_plain(words: &Words) -> bool {
    words.nulls.as_ref().is_none_or(|nulls| !nulls.contains(&true)) && !words.values.contains(&ESCAPE.cast_signed())
}

/// Up to seven bytes share one word with their length. The first word is never 0.
#[inline]
fn put_bytes(key: &mut Vec<u64>, bytes: &[u8]) {
    let Some(last) = bytes.last_chunk::<8>() else {
        return key
            .push(bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)) | (bytes.len() as u64 + 1) << 56);
    };
    key.push(bytes.len() as u64);
    // The last word may overlap the one before it.
    key.extend(bytes[..bytes.len() - 1].as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word)));
    key.push(u64::from_le_bytes(*last));
}

impl Keys {
    fn interleaved(mut columns: Vec<Words>, len: usize) -> Keys {
        let width = columns.len();
        if width == 1 {
            let words = columns.remove(0).values.into_iter().map(i64::cast_unsigned).collect();
            return Keys { words, len, width, ends: None };
        }
        let mut words = vec![0; len * width];
        for (at, column) in columns.iter().enumerate() {
            words.chunks_exact_mut(width).zip(&column.values).for_each(|(key, word)| key[at] = word.cast_unsigned());
        }
        Keys { words, len, width, ends: None }
    }

    pub fn concat(parts: &[Keys]) -> Keys {
        let words = Vec::with_capacity(parts.iter().map(|part| part.words.len()).sum());
        let mut all = Keys { words, ..Keys::default() };
        for part in parts {
            if all.ends.is_none() && part.ends.is_none() && (all.len == 0 || all.width == part.width) {
                all.words.extend_from_slice(&part.words);
                (all.len, all.width) = (all.len + part.len, part.width);
            } else {
                (0..part.len).for_each(|row| all.push(part.get(row)));
            }
        }
        all
    }

    pub fn put_all(&self, out: &mut Vec<u8>) {
        u64::put_all(out, &self.words);
        put_number(out, self.len);
        put_number(out, self.width);
        let ends = self.ends.as_ref().map(|ends| Vec::from_iter(ends.iter().map(|end| *end as u64)));
        put_option(out, ends.as_deref(), u64::put_all);
    }

    pub fn take_all(input: &mut &[u8]) -> Result<Keys, Malformed> {
        let (words, len, width) = (u64::take_all(input)?, take_number(input)?, take_number(input)?);
        let ends = take_option(input, u64::take_all)?.map(|ends| ends.into_iter().map(|end| end as usize).collect());
        checked(Keys { words, len, width, ends }, |keys| match &keys.ends {
            Some(ends) => ends.len() == len && ends.is_sorted() && ends.last().unwrap_or(&0) == &keys.words.len(),
            None => len.checked_mul(width) == Some(keys.words.len()),
        })
    }

    pub fn select(&self, rows: &[RowIndex]) -> Keys {
        if let Some(words) = self.singles() {
            return Keys { words: gather(words, rows), len: rows.len(), width: 1, ends: None };
        }
        let mut some =
            Keys { words: Vec::with_capacity(self.words.len() / self.len.max(1) * rows.len()), ..Keys::default() };
        rows.iter().for_each(|row| some.push(self.get(*row as usize)));
        some
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn bytes(&self) -> usize {
        size_of::<u64>() * (self.words.capacity() + self.ends.as_ref().map_or(0, Vec::capacity))
    }

    /// The word of each key, if each is a single one.
    #[inline]
    pub fn singles(&self) -> Option<&[u64]> {
        (self.width == 1 && self.ends.is_none()).then_some(&self.words[..])
    }

    #[inline(always)]
    pub fn get(&self, row: usize) -> &[u64] {
        match &self.ends {
            None => &self.words[row * self.width..][..self.width],
            Some(ends) => &self.words[row.checked_sub(1).map_or(0, |previous| ends[previous])..ends[row]],
        }
    }

    /// Compares words in a loop, because a call of `memcmp` would cost more than most keys.
    #[inline]
    pub fn has_at(&self, row: usize, key: &[u64]) -> bool {
        let own = self.get(row);
        own.len() == key.len() && own.iter().zip(key).all(|(a, b)| a == b)
    }

    #[inline]
    pub fn push(&mut self, key: &[u64]) {
        if self.len == 0 {
            self.width = key.len();
        } else if key.len() != self.width && self.ends.is_none() {
            self.ends = Some((1..=self.len).map(|count| count * self.width).collect());
        }
        self.words.extend(key.iter().copied());
        self.len += 1;
        if let Some(ends) = &mut self.ends {
            ends.push(self.words.len());
        }
    }

    #[inline]
    pub fn hash(key: &[u64]) -> u64 {
        let fold = |hash: u64, word: &u64| {
            let product = u128::from(hash ^ word) * u128::from(SPREAD);
            product as u64 ^ (product >> 64) as u64
        };
        key.iter().fold(SPREAD, fold).wrapping_mul(SPREAD)
    }
}
