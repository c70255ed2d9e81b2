//! Interleaves runs of a column's values with new ones. The runs are copied in their compressed form if the new values fit it.

use std::ops::Range;
use std::sync::Arc;

use types::stored::{self, Malformed};
use types::word::Kind;

use super::builder::ColumnBuilder;
use super::encoded::Encoded;
use super::form::{Column, Form, Offsets, Packed};
use crate::RowIndex;

#[derive(Default)]
pub(crate) struct Splice {
    /// Each is a run of old rows, which a new row may follow.
    pieces: Vec<(Range<usize>, Option<usize>)>,
    rows: usize,
}

impl Splice {
    pub fn push(&mut self, old: Range<usize>, new: Option<usize>) {
        self.rows += old.len() + usize::from(new.is_some());
        self.pieces.push((old, new));
    }

    pub fn rows(&self) -> usize {
        self.rows
    }

    pub fn column(&self, old: &Column, new: &Encoded) -> Result<Column, Malformed> {
        let same_form = match &old.0 {
            Form::Words(packed) => self.words(packed, new),
            Form::Dictionary { values, codes } => self.dictionary(values, codes, new),
            Form::Encoded(encoded) => Some(Form::Encoded(self.encoded(encoded, new))),
            Form::Values(_) => None,
        };
        same_form.map_or_else(|| self.recompressed(old, new), |form| Ok(Column(form)))
    }

    pub fn encoded(&self, old: &Encoded, new: &Encoded) -> Encoded {
        let mut all = Encoded::with_capacity(self.rows, old.bytes() + new.bytes());
        for (run, row) in &self.pieces {
            all.extend(old, run.clone());
            if let Some(row) = row {
                all.push(|out| out.extend_from_slice(new.get(*row)));
            }
        }
        all.shrink_to_fit();
        all
    }

    fn words(&self, old: &Packed, new: &Encoded) -> Option<Form> {
        let (kind, base, mut bounds, nulls) = (old.kind, old.base, old.bounds, old.nulls.as_deref());
        let (mut new_offsets, mut new_nulls) = (Vec::new(), Vec::new());
        for row in 0..new.len() {
            let value = stored::take(&mut new.get(row)).ok()?;
            new_nulls.push(value.is_null());
            new_offsets.push(match Kind::split(&value) {
                Some((own, word)) if own == kind && word >= base => {
                    bounds.1 = bounds.1.max(word);
                    word.abs_diff(base)
                }
                None if value.is_null() && nulls.is_some() => 0,
                _ => return None,
            });
        }
        let offsets = match &old.offsets {
            Offsets::U8(old) => Offsets::U8(self.items(old, &narrowed::<u8>(&new_offsets)?)),
            Offsets::U16(old) => Offsets::U16(self.items(old, &narrowed::<u16>(&new_offsets)?)),
            Offsets::U32(old) => Offsets::U32(self.items(old, &narrowed::<u32>(&new_offsets)?)),
            Offsets::U64(old) => Offsets::U64(self.items(old, &new_offsets)),
        };
        Some(Form::Words(Packed { kind, base, offsets, bounds, nulls: nulls.map(|old| self.items(old, &new_nulls)) }))
    }

    fn dictionary(&self, values: &Arc<Column>, codes: &[u8], new: &Encoded) -> Option<Form> {
        let known = values.encode(0..values.len() as RowIndex);
        let code = |row: usize| u8::try_from((0..known.len()).find(|code| known.get(*code) == new.get(row))?).ok();
        let new_codes: Vec<u8> = (0..new.len()).map(code).collect::<Option<_>>()?;
        Some(Form::Dictionary { values: values.clone(), codes: self.items(codes, &new_codes) })
    }

    fn recompressed(&self, old: &Column, new: &Encoded) -> Result<Column, Malformed> {
        let mut builder = ColumnBuilder::new();
        for (run, row) in &self.pieces {
            for old_row in run.clone() {
                builder.push(&old.get(old_row as RowIndex)?);
            }
            if let Some(row) = row {
                builder.push_stored(&mut new.get(*row))?;
            }
        }
        builder.finish()
    }

    fn items<T: Copy>(&self, old: &[T], new: &[T]) -> Box<[T]> {
        let mut all = Vec::with_capacity(self.rows);
        for (run, row) in &self.pieces {
            all.extend_from_slice(&old[run.clone()]);
            all.extend(row.map(|row| new[row]));
        }
        all.into()
    }
}

fn narrowed<T: TryFrom<u64>>(offsets: &[u64]) -> Option<Vec<T>> {
    offsets.iter().map(|offset| T::try_from(*offset).ok()).collect()
}
