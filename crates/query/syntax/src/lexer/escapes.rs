//! Decodes the escape sequences of `E'…'`, `U&'…'` and `U&"…"`.

use super::{continuation, quoted_end, syntax_error};
use crate::{SyntaxError, SyntaxResult};

/// Backslash escapes of `E'…'`.
pub(super) fn unescape(text: &str, at: u32, source: &str) -> SyntaxResult<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    let mut high: Option<u32> = None;
    while let Some(c) = chars.next() {
        if c == '\'' {
            chars.next_if_eq(&'\'');
            out.push(b'\'');
            continue;
        }
        if c != '\\' {
            push_char(&mut out, c);
            continue;
        }
        match chars.next() {
            Some('b') => out.push(8),
            Some('f') => out.push(12),
            Some('n') => out.push(b'\n'),
            Some('r') => out.push(b'\r'),
            Some('t') => out.push(b'\t'),
            Some('v') => out.push(11),
            Some(digit @ '0'..='7') => {
                let mut value = digit as u32 - '0' as u32;
                for _ in 0..2 {
                    let Some(next) = chars.next_if(|c| ('0'..='7').contains(c)) else { break };
                    value = value * 8 + (next as u32 - '0' as u32);
                }
                out.push(value as u8);
            }
            Some('x') if chars.peek().is_some_and(char::is_ascii_hexdigit) => {
                out.push(hex_digits(&mut chars, 2).1 as u8);
            }
            Some(letter @ ('u' | 'U')) => {
                let wanted = if letter == 'u' { 4 } else { 8 };
                let (found, value) = hex_digits(&mut chars, wanted);
                if found < wanted {
                    let mut error = SyntaxError::new(sqlstate::INVALID_ESCAPE_SEQUENCE, "invalid Unicode escape")
                        .at(Some(crate::position(source, at)));
                    error = error.with_hint("Unicode escapes must be \\uXXXX or \\UXXXXXXXX.");
                    return Err(error);
                }
                push_code_point(&mut out, &mut high, value, at, source)?;
            }
            Some(other) => push_char(&mut out, other),
            None => {}
        }
    }
    finish(out, high, at, source)
}

fn hex_digits(chars: &mut std::iter::Peekable<std::str::Chars<'_>>, wanted: usize) -> (usize, u32) {
    let (mut found, mut value) = (0, 0u32);
    while found < wanted {
        let Some(digit) = chars.next_if(char::is_ascii_hexdigit) else { break };
        value = value << 4 | digit.to_digit(16).unwrap_or(0);
        found += 1;
    }
    (found, value)
}

fn push_char(out: &mut Vec<u8>, c: char) {
    out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
}

/// Joins surrogate pairs, as PostgreSQL does.
fn push_code_point(out: &mut Vec<u8>, high: &mut Option<u32>, value: u32, at: u32, source: &str) -> SyntaxResult<()> {
    match (high.take(), value) {
        (None, 0xd800..=0xdbff) => *high = Some(value),
        (Some(first), 0xdc00..=0xdfff) => {
            let value = 0x10000 + ((first & 0x3ff) << 10) + (value & 0x3ff);
            push_char(out, char::from_u32(value).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        (None, value) if value != 0 && char::from_u32(value).is_some() => {
            push_char(out, char::from_u32(value).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        (Some(_), _) | (None, 0xdc00..=0xdfff) => {
            return Err(syntax_error("invalid Unicode surrogate pair", at, source));
        }
        _ => return Err(syntax_error("invalid Unicode escape value", at, source)),
    }
    Ok(())
}

fn finish(out: Vec<u8>, high: Option<u32>, at: u32, source: &str) -> SyntaxResult<String> {
    if high.is_some() {
        return Err(syntax_error("invalid Unicode surrogate pair", at, source));
    }
    if out.contains(&0) {
        return Err(SyntaxError::new(
            sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
            "invalid byte sequence for encoding \"UTF8\": 0x00",
        ));
    }
    String::from_utf8(out).map_err(|error| {
        let bad = error.as_bytes().get(error.utf8_error().valid_up_to()).copied().unwrap_or(0);
        SyntaxError::new(
            sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
            format!("invalid byte sequence for encoding \"UTF8\": 0x{bad:02x}"),
        )
    })
}

/// The inside of `U&'…' UESCAPE 'c'` and its escape character.
pub(super) fn unicode_parts(text: &str, quote: char) -> (String, char) {
    let body = &text[2..];
    let (mut inside, mut start) = (String::new(), 1);
    let end = loop {
        let end = quoted_end(body.as_bytes(), start, quote as u8, false).unwrap_or(body.len());
        inside.push_str(&body[start..end - 1]);
        let Some(gap) = continuation(&body.as_bytes()[end..]) else { break end };
        start = end + gap + 1;
    };
    let tail = body[end..].trim_end();
    let escape = match tail.strip_suffix('\'').and_then(|rest| rest.chars().last()) {
        Some(escape) if tail.to_ascii_lowercase().contains("uescape") => escape,
        _ => '\\',
    };
    (inside, escape)
}

pub(super) fn unicode_unescape(text: &str, escape: char, at: u32, source: &str) -> SyntaxResult<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    let mut high = None;
    while let Some(c) = chars.next() {
        if c != escape {
            push_char(&mut out, c);
            continue;
        }
        if chars.next_if_eq(&escape).is_some() {
            push_char(&mut out, escape);
            continue;
        }
        let wanted = if chars.next_if_eq(&'+').is_some() { 6 } else { 4 };
        let (found, value) = hex_digits(&mut chars, wanted);
        if found < wanted {
            return Err(syntax_error("invalid Unicode escape", at, source)
                .with_hint("Unicode escapes must be \\XXXX or \\+XXXXXX."));
        }
        push_code_point(&mut out, &mut high, value, at, source)?;
    }
    finish(out, high, at, source)
}
