//! The literal characters of a template.

/// Reads the literal at the start of `rest`: a text in double quotes, or one character. Reports each character with
/// whether it was quoted, and returns the remainder.
///
/// Within quotes a backslash escapes any character; outside, it escapes only a quote.
pub(super) fn take<'a>(rest: &'a str, mut give: impl FnMut(&'a str, bool)) -> &'a str {
    let Some(mut quoted) = rest.strip_prefix('"') else {
        let rest = if rest.starts_with("\\\"") { &rest[1..] } else { rest };
        let (character, after) = split_first(rest);
        give(character, false);
        return after;
    };
    while !quoted.is_empty() {
        if let Some(after) = quoted.strip_prefix('"') {
            return after;
        }
        if quoted.starts_with('\\') && quoted.len() > 1 {
            quoted = &quoted[1..];
        }
        let (character, after) = split_first(quoted);
        give(character, true);
        quoted = after;
    }
    quoted
}

/// The first character and the rest.
pub(super) fn split_first(text: &str) -> (&str, &str) {
    text.split_at(text.chars().next().map_or(0, char::len_utf8))
}

/// C's `isspace` in the C locale.
pub(super) fn is_space(byte: u8) -> bool {
    byte == b' ' || (9..=13).contains(&byte)
}
