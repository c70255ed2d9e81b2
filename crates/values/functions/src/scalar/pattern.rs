//! LIKE, ILIKE, and the translation of SIMILAR TO into a regular expression.

use std::borrow::Cow;

use sqlstate::{SqlError, SqlResult};
use types::EvalContext;
use types::cancel::Progress;
use types::letter_case::lower_under;

use super::search::{self, Piece};
use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("textlike", |call; text: &str, pattern: &str| text_like(call, text, pattern)),
    scalar!("textnlike", |call; text: &str, pattern: &str| !text_like(call, text, pattern)?),
    scalar!("namelike", |call; text: &str, pattern: &str| text_like(call, text, pattern)),
    scalar!("namenlike", |call; text: &str, pattern: &str| !text_like(call, text, pattern)?),
    scalar!("texticlike", |call; text: &str, pattern: &str| ilike(call, text, pattern)),
    scalar!("texticnlike", |call; text: &str, pattern: &str| !ilike(call, text, pattern)?),
    scalar!("nameiclike", |call; text: &str, pattern: &str| ilike(call, text, pattern)),
    scalar!("nameicnlike", |call; text: &str, pattern: &str| !ilike(call, text, pattern)?),
    scalar!("bytealike", |call; bytes: &[u8], pattern: &[u8]| like(call.ctx, bytes, pattern, false)),
    scalar!("byteanlike", |call; bytes: &[u8], pattern: &[u8]| !like(call.ctx, bytes, pattern, false)?),
    scalar!("like_escape_bytea", |pattern: &[u8], escape: &[u8]| {
        // Each byte is taken as the character of the same number.
        let widened = |bytes: &[u8]| bytes.iter().map(|byte| char::from(*byte)).collect::<String>();
        with_backslashes(&widened(pattern), &widened(escape))?.chars().map(|c| c as u8).collect::<Vec<u8>>()
    }),
    scalar!("like_escape", |pattern: &str, escape: &str| with_backslashes(pattern, escape).map(Cow::into_owned)),
    scalar!("similar_to_escape_2", |pattern: &str, escape: &str| similar(pattern, escape)),
    scalar!("similar_to_escape_1", |pattern: &str| similar(pattern, "\\")),
    scalar!("similar_escape", |pattern: Option<&str>, escape: Option<&str>| match pattern {
        Some(pattern) => similar(pattern, escape.unwrap_or("\\")).map(Some),
        None => Ok(None),
    }),
]];

fn text_like(call: &Call<'_>, text: &str, pattern: &str) -> SqlResult<bool> {
    match call.collation() {
        collation if collation.is_deterministic() => like(call.ctx, text.as_bytes(), pattern.as_bytes(), true),
        collation => Ok(search::like(collation, text, &pieces(pattern)?)),
    }
}

fn pieces(pattern: &str) -> SqlResult<Vec<Piece>> {
    let (mut pieces, mut characters) = (Vec::new(), pattern.chars());
    while let Some(character) = characters.next() {
        match character {
            '%' => pieces.push(Piece::AnyText),
            '_' => pieces.push(Piece::AnyCharacter),
            _ => {
                let literal =
                    if character == '\\' { characters.next().ok_or_else(ends_with_escape)? } else { character };
                match pieces.last_mut() {
                    Some(Piece::Literal(text)) => text.push(literal),
                    _ => pieces.push(Piece::Literal(literal.into())),
                }
            }
        }
    }
    Ok(pieces)
}

fn ends_with_escape() -> SqlError {
    SqlError::new(sqlstate::INVALID_ESCAPE_SEQUENCE, "LIKE pattern must not end with escape character")
}

fn ilike(call: &Call<'_>, text: &str, pattern: &str) -> SqlResult<bool> {
    let collation = call.collation();
    text_like(call, &lower_under(collation, text), &lower_under(collation, pattern))
}

/// `%` matches any text, `_` any character, and `\` escapes the next one. On a mismatch, only the last `%` needs to
/// backtrack.
fn like(ctx: &EvalContext<'_>, text: &[u8], pattern: &[u8], utf8: bool) -> SqlResult<bool> {
    let width = |at: usize| match text[at] {
        0xc0..=0xdf if utf8 => 2,
        0xe0..=0xef if utf8 => 3,
        0xf0..=0xff if utf8 => 4,
        _ => 1,
    };
    let (mut at, mut place) = (0, 0);
    let mut retry: Option<(usize, usize)> = None;
    let mut progress = Progress::new(ctx);
    loop {
        let matched = match pattern.get(place) {
            None if at == text.len() => return Ok(true),
            None => false,
            Some(b'%') => {
                place += 1;
                if place == pattern.len() {
                    return Ok(true);
                }
                retry = Some((at, place));
                continue;
            }
            Some(_) if at == text.len() => return Ok(false),
            Some(b'_') => {
                at += width(at);
                place += 1;
                true
            }
            Some(literal) => {
                let (literal, taken) = match literal {
                    b'\\' => (pattern.get(place + 1).ok_or_else(ends_with_escape)?, 2),
                    _ => (literal, 1),
                };
                let same = text.get(at) == Some(literal);
                if same {
                    at += 1;
                    place += taken;
                }
                same
            }
        };
        if matched {
            continue;
        }
        match retry {
            Some((from, after)) if from < text.len() => {
                progress.advance(at - from + 1)?;
                let next = (from + width(from)).min(text.len());
                retry = Some((next, after));
                (at, place) = (next, after);
            }
            _ => return Ok(false),
        }
        if at > text.len() {
            return Ok(false);
        }
    }
}

