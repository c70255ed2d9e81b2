//! Interleaves runs of a column's values with new ones. The runs are copied in their compressed form if the new values fit it.

use std::ops::Range;
use std::sync::Arc;

use types::Datum;
use types::stored::{self, Malformed};
use types::word::Kind;

use super::{Column, ColumnBuilder, Encoded, Form, Offsets};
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
            Form::Words { kind, base, offsets, nulls } => self.words(*kind, *base, offsets, nulls.as_deref(), new),
            Form::Dictionary { values, codes } => self.dictionary(values, codes, new),
            Form::Encoded(encoded) => Some(Form::Encoded(self.encoded(encoded, new))),
        };
        same_form.map_or_else(|| self.recompressed(old, new), |form| Ok(Column(form)))
    }

    pub fn encoded(&self, old: &Encoded, new: &Encoded) -> Encoded {
        let bytes = Vec::with_capacity(old.bytes.len() + new.bytes.len());
        let mut all = Encoded { bytes, ends: Vec::with_capacity(self.rows) };
        let offset = |row: usize| row.checked_sub(1).map_or(0, |previous| old.ends[previous]);
        for (run, row) in &self.pieces {
            let (from, to) = (offset(run.start), all.ends.last().copied().unwrap_or(0));
            all.bytes.extend_from_slice(&old.bytes[from as usize..offset(run.end) as usize]);
            all.ends.extend(old.ends[run.clone()].iter().map(|end| end - from + to));
            if let Some(row) = row {
                all.push(|out| out.extend_from_slice(new.get(*row)));
            }
        }
        all.shrink_to_fit();
        all
    }

    fn words(&self, kind: Kind, base: i64, offsets: &Offsets, nulls: Option<&[bool]>, new: &Encoded) -> Option<Form> {
        let (mut new_offsets, mut new_nulls) = (Vec::new(), Vec::new());
        for row in 0..new.len() {
            let value = stored::take(&mut new.get(row)).ok()?;
            new_nulls.push(value.is_null());
            new_offsets.push(match Kind::split(&value) {
                Some((own, word)) if own == kind && word >= base => word.abs_diff(base),
                None if value.is_null() && nulls.is_some() => 0,
                _ => return None,
            });
        }
        let offsets = match offsets {
            Offsets::U8(old) => Offsets::U8(self.items(old, &narrowed::<u8>(&new_offsets)?)),
            Offsets::U16(old) => Offsets::U16(self.items(old, &narrowed::<u16>(&new_offsets)?)),
            Offsets::U32(old) => Offsets::U32(self.items(old, &narrowed::<u32>(&new_offsets)?)),
            Offsets::U64(old) => Offsets::U64(self.items(old, &new_offsets)),
        };
        Some(Form::Words { kind, base, offsets, nulls: nulls.map(|old| self.items(old, &new_nulls)) })
    }

    fn dictionary(&self, values: &Arc<[Datum]>, codes: &[u8], new: &Encoded) -> Option<Form> {
        let mut known = Encoded::default();
        values.iter().for_each(|value| known.push(|out| stored::put(out, value)));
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
