//! Lexemes as tsvector and tsquery literals write them.

use crate::binary::{Input, insufficient};
use crate::text_search::Rules;
use sqlstate::{SqlError, SqlResult};

pub const BYTES_MAX: usize = 2046;

/// The letters of the weights 0 to 3.
pub const WEIGHT_LETTERS: [char; 4] = ['D', 'C', 'B', 'A'];

pub fn weight_of(letter: char) -> Option<u8> {
    WEIGHT_LETTERS.iter().position(|known| known.eq_ignore_ascii_case(&letter)).map(|weight| weight as u8)
}

/// Reads a quoted lexeme, or a bare one up to a blank, a colon or one of `delimiters`. `None` is a syntax error.
pub(super) fn take(rest: &mut &str, delimiters: &[char], rules: Rules) -> Option<String> {
    interrupt::checkpoint();
    let is_quoted = rest.starts_with('\'');
    let mut chars = rest[usize::from(is_quoted)..].chars();
    let mut lexeme = String::new();
    loop {
        let is_end = |c: char| rules.is_space(c) || delimiters.contains(&c) || c == ':' && !lexeme.is_empty();
        if !is_quoted && chars.clone().next().is_none_or(is_end) {
            break;
        }
        match chars.next()? {
            '\\' => lexeme.push(chars.next()?),
            '\'' if is_quoted && chars.as_str().starts_with('\'') => lexeme.push(chars.next()?),
            '\'' if is_quoted => break,
            c => lexeme.push(c),
        }
    }
    *rest = chars.as_str();
    (!lexeme.is_empty()).then_some(lexeme)
}

/// Reads the decimal digits at the start. The value saturates.
pub(super) fn take_number(rest: &mut &str) -> Option<u32> {
    let digits;
    (digits, *rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    (!digits.is_empty()).then(|| digits.parse().unwrap_or(u32::MAX))
}

pub(super) fn check_length(lexeme: &str) -> SqlResult<()> {
    if lexeme.len() > BYTES_MAX {
        let message = format!("word is too long ({} bytes, max {BYTES_MAX} bytes)", lexeme.len());
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

pub(super) fn write(out: &mut String, lexeme: &str) {
    interrupt::checkpoint();
    out.push('\'');
    for c in lexeme.chars() {
        out.extend(std::iter::repeat_n(c, if matches!(c, '\'' | '\\') { 2 } else { 1 }));
    }
    out.push('\'');
}

pub(super) fn send(out: &mut Vec<u8>, lexeme: &str) {
    out.extend_from_slice(lexeme.as_bytes());
    out.push(0);
}

pub(super) fn receive(input: &mut Input<'_>) -> SqlResult<String> {
    let length = input.0.iter().position(|byte| *byte == 0).ok_or_else(insufficient)?;
    Ok(crate::encoding::utf8_text(&input.bytes(length + 1)?[..length])?.to_owned())
}