fn escape_char(escape: &str) -> SqlResult<Option<char>> {
    let mut chars = escape.chars();
    match (chars.next(), chars.next()) {
        (first, None) => Ok(first),
        _ => Err(SqlError::new(sqlstate::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
            .with_hint("Escape string must be empty or one character.")),
    }
}

/// A LIKE pattern with another escape character, rewritten for the backslash.
fn with_backslashes<'a>(pattern: &'a str, escape: &str) -> SqlResult<Cow<'a, str>> {
    let escape = escape_char(escape)?;
    if escape == Some('\\') {
        return Ok(Cow::Borrowed(pattern));
    }
    let mut out = String::with_capacity(pattern.len() + 8);
    let mut after_escape = false;
    for c in pattern.chars() {
        if Some(c) == escape && !after_escape {
            out.push('\\');
            after_escape = true;
        } else {
            if c == '\\' && !after_escape {
                out.push('\\');
            }
            out.push(c);
            after_escape = false;
        }
    }
    Ok(Cow::Owned(out))
}

/// SQL's pattern as a regular expression that must match the whole text. Two escaped double quotes divide
/// it into three parts, of which `substring` gives the middle one.
pub(super) fn similar(pattern: &str, escape: &str) -> SqlResult<String> {
    let escape = escape_char(escape)?;
    let mut out = String::from("^(?:");
    let (mut after_escape, mut quotes) = (false, 0);
    // Brackets nest, as in `[[:alpha:]]`. `bracket` is where the outermost one opened in `out`.
    let (mut depth, mut bracket) = (0, 0);
    for c in pattern.chars() {
        if after_escape {
            if c == '"' && depth == 0 {
                match quotes {
                    // The first part is non-greedy, so that the middle part takes priority.
                    0 => out.push_str("){1,1}?("),
                    1 => out.push_str("){1,1}(?:"),
                    _ => {
                        return Err(SqlError::new(
                            sqlstate::INVALID_USE_OF_ESCAPE_CHARACTER,
                            "SQL regular expression may not contain more than two escape-double-quote separators",
                        ));
                    }
                }
                quotes += 1;
            } else {
                // Regular expression escapes such as \\d are allowed too.
                out.push('\\');
                out.push(c);
            }
            after_escape = false;
        } else if Some(c) == escape {
            after_escape = true;
        } else if depth > 0 {
            match c {
                '\\' => out.push('\\'),
                '[' => depth += 1,
                ']' if !matches!(&out[bracket..], "[" | "[^") => depth -= 1,
                _ => {}
            }
            out.push(c);
        } else {
            match c {
                '[' => {
                    (depth, bracket) = (1, out.len());
                    out.push('[');
                }
                '%' => out.push_str(".*"),
                '_' => out.push('.'),
                '(' => out.push_str("(?:"),
                '\\' | '.' | '^' | '$' => {
                    out.push('\\');
                    out.push(c);
                }
                _ => out.push(c),
            }
        }
    }
    out.push_str(")$");
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match() {
        let like = |text: &[u8], pattern: &[u8], utf8| like(&EvalContext::detached(), text, pattern, utf8);
        for (text, pattern, expected) in [
            ("hello", "h%o", true),
            ("hello", "h_llo", true),
            ("hello", "h_lo", false),
            ("hello", "%", true),
            ("", "%", true),
            ("", "_", false),
            ("häh", "h_h", true),
            ("a%c", "a\\%c", true),
            ("abc", "a\\%c", false),
            ("aaab", "%aab", true),
            ("abcabcd", "%abc%d", true),
            ("abcabc", "%abcd%", false),
            ("ä", "_", true),
            ("ab", "a%b%", true),
        ] {
            assert_eq!(like(text.as_bytes(), pattern.as_bytes(), true).unwrap(), expected, "{text} {pattern}");
        }
        assert!(!like(b"a", b"a\\", true).unwrap());
        assert!(like(b"ab", b"a\\", true).is_err());
        let many = "a".repeat(2000);
        assert!(!like(many.as_bytes(), b"%a%a%a%a%a%a%a%a%a%a%b", true).unwrap());
        assert_eq!(with_backslashes("10#%\\", "#").unwrap(), "10\\%\\\\");
        assert_eq!(similar("a%_b(c|d)", "\\").unwrap(), "^(?:a.*.b(?:c|d))$");
    }
}
