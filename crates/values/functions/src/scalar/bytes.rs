//! Byte strings: parts, bits, encodings.

use sqlstate::{SqlError, SqlResult};
use types::cancel::Progress;
use types::encoding::{Encoding, utf8_text};
use types::io::{char_count, parse_bytea, parse_hex, write_escaped, write_hex};
use types::size::reserve_length;

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("bytea_reverse", |bytes: &[u8]| bytes.iter().rev().copied().collect::<Vec<u8>>()),
    scalar!("bytea_larger", |a: &[u8], b: &[u8]| a.max(b).to_vec()),
    scalar!("bytea_smaller", |a: &[u8], b: &[u8]| a.min(b).to_vec()),
    scalar!("crc32_bytea", |bytes: &[u8]| i64::from(crc32fast::hash(bytes))),
    scalar!("crc32c_bytea", |bytes: &[u8]| i64::from(crc32c::crc32c(bytes))),
    scalar!("byteaoctetlen", |bytes: &[u8]| bytes.len() as i32),
    scalar!("sql1810", |bytes: &[u8]| bytes.len() as i32 * 8),
    scalar!("byteacat", |a: &[u8], b: &[u8]| {
        reserve_length(a.len().saturating_add(b.len()))?;
        [a, b].concat()
    }),
    scalar!("bytea_substr", |bytes: &[u8], start: i32, len: i32| substring(bytes, start, Some(len))
        .map(<[u8]>::to_vec)),
    scalar!("bytea_substr_no_len", |bytes: &[u8], start: i32| substring(bytes, start, None).map(<[u8]>::to_vec)),
    scalar!("byteaoverlay", |bytes: &[u8], new: &[u8], start: i32, len: i32| overlay(bytes, new, start, len)),
    scalar!("byteaoverlay_no_len", |bytes: &[u8], new: &[u8], start: i32| overlay(bytes, new, start, new.len() as i32)),
    scalar!("byteapos", |call; bytes: &[u8], part: &[u8]| position(bytes, part, Progress::new(call.ctx))),
    scalar!("byteatrim", |bytes: &[u8], set: &[u8]| trim(bytes, set, true, true)),
    scalar!("bytealtrim", |bytes: &[u8], set: &[u8]| trim(bytes, set, true, false)),
    scalar!("byteartrim", |bytes: &[u8], set: &[u8]| trim(bytes, set, false, true)),
    scalar!("byteaGetByte", |bytes: &[u8], at: i32| byte_at(bytes, i64::from(at)).map(|at| i32::from(bytes[at]))),
    scalar!("byteaSetByte", |bytes: &[u8], at: i32, value: i32| {
        let mut out = bytes.to_vec();
        out[byte_at(bytes, i64::from(at))?] = value as u8;
        out
    }),
    scalar!("byteaGetBit", |bytes: &[u8], at: i64| bit_at(bytes, at)
        .map(|(byte, bit)| i32::from(bytes[byte] >> bit & 1))),
    scalar!("byteaSetBit", |bytes: &[u8], at: i64, value: i32| {
        let (byte, bit) = bit_at(bytes, at)?;
        if !(0..=1).contains(&value) {
            return Err(SqlError::invalid_parameter("new bit must be 0 or 1"));
        }
        let mut out = bytes.to_vec();
        out[byte] = out[byte] & !(1 << bit) | (value as u8) << bit;
        out
    }),
    scalar!("bytea_bit_count", |bytes: &[u8]| bytes.iter().map(|byte| i64::from(byte.count_ones())).sum::<i64>()),
    scalar!("binary_encode", |bytes: &[u8], format: &str| encode(bytes, format)),
    scalar!("binary_decode", |text: &str, format: &str| decode(text, format)),
    scalar!("pg_convert_to", |text: &str, to: &str| convert(text.as_bytes(), "UTF8", to)),
    scalar!("pg_convert_from", |bytes: &[u8], from: &str| utf8_text(&convert(bytes, from, "UTF8")?).map(str::to_owned)),
    scalar!("pg_convert", |bytes: &[u8], from: &str, to: &str| convert(bytes, from, to)),
    scalar!("length_in_encoding", |bytes: &[u8], name: &str| {
        if Encoding::named(name).is_none() {
            return Err(SqlError::invalid_parameter(format!("invalid encoding name \"{name}\"")));
        }
        char_count(utf8_text(&convert(bytes, name, "UTF8")?)?) as i32
    }),
]];

fn convert(bytes: &[u8], from: &str, to: &str) -> SqlResult<Vec<u8>> {
    let converter = |name: &str, side: &str| {
        let invalid = || SqlError::invalid_parameter(format!("invalid {side} encoding name \"{name}\""));
        Encoding::named(name).ok_or_else(invalid)?.converter()
    };
    let (from, to) = (converter(from, "source")?, converter(to, "destination")?);
    let mut out = Vec::with_capacity(bytes.len());
    from.decode(bytes, true, &mut out)?;
    to.encode(&mut out, 0)?;
    Ok(out)
}

