//! The quoting of fields that row literals and range literals share.

/// C's `isspace`.
pub(crate) fn is_blank(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

/// Reads up to the next of `delimiters` outside quotes. The outer `None` is an unexpected end; the inner one is an empty field.
pub(crate) fn take_field(rest: &mut &str, delimiters: &[char]) -> Option<Option<String>> {
    interrupt::checkpoint();
    if rest.starts_with(delimiters) {
        return Some(None);
    }
    let (mut field, mut in_quotes, mut chars) = (String::new(), false, rest.chars());
    while in_quotes || !chars.as_str().starts_with(delimiters) {
        match chars.next()? {
            '\\' => field.push(chars.next()?),
            '"' if in_quotes && chars.as_str().starts_with('"') => field.push(chars.next()?),
            '"' => in_quotes = !in_quotes,
            c => field.push(c),
        }
    }
    *rest = chars.as_str();
    Some(Some(field))
}

/// Appends a field, in quotes if it is empty or contains a blank, a quote, a backslash or one of `special`.
pub(crate) fn write_field(out: &mut String, text: &str, special: &[char]) {
    if !text.is_empty() && !text.contains(|c| matches!(c, '"' | '\\') || special.contains(&c) || is_blank(c)) {
        return out.push_str(text);
    }
    out.push('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            interrupt::advance(16);
            out.push(c);
        }
        out.push(c);
    }
    out.push('"');
}
