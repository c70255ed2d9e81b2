//! Character types with a length, names, UUIDs.

use std::borrow::Cow;

use crate::sql_type::modifier::character_length;
use crate::{Datum, NAME_BYTES_MAX, SqlType};
use sqlstate::{SqlError, SqlResult};

const BLANKS: &str = "                                                                ";

#[inline]
pub fn char_count(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { text.chars().count() }
}

/// Where the first `count` characters end.
pub fn char_end(text: &str, count: usize) -> usize {
    if text.is_ascii() {
        return count.min(text.len());
    }
    text.char_indices().nth(count).map_or(text.len(), |(at, _)| at)
}

pub(super) fn name_of(text: &str) -> &str {
    let mut end = text.len().min(NAME_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// A value of the one-byte type "char". It is held as its text: empty for zero, and an octal escape beyond ASCII.
pub fn char_of_byte(byte: u8) -> Datum {
    match byte {
        0 => Datum::text(""),
        1..0x80 => Datum::text(char::from(byte).to_string()),
        _ => Datum::text(format!("\\{byte:03o}")),
    }
}

/// The "char" that a text stands for: a backslash and three octal digits, or else its first byte.
pub fn byte_of_char(text: &str) -> u8 {
    match text.as_bytes() {
        [b'\\', a @ b'0'..=b'7', b @ b'0'..=b'7', c @ b'0'..=b'7'] => (a - b'0') << 6 | (b - b'0') << 3 | (c - b'0'),
        bytes => bytes.first().copied().unwrap_or(0),
    }
}

/// The length that varchar(n) and char(n) declare.
pub(super) fn declared_length(ty: SqlType) -> Option<usize> {
    if matches!(ty.base(), SqlType::VARCHAR | SqlType::BPCHAR) { character_length(ty.typmod) } else { None }
}

/// Applies the declared length. An explicit cast truncates a longer text; otherwise only blanks may be removed, or the
/// error is 22001. A char(n) is padded with blanks.
pub fn apply_length(text: &str, ty: SqlType, explicit: bool) -> SqlResult<Cow<'_, str>> {
    let Some(length) = declared_length(ty) else { return Ok(Cow::Borrowed(text)) };
    let end = char_end(text, length);
    if end < text.len() {
        if !explicit && !text[end..].bytes().all(|b| b == b' ') {
            return Err(SqlError::new(sqlstate::STRING_DATA_RIGHT_TRUNCATION, format!("value too long for type {ty}")));
        }
        return Ok(Cow::Borrowed(&text[..end]));
    }
    let missing = if ty.oid == SqlType::BPCHAR.oid { length - char_count(text) } else { 0 };
    if missing == 0 {
        return Ok(Cow::Borrowed(text));
    }
    let padded_len = text.len() + missing;
    let mut padded = String::with_capacity(padded_len);
    padded.push_str(text);
    while padded.len() < padded_len {
        padded.push_str(&BLANKS[..BLANKS.len().min(padded_len - padded.len())]);
    }
    Ok(Cow::Owned(padded))
}

/// Hexadecimal digits, with an optional hyphen after each group of four and optional braces.
pub(super) fn parse_uuid(text: &str) -> SqlResult<[u8; 16]> {
    let read = || {
        let inner = match text.strip_prefix('{') {
            Some(rest) => rest.strip_suffix('}')?,
            None => text,
        };
        let (mut uuid, mut rest) = ([0; 16], inner.as_bytes());
        for (at, byte) in uuid.iter_mut().enumerate() {
            let [high, low, tail @ ..] = rest else { return None };
            let digit = |b: &u8| char::from(*b).to_digit(16);
            *byte = (digit(high)? << 4 | digit(low)?) as u8;
            rest = tail;
            if at % 2 == 1 && at < 15 {
                rest = rest.strip_prefix(b"-").unwrap_or(rest);
            }
        }
        rest.is_empty().then_some(uuid)
    };
    read().ok_or_else(|| super::invalid_syntax("uuid", text))
}

pub(super) fn write_uuid(out: &mut String, bytes: &[u8; 16]) {
    for (at, part) in [0..4, 4..6, 6..8, 8..10, 10..16].into_iter().enumerate() {
        if at > 0 {
            out.push('-');
        }
        super::write_hex(out, &bytes[part]);
    }
}