fn substring(bytes: &[u8], start: i32, len: Option<i32>) -> SqlResult<&[u8]> {
    let start = i64::from(start);
    let end = match len {
        Some(len) if len < 0 => {
            return Err(SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"));
        }
        Some(len) => start + i64::from(len),
        None => i64::MAX,
    };
    let clamp = |at: i64| usize::try_from(at - 1).unwrap_or(0).min(bytes.len());
    let (from, to) = (clamp(start.max(1)), clamp(end.max(1)));
    Ok(&bytes[from..to.max(from)])
}

fn overlay(bytes: &[u8], new: &[u8], start: i32, len: i32) -> SqlResult<Vec<u8>> {
    if start <= 0 {
        return Err(SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let behind = start.checked_add(len).ok_or_else(|| types::numeric::out_of_range("integer"))?;
    Ok([substring(bytes, 1, Some(start - 1))?, new, substring(bytes, behind, None)?].concat())
}

fn position(bytes: &[u8], part: &[u8], mut progress: Progress<'_>) -> SqlResult<i32> {
    if part.is_empty() {
        return Ok(1);
    }
    for (at, window) in bytes.windows(part.len()).enumerate().filter(|(_, window)| window[0] == part[0]) {
        if window == part {
            return Ok(at as i32 + 1);
        }
        progress.advance(1 + part.len() / 32)?;
    }
    Ok(0)
}

fn trim(bytes: &[u8], set: &[u8], left: bool, right: bool) -> Vec<u8> {
    let mut in_set = [false; 256];
    set.iter().for_each(|byte| in_set[usize::from(*byte)] = true);
    let kept = |byte: &u8| !in_set[usize::from(*byte)];
    let from = if left { bytes.iter().position(kept).unwrap_or(bytes.len()) } else { 0 };
    let to = if right { bytes.iter().rposition(kept).map_or(0, |at| at + 1) } else { bytes.len() };
    bytes[from..to.max(from)].to_vec()
}

fn out_of_bounds(at: i64, last: i64) -> SqlError {
    SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, format!("index {at} out of valid range, 0..{last}"))
}

fn byte_at(bytes: &[u8], at: i64) -> SqlResult<usize> {
    usize::try_from(at).ok().filter(|at| *at < bytes.len()).ok_or_else(|| out_of_bounds(at, bytes.len() as i64 - 1))
}

fn bit_at(bytes: &[u8], at: i64) -> SqlResult<(usize, u32)> {
    let byte = usize::try_from(at / 8).ok().filter(|byte| at >= 0 && *byte < bytes.len());
    let byte = byte.ok_or_else(|| out_of_bounds(at, bytes.len() as i64 * 8 - 1))?;
    Ok((byte, (at % 8) as u32))
}

fn unknown_encoding(format: &str) -> SqlError {
    SqlError::invalid_parameter(format!("unrecognized encoding: \"{format}\""))
}

fn encode(bytes: &[u8], format: &str) -> SqlResult<String> {
    let mut out = String::new();
    match format.to_ascii_lowercase().as_str() {
        "hex" => write_hex(&mut out, bytes),
        "escape" => bytes.iter().for_each(|byte| match byte {
            0 | 0x80.. => write_escaped(&mut out, &[*byte]),
            b'\\' => out.push_str("\\\\"),
            _ => out.push(char::from(*byte)),
        }),
        "base64" => encode_base64(&mut out, bytes),
        _ => return Err(unknown_encoding(format)),
    }
    Ok(out)
}

fn decode(text: &str, format: &str) -> SqlResult<Vec<u8>> {
    match format.to_ascii_lowercase().as_str() {
        "hex" => parse_hex(text),
        "escape" => decode_escape(text),
        "base64" => decode_base64(text),
        _ => Err(unknown_encoding(format)),
    }
}

fn decode_escape(text: &str) -> SqlResult<Vec<u8>> {
    // The input form of bytea, in which a leading `\x` has no other meaning.
    match text.strip_prefix("\\x") {
        Some(_) => Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type bytea")),
        None => parse_bytea(text),
    }
}

const BASE64: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Lines have 76 characters, as in RFC 2045.
pub(super) fn encode_base64(out: &mut String, bytes: &[u8]) {
    for (at, group) in bytes.chunks(3).enumerate() {
        let bits = group.iter().fold(0_u32, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - group.len()));
        for place in 0..4 {
            let shown = place <= group.len();
            out.push(if shown { BASE64[(bits >> (18 - 6 * place) & 63) as usize] as char } else { '=' });
        }
        if at % 19 == 18 && group.len() == 3 {
            out.push('\n');
        }
    }
}

pub(super) fn decode_base64(text: &str) -> SqlResult<Vec<u8>> {
    let invalid_end = || {
        SqlError::invalid_parameter("invalid base64 end sequence")
            .with_hint("Input data is missing padding, is truncated, or is otherwise corrupted.")
    };
    let mut out = Vec::with_capacity(text.len() / 4 * 3);
    let (mut bits, mut count, mut padding) = (0_u32, 0, 0);
    for c in text.chars().filter(|c| !matches!(c, ' ' | '\t' | '\n' | '\r')) {
        let value = match c {
            '=' if count >= 2 => {
                padding += 1;
                0
            }
            '=' => {
                return Err(SqlError::invalid_parameter("unexpected \"=\" while decoding base64 sequence"));
            }
            _ if padding > 0 => return Err(invalid_end()),
            _ => u8::try_from(c)
                .ok()
                .and_then(|c| BASE64.iter().position(|have| *have == c))
                .map(|at| at as u32)
                .ok_or_else(|| {
                    SqlError::invalid_parameter(format!("invalid symbol \"{c}\" found while decoding base64 sequence"))
                })?,
        };
        bits = bits << 6 | value;
        count += 1;
        if count == 4 {
            out.extend_from_slice(&bits.to_be_bytes()[1..4 - padding.min(2)]);
            (bits, count) = (0, 0);
        }
    }
    if count != 0 { Err(invalid_end()) } else { Ok(out) }
}
