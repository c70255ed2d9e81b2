//! String functions: length, substrings, case and padding. Positions count characters, from 1.

use sqlstate::{SqlError, SqlResult};
use types::io::{char_count, char_end, char_of_byte};
use types::letter_case::{lower_char, lower_under, upper_char, upper_under};
use types::size::reserve_length;
use types::table::StaticMap;
use types::{Collation, Datum};

use super::search;
use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[LENGTHS, PARTS, CASE, PADDING, SEARCH];

const LENGTHS: Table = &[
    scalar!("textlen", |text: &str| char_count(text) as i32),
    scalar!("bpcharlen", |text: &str| char_count(text.trim_end_matches(' ')) as i32),
    scalar!("textoctetlen", |text: &str| text.len() as i32),
    scalar!("bpcharoctetlen", |text: &str| text.len() as i32),
    scalar!("sql1811", |text: &str| text.len() as i32 * 8),
];

const PARTS: Table = &[
    scalar!("text_substr", |text: &str, start: i32, len: i32| substring(text, start, Some(len))),
    scalar!("text_substr_no_len", |text: &str, start: i32| substring(text, start, None)),
    scalar!("text_left", |text: &str, n: i32| {
        let count = if n >= 0 { n as usize } else { char_count(text).saturating_sub(n.unsigned_abs() as usize) };
        &text[..char_end(text, count)]
    }),
    scalar!("text_right", |text: &str, n: i32| {
        let skipped = if n >= 0 { char_count(text).saturating_sub(n as usize) } else { n.unsigned_abs() as usize };
        &text[char_end(text, skipped)..]
    }),
    scalar!("split_part", |call; text: &str, delimiter: &str, field: i32| split_part(call.collation(), text, delimiter, field)),
    scalar!("textoverlay", |text: &str, new: &str, start: i32, len: i32| overlay(text, new, start, len)),
    scalar!("textoverlay_no_len", |text: &str, new: &str, start: i32| overlay(
        text,
        new,
        start,
        char_count(new) as i32
    )),
    // `name[index]`: a name is 64 bytes, padded with zeros.
    scalar!("name_subscript", |name: &str, index: i32| {
        (0..64).contains(&index).then(|| char_of_byte(name.as_bytes().get(index as usize).copied().unwrap_or(0)))
    }),
    scalar!("text_reverse", |text: &str| text.chars().rev().collect::<String>()),
];

const CASE: Table = &[
    scalar!("lower", |call; text: &str| lower_under(call.collation(), text)),
    scalar!("upper", |call; text: &str| upper_under(call.collation(), text)),
    scalar!("initcap", |call; text: &str| match call.collation() {
        collation if collation.has_full_case_mapping() => title_case(collation, text),
        collation => initcap(text, collation.is_ascii()),
    }),
    // The same under the collation "C".
    scalar!("lower_ascii", |text: &str| text.to_ascii_lowercase()),
    scalar!("upper_ascii", |text: &str| text.to_ascii_uppercase()),
    scalar!("initcap_ascii", |text: &str| initcap(text, true)),
];

const PADDING: Table = &[
    scalar!("lpad", |text: &str, len: i32, fill: &str| pad(text, len, fill, true)),
    scalar!("rpad", |text: &str, len: i32, fill: &str| pad(text, len, fill, false)),
    scalar!("sql879", |text: &str, len: i32| pad(text, len, " ", true)),
    scalar!("sql880", |text: &str, len: i32| pad(text, len, " ", false)),
    scalar!("btrim", |text: &str, set: &str| text.trim_matches(member_of(set))),
    scalar!("ltrim", |text: &str, set: &str| text.trim_start_matches(member_of(set))),
    scalar!("rtrim", |text: &str, set: &str| text.trim_end_matches(member_of(set))),
    scalar!("btrim1", |text: &str| text.trim_matches(' ')),
    scalar!("ltrim1", |text: &str| text.trim_start_matches(' ')),
    scalar!("rtrim1", |text: &str| text.trim_end_matches(' ')),
    scalar!("repeat", |text: &str, n: i32| repeat(text, n)),
];

