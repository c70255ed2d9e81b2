//! Replaces the OIDs in stored values, for objects that are restored under new OIDs.

use std::sync::Arc;

use crate::stored::{
    DEPTH_MAX, Malformed, narrow, put, put_body, put_int, put_tagged_bytes, put_tagged_int, put_type, put_uint, skip,
    tag, take, take_body, take_count, take_int, take_type, take_u8, take_uint,
};
use crate::{Collation, Datum, Oid, SqlType, references};

/// Returns the new OID for an old one. It is called for built-in OIDs too.
pub type OidMap<'a> = &'a mut dyn FnMut(Oid) -> Oid;

/// The value of a row ([`crate::rows`]) with the type OIDs in its enums, arrays and ranges replaced. Keys hold no OIDs.
pub fn remap_row(row: &[u8], map: OidMap<'_>) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::with_capacity(row.len());
    let (mut outside, mut row) = references::split(row)?;
    outside.iter_mut().flat_map(|it| &mut it.types).for_each(|(_, present)| *present = map(*present));
    references::start(&mut out, &outside);
    while !row.is_empty() {
        put_uint(&mut out, take_uint(&mut row)?);
        copy_value(&mut row, &mut out, map, 0)?;
    }
    Ok(out)
}

/// The same for one stored value.
pub fn remap_value(mut value: &[u8], map: OidMap<'_>) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::with_capacity(value.len());
    copy_value(&mut value, &mut out, map, 0).map(|()| out)
}

fn copy_value(input: &mut &[u8], out: &mut Vec<u8>, map: OidMap<'_>, depth: u32) -> Result<(), Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    let (start, mut copy) = (*input, Vec::new());
    match take_u8(input)? {
        kind @ (tag::ENUM | tag::CUSTOM) => {
            let ty = SqlType::from(Oid::from_stored(narrow(take_int(input)?)?));
            let mut body = take_body(input)?;
            // The only user-defined custom types are ranges and multiranges: a byte of flags before each pair of bounds.
            let has_bounds = kind == tag::CUSTOM && ty.user_id().is_some();
            while has_bounds && let Some(flags) = body.split_off_first() {
                copy.push(*flags);
                (0..finite_bounds(*flags)).try_for_each(|_| copy_value(&mut body, &mut copy, map, depth + 1))?;
            }
            copy.extend_from_slice(body);
            put_tagged_int(out, kind, i64::from(map(ty.oid).stored()));
            put_body(out, &copy);
        }
        kind @ (tag::ARRAY | tag::RECORD) => {
            let body = &mut take_body(input)?;
            if kind == tag::ARRAY {
                copy_array_header(body, &mut copy, map)?;
            }
            let count = take_count(body)?;
            put_uint(&mut copy, count as u64);
            (0..count).try_for_each(|_| copy_value(body, &mut copy, map, depth + 1))?;
            put_tagged_bytes(out, kind, &copy);
        }
        _ => {
            *input = start;
            skip(input)?;
            out.extend_from_slice(&start[..start.len() - input.len()]);
        }
    }
    Ok(())
}

/// The number of values that follow a range's flags, which are PostgreSQL's.
fn finite_bounds(flags: u8) -> u32 {
    const EMPTY: u8 = 0x01;
    const INFINITE_BOUNDS: u8 = 0x08 | 0x10;
    if flags & EMPTY != 0 { 0 } else { 2 - (flags & INFINITE_BOUNDS).count_ones() }
}

fn copy_array_header(input: &mut &[u8], out: &mut Vec<u8>, map: OidMap<'_>) -> Result<(), Malformed> {
    let element = take_type(input)?;
    put_type(out, SqlType { oid: map(element.oid), ..element });
    let dimensions = take_count(input)?;
    put_uint(out, dimensions as u64);
    (0..dimensions * 2).try_for_each(|_| take_int(input).map(|length_or_bound| put_int(out, length_or_bound)))
}

impl Datum {
    /// Replaces the type OIDs in a value of type `ty`, and the value itself if that is `regclass` or a similar type.
    pub fn remap(&mut self, ty: SqlType, map: OidMap<'_>) {
        match self {
            Datum::Oid(oid) if ty.is_reg() => *oid = map(Oid(*oid)).0,
            Datum::Array(array) if array.element.is_reg() => {
                let array = Arc::make_mut(array);
                array.elements.iter_mut().for_each(|element| element.remap(array.element, map));
            }
            Datum::Array(_) | Datum::Record(_) | Datum::Enum(_) | Datum::Custom(_) => {
                let (mut old, mut new) = (Vec::new(), Vec::new());
                put(&mut old, self);
                // A stored constant was decoded from this form, so it is well formed.
                if let Ok(remapped) = copy_value(&mut &old[..], &mut new, map, 0).and_then(|()| take(&mut &new[..])) {
                    *self = remapped;
                }
            }
            _ => {}
        }
    }
}

impl SqlType {
    pub fn remap(&mut self, map: OidMap<'_>) {
        if let Some(columns) = self.element().unwrap_or(*self).record_columns() {
            let mut columns = columns.to_vec();
            columns.iter_mut().for_each(|(_, ty)| ty.remap(map));
            self.typmod = SqlType::record_of(columns).typmod;
        }
        self.oid = map(self.oid);
        if !self.collation.is_default() {
            self.collation = Collation::from_oid(map(self.collation.oid()));
        }
    }
}
