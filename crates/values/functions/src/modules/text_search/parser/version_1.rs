//! The parser of the databases that release 0.2.0 or an earlier one has created. It must not change.
//!
//! It differs from PostgreSQL's in unusual paths, tags and entities, and reads the contents of scripts and style sheets as text.

use super::{Kind, Token, address, classify, digits, extend, labels, number, protocol, push_parts, run};

/// The longest text that one token can span. It also bounds the lookahead, which keeps parsing linear.
const LOOKAHEAD_BYTES: usize = 4096;

pub(super) fn tokenize(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut rest = text;
    // If a run of labels does not begin an address, no later part of it does. Each run is therefore scanned only once.
    let mut scanned_to = 0;
    while !rest.is_empty() {
        interrupt::checkpoint();
        let follows_compound =
            tokens.last().is_some_and(|last: &Token| matches!(last.kind, Kind::NumPart | Kind::Part | Kind::AsciiPart));
        let (window, offset) = (&rest[..rest.floor_char_boundary(LOOKAHEAD_BYTES)], text.len() - rest.len());
        let mut found = protocol(window);
        if found.is_none() && offset >= scanned_to {
            found = address(window);
            scanned_to = offset + found.map_or_else(|| labels(window), |(_, length)| length);
        }
        let (kind, length) = match found.or_else(|| recognize(window)) {
            // The hyphen in `a-b-1` is not a sign.
            Some(_) if follows_compound && rest.starts_with('-') => (Kind::Blank, 1),
            Some(found) => found,
            None => (Kind::Blank, blank(rest)),
        };
        let token = Token { kind, text: &rest[..length] };
        rest = &rest[length..];
        tokens.push(token);
        if kind.has_parts() {
            push_parts(&mut tokens, token);
        }
    }
    tokens
}

/// The kind and the length of the token at the start of `text`, which is not an address; `None` for a blank.
fn recognize(text: &str) -> Option<(Kind, usize)> {
    let kinded = |kind, length: Option<usize>| length.map(|length| (kind, length));
    match text.chars().next()? {
        '<' => kinded(Kind::Tag, tag(text)),
        '&' => kinded(Kind::Entity, entity(text)),
        '/' | '~' | '.' => kinded(Kind::File, path(text, usize::from(text.starts_with('~')))),
        '+' | '-' => number(text).filter(|(kind, _)| *kind != Kind::Version),
        c if is_word_char(c) => word_or_number(text),
        _ => None,
    }
}

/// Letters, digits, and the combining marks that belong to a letter.
fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || !c.is_ascii() && unicode_normalization::char::is_combining_mark(c)
}

/// At least one character, and all that follow and cannot begin a token.
fn blank(text: &str) -> usize {
    let first = text.chars().next().map_or(0, char::len_utf8);
    first + run(&text[first..], |c| !is_word_char(c) && !"<-+&/".contains(c))
}

fn tag(text: &str) -> Option<usize> {
    if text.starts_with("<!--") {
        return text.find("-->").map(|end| end + 3);
    }
    let name = text[1..].strip_prefix(['/', '!', '?']).unwrap_or(&text[1..]);
    if !name.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, ':' | '_')) {
        return None;
    }
    let mut quote = None;
    for (offset, c) in name.char_indices() {
        match c {
            _ if quote.is_some() => quote = quote.filter(|open| *open != c),
            '"' | '\'' => quote = Some(c),
            '>' => return Some(text.len() - name.len() + offset + 1),
            _ if c.is_alphanumeric() || c.is_whitespace() || "=-_#/:.&?%~".contains(c) => {}
            _ => return None,
        }
    }
    None
}

fn entity(text: &str) -> Option<usize> {
    let name = text[1..].strip_prefix('#').unwrap_or(&text[1..]);
    let length = run(name, |c| c.is_ascii_alphanumeric() || ":_.-".contains(c));
    (length > 0 && name[length..].starts_with(';')).then(|| text.len() - name.len() + length + 1)
}

/// Names that are joined by slashes and dots, after the first `start` bytes.
fn path(text: &str, start: usize) -> Option<usize> {
    let name = |text: &str| {
        if text.starts_with('-') { 0 } else { run(text, |c| c.is_ascii_alphanumeric() || "_-".contains(c)) }
    };
    let step = |text: &str| {
        let lead = ["../", "./", ".", "~"].iter().find(|lead| text.starts_with(**lead)).map_or(0, |lead| lead.len());
        Some(name(&text[lead..])).filter(|length| *length > 0).map_or(0, |length| lead + length)
    };
    let mut end = if text.starts_with('.') {
        ["../", "./"].iter().find(|lead| text.starts_with(**lead))?.len() - 1
    } else {
        start + name(&text[start..]) * usize::from(start > 0)
    };
    let first = end;
    loop {
        let next = extend(text, extend(text, end, &['/'], step), &['.'], name);
        if next == end {
            return (end > first).then_some(end);
        }
        end = next;
    }
}

fn word_or_number(text: &str) -> Option<(Kind, usize)> {
    let first = run(text, is_word_char);
    match number(text) {
        // Digits that a letter or a path follows begin a word.
        Some((Kind::Uint, length))
            if length < first || text[length..].starts_with('/') && path(text, length).is_some() => {}
        Some(number) => return Some(number),
        None => {}
    }
    if text[..first].is_ascii()
        && text[first..].starts_with(['/', '.'])
        && let Some(length) = path(text, first)
    {
        return Some((Kind::File, length));
    }
    let part = |text: &str| Some(run(text, is_word_char)).filter(|length| *length > digits(text)).unwrap_or(0);
    let end = extend(text, first, &['-'], part);
    let kinds = if end > first {
        [Kind::AsciiCompound, Kind::Compound, Kind::NumCompound]
    } else {
        [Kind::AsciiWord, Kind::Word, Kind::NumWord]
    };
    Some((classify(&text[..end], kinds), end))
}