const SEARCH: Table = &[
    scalar!("textpos", |call; text: &str, part: &str| {
        search::find(call.collation(), text, part).map_or(0, |found| char_count(&text[..found.start]) as i32 + 1)
    }),
    scalar!("text_starts_with", |text: &str, prefix: &str| text.starts_with(prefix)),
    scalar!("replace_text", |call; text: &str, from: &str, to: &str| {
        if from.is_empty() {
            return Ok(Datum::text(text));
        }
        let pieces = || search::split(call.collation(), text, from);
        let grown = (pieces().count() - 1).saturating_mul(to.len());
        reserve_length(text.len().saturating_add(grown))?;
        pieces().flat_map(|piece| [to, piece]).skip(1).collect::<String>()
    }),
    scalar!("translate", |text: &str, from: &str, to: &str| translate(text, from, to)),
    scalar!("ascii", |text: &str| text.chars().next().map_or(0, |c| c as i32)),
    scalar!("chr", |code: i32| chr(code)),
    scalar!("unistr", |text: &str| unistr(text)),
];

/// Positions before the first character count towards the length.
fn substring(text: &str, start: i32, len: Option<i32>) -> SqlResult<&str> {
    let start = i64::from(start);
    let end = match len {
        Some(len) if len < 0 => {
            return Err(SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"));
        }
        Some(len) => start + i64::from(len),
        None => i64::MAX,
    };
    let first = start.max(1);
    if end <= first {
        return Ok("");
    }
    let rest = &text[char_end(text, (first - 1) as usize)..];
    let wanted = usize::try_from(end - first).unwrap_or(usize::MAX);
    Ok(&rest[..char_end(rest, wanted)])
}

fn split_part<'a>(collation: Collation, text: &'a str, delimiter: &str, field: i32) -> SqlResult<&'a str> {
    if field == 0 {
        return Err(SqlError::invalid_parameter("field position must not be zero"));
    }
    let at = field.unsigned_abs() as usize - 1;
    if delimiter.is_empty() {
        return Ok(if at == 0 { text } else { "" });
    }
    // Delimiters that overlap are found from the left, also for a field counted from the right.
    let fields = || search::split(collation, text, delimiter);
    let at = if field > 0 { Some(at) } else { fields().count().checked_sub(at + 1) };
    Ok(at.and_then(|at| fields().nth(at)).unwrap_or(""))
}

fn overlay(text: &str, new: &str, start: i32, len: i32) -> SqlResult<String> {
    if start <= 0 {
        return Err(SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let behind = start.checked_add(len).ok_or_else(|| types::numeric::out_of_range("integer"))?;
    let head = substring(text, 1, Some(start - 1))?;
    let tail = substring(text, behind, None)?;
    reserve_length(head.len() + new.len() + tail.len())?;
    Ok([head, new, tail].concat())
}

/// A set of characters with a membership test that does not scan the set's text.
fn member_of(set: &str) -> impl Fn(char) -> bool {
    let mut members: Vec<char> = set.chars().collect();
    members.sort_unstable();
    move |c| members.binary_search(&c).is_ok()
}

fn pad(text: &str, len: i32, fill: &str, left: bool) -> SqlResult<String> {
    let len = usize::try_from(len).unwrap_or(0);
    let have = char_count(text);
    if have >= len || fill.is_empty() {
        return Ok(text[..char_end(text, len)].to_owned());
    }
    reserve_length(text.len() + (len - have).saturating_mul(fill.len()) / char_count(fill))?;
    let padding = fill.chars().cycle().take(len - have).inspect(|_| interrupt::advance(4));
    Ok(if left { padding.chain(text.chars()).collect() } else { text.chars().chain(padding).collect() })
}

fn repeat(text: &str, n: i32) -> SqlResult<String> {
    let n = usize::try_from(n).unwrap_or(0);
    reserve_length(text.len().saturating_mul(n))?;
    Ok(text.repeat(n))
}

/// Characters of `from` without a counterpart in `to` are removed.
fn translate(text: &str, from: &str, to: &str) -> String {
    let (mut partners, mut replacements) = (StaticMap::default(), to.chars());
    for c in from.chars() {
        partners.entry(c).or_insert(replacements.next());
    }
    text.chars().filter_map(|c| partners.get(&c).copied().unwrap_or(Some(c))).collect()
}

fn chr(code: i32) -> SqlResult<String> {
    match code {
        0 => Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "null character not permitted")),
        ..0 => Err(SqlError::invalid_parameter("character number must be positive")),
        0x11_0000.. => Err(SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("requested character too large for encoding: {code}"),
        )),
        _ => match char::from_u32(code as u32) {
            Some(c) => Ok(c.to_string()),
            None => Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                format!("requested character not valid for encoding: {code}"),
            )),
        },
    }
}

