//! The binary form of a column, which keeps its compression.

use std::sync::Arc;

use types::Datum;
use types::stored::{self, Malformed, take_u8};

use super::encoded::Encoded;
use super::form::{Column, Form, Offsets, Packed};
use crate::codec::{
    Fixed, Unencodable, checked, put_flags, put_kind, put_list, put_option, take_flags, take_kind, take_list,
    take_option, whole,
};

const WORDS: u8 = 1;
const DICTIONARY: u8 = 2;
const ENCODED: u8 = 3;
const VALUES: u8 = 4;

impl Column {
    pub fn to_bytes(&self) -> Result<Vec<u8>, Unencodable> {
        let mut out = Vec::with_capacity(self.bytes());
        self.put_all(&mut out).map(|()| out)
    }

    /// The column must have so many `rows`.
    pub fn from_bytes(bytes: &[u8], rows: usize) -> Result<Column, Malformed> {
        checked(whole(bytes, Column::take_all)?, |column| column.len() == rows)
    }

    pub(crate) fn put_all(&self, out: &mut Vec<u8>) -> Result<(), Unencodable> {
        match &self.0 {
            Form::Words(packed) => {
                out.push(WORDS);
                put_packed(out, packed);
            }
            Form::Dictionary { values, codes } => {
                out.push(DICTIONARY);
                put_values(out, values.values().expect("a dictionary has plain values"))?;
                u8::put_all(out, codes);
            }
            Form::Encoded(encoded) => {
                out.push(ENCODED);
                encoded.put_all(out);
            }
            Form::Values(values) => {
                out.push(VALUES);
                put_values(out, values)?;
            }
        }
        Ok(())
    }

    pub(crate) fn take_all(input: &mut &[u8]) -> Result<Column, Malformed> {
        let take_values = |input: &mut &[u8]| Ok(Column(Form::Values(take_list(input, stored::take)?.into())));
        let column = match take_u8(input)? {
            WORDS => Column(Form::Words(take_packed(input)?)),
            DICTIONARY => {
                let (values, codes) = (Arc::new(take_values(input)?), u8::take_all(input)?);
                let highest = codes.iter().copied().max();
                checked((), |()| highest.is_none_or(|code| usize::from(code) < values.len()))?;
                Column(Form::Dictionary { values, codes: codes.into() })
            }
            ENCODED => Encoded::take_all(input)?.into(),
            VALUES => take_values(input)?,
            _ => return Err(Malformed),
        };
        checked(column, |column| match &column.0 {
            Form::Words(Packed { nulls: Some(nulls), .. }) => nulls.len() == column.len(),
            _ => true,
        })
    }
}

pub(crate) fn put_values(out: &mut Vec<u8>, values: &[Datum]) -> Result<(), Unencodable> {
    if values.iter().any(Datum::needs_part_types) {
        return Err(Unencodable);
    }
    put_list(out, values, stored::put);
    Ok(())
}

fn put_packed(out: &mut Vec<u8>, Packed { kind, base, offsets, bounds, nulls }: &Packed) {
    fn put_offsets<T: Fixed>(out: &mut Vec<u8>, offsets: &[T]) {
        out.push(size_of::<T>() as u8);
        T::put_all(out, offsets);
    }
    put_kind(out, *kind);
    [*base, bounds.0, bounds.1].into_iter().for_each(|word| stored::put_int(out, word));
    match offsets {
        Offsets::U8(offsets) => put_offsets(out, offsets),
        Offsets::U16(offsets) => put_offsets(out, offsets),
        Offsets::U32(offsets) => put_offsets(out, offsets),
        Offsets::U64(offsets) => put_offsets(out, offsets),
    }
    put_option(out, nulls.as_deref(), put_flags);
}

fn take_packed(input: &mut &[u8]) -> Result<Packed, Malformed> {
    Ok(Packed {
        kind: take_kind(input)?,
        base: stored::take_int(input)?,
        bounds: (stored::take_int(input)?, stored::take_int(input)?),
        offsets: match take_u8(input)? {
            1 => Offsets::U8(u8::take_all(input)?.into()),
            2 => Offsets::U16(u16::take_all(input)?.into()),
            4 => Offsets::U32(u32::take_all(input)?.into()),
            8 => Offsets::U64(u64::take_all(input)?.into()),
            _ => return Err(Malformed),
        },
        nulls: take_option(input, take_flags)?.map(Vec::into_boxed_slice),
    })
}