/// `\XXXX`, `\+XXXXXX`, `\uXXXX` and `\UXXXXXXXX`.
fn unistr(text: &str) -> SqlResult<String> {
    let invalid = || {
        SqlError::new(sqlstate::SYNTAX_ERROR, "invalid Unicode escape")
            .with_hint("Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.")
    };
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    let mut high: Option<u32> = None;
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        if c != '\\' {
            if high.is_some() {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid Unicode surrogate pair"));
            }
            out.push(c);
            continue;
        }
        if let Some(after) = rest.strip_prefix('\\') {
            out.push('\\');
            rest = after;
            continue;
        }
        let (prefix, digits) = match rest.as_bytes().first() {
            Some(b'+') => (1, 6),
            Some(b'u') => (1, 4),
            Some(b'U') => (1, 8),
            _ => (0, 4),
        };
        let code = rest
            .get(prefix..prefix + digits)
            .filter(|digits| !digits.starts_with('+'))
            .and_then(|digits| u32::from_str_radix(digits, 16).ok())
            .ok_or_else(invalid)?;
        rest = &rest[prefix + digits..];
        match (high.take(), code) {
            (None, 0xd800..=0xdbff) => high = Some(code),
            (Some(high), 0xdc00..=0xdfff) => {
                out.extend(char::from_u32(0x10000 + ((high - 0xd800) << 10) + code - 0xdc00))
            }
            (Some(_), _) | (None, 0xdc00..=0xdfff) => {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid Unicode surrogate pair"));
            }
            (None, _) => out.push(
                char::from_u32(code)
                    .filter(|c| *c != '\0')
                    .ok_or_else(|| SqlError::invalid_parameter(format!("invalid Unicode code point: {code:04X}")))?,
            ),
        }
    }
    if high.is_some() { Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid Unicode surrogate pair")) } else { Ok(out) }
}

/// Capitalises each run of letters and digits. With `ascii_only`, as in the collation "C", other characters are neither.
fn initcap(text: &str, ascii_only: bool) -> String {
    let mut in_word = false;
    let map = |c: char| {
        let is_known = c.is_ascii() || !ascii_only;
        match std::mem::replace(&mut in_word, is_known && types::regular::is_alphanumeric(c)) {
            _ if !is_known => c,
            true => lower_char(c),
            false => upper_char(c),
        }
    };
    text.chars().map(map).collect()
}

/// `initcap` with Unicode's full title case. ICU's words also include underscores, and apostrophes and periods between letters.
fn title_case(collation: Collation, text: &str) -> String {
    let is_in_word = |at: usize, c: char| match c {
        '_' => collation.is_icu(),
        '\'' | '’' | '.' if collation.is_icu() => {
            text[..at].ends_with(char::is_alphabetic) && text[at + c.len_utf8()..].starts_with(char::is_alphabetic)
        }
        _ => c.is_alphanumeric(),
    };
    let (mut out, mut characters) = (String::with_capacity(text.len()), text.char_indices().peekable());
    while let Some((start, first)) = characters.next() {
        if !first.is_alphanumeric() {
            out.push(first);
            continue;
        }
        while characters.next_if(|(at, c)| is_in_word(*at, *c)).is_some() {}
        let end = characters.peek().map_or(text.len(), |(at, _)| *at);
        // These digraphs have a title case of their own.
        let capital = match first {
            'Ǆ'..='ǆ' => "ǅ".to_owned(),
            'Ǉ'..='ǉ' => "ǈ".to_owned(),
            'Ǌ'..='ǌ' => "ǋ".to_owned(),
            'Ǳ'..='ǳ' => "ǲ".to_owned(),
            _ => upper_under(collation, first.encode_utf8(&mut [0; 4])),
        };
        let (head, tail) = capital.split_at(char_end(&capital, 1));
        out.push_str(head);
        out.push_str(&lower_under(collation, &[tail, &text[start + first.len_utf8()..end]].concat()));
    }
    out
}
