//! The parser that gives PostgreSQL's tokens.

use types::regular::is_alphanumeric;
use unicode_normalization::char::is_combining_mark;

use super::{Kind, Token, address, classify, digits, extend, host, labels, number, protocol, push_parts, run};

pub(super) fn tokenize(text: &str) -> Vec<Token<'_>> {
    let (mut tokens, mut parser) = (Vec::new(), Parser { rest: text, is_in_code: false, unscanned: text.len() });
    while !parser.rest.is_empty() {
        interrupt::checkpoint();
        let follows_compound =
            tokens.last().is_some_and(|last: &Token| matches!(last.kind, Kind::NumPart | Kind::Part | Kind::AsciiPart));
        let (kind, length) = match parser.rest.strip_prefix('-') {
            // The hyphen in `a-b-1` is not a sign.
            Some(next) if follows_compound && next.starts_with(is_word_char) => (Kind::Blank, 1),
            _ => parser.recognize().unwrap_or_else(|| (Kind::Blank, parser.blank())),
        };
        let token = Token { kind, text: &parser.rest[..length] };
        parser.rest = &parser.rest[length..];
        tokens.push(token);
        if kind.has_parts() {
            push_parts(&mut tokens, token);
        }
    }
    tokens
}

struct Parser<'a> {
    rest: &'a str,
    /// Within `<script>` or `<style>`, everything but a tag is blank.
    is_in_code: bool,
    /// The length of the end of the text in which an address may still begin.
    unscanned: usize,
}

impl Parser<'_> {
    /// The kind and the length of the next token; `None` for a blank.
    fn recognize(&mut self) -> Option<(Kind, usize)> {
        let text = self.rest;
        match text.chars().next()? {
            '<' => Some((Kind::Tag, self.tag()?)),
            _ if self.is_in_code => None,
            '&' => Some((Kind::Entity, entity(text)?)),
            '/' | '~' | '.' => Some((Kind::File, path(text, PathState::Start)?)),
            '+' | '-' => number(text).filter(|(kind, _)| *kind != Kind::Version),
            _ if is_scientific(text) => number(text),
            c if is_alphanumeric(c) => protocol(text).or_else(|| self.address()).or_else(|| Some(word_or_number(text))),
            _ => None,
        }
    }

    /// If a run of labels does not begin an address, no later part of it does. Each run is therefore scanned only once.
    fn address(&mut self) -> Option<(Kind, usize)> {
        if self.rest.len() > self.unscanned {
            return None;
        }
        let (local, after) = self.rest.split_at(labels(self.rest));
        // Without a valid domain after it, the local part may still be a host.
        let found = address(if after.strip_prefix('@').is_some_and(is_scientific) { local } else { self.rest });
        self.unscanned = self.rest.len() - found.map_or(local.len(), |(_, length)| length);
        found
    }

    /// At least one character, and all that follow and cannot begin a token.
    fn blank(&self) -> usize {
        let first = self.rest.chars().next().map_or(0, char::len_utf8);
        let is_blank = |c| c != '<' && (self.is_in_code || !is_alphanumeric(c) && !"-+&/".contains(c));
        first + run(&self.rest[first..], is_blank)
    }

    fn tag(&mut self) -> Option<usize> {
        let text = self.rest;
        if let Some(comment) = text.strip_prefix("<!--") {
            let end = comment.find("-->");
            interrupt::advance(end.unwrap_or(comment.len()));
            return Some("<!--".len() + end? + "-->".len());
        }
        let end = match text.as_bytes() {
            [_, b'!', b'D' | b'd', ..] | [_, b'?', b'x', ..] => return tag_end(text, 3),
            [_, b'/', b'A'..=b'Z' | b'a'..=b'z', ..] => 2 + xml_name(&text[2..])?,
            _ => 1 + xml_name(&text[1..])?,
        };
        if !text[end..].starts_with(|c| c == '>' || is_space(c)) {
            return text[end..].starts_with("/>").then_some(end + 2);
        }
        // The name takes effect even if the rest of the tag is malformed.
        let name = text[1..end].trim_start_matches('/');
        if name.eq_ignore_ascii_case("script") || name.eq_ignore_ascii_case("style") {
            self.is_in_code = !text.starts_with("</");
        }
        tag_end(text, end)
    }
}

/// Letters, digits, and the combining marks that continue a word. PostgreSQL lacks a few of the marks that have a width.
fn is_word_char(c: char) -> bool {
    const UNKNOWN_MARKS: &str = "\u{1715}\u{1734}\u{1bf2}\u{1bf3}\u{1ce1}\u{1cf7}\u{302e}\u{302f}\u{a9c0}\u{abec}\u{111c0}\u{11235}\
        \u{1134d}\u{116b6}\u{1193d}\u{1d165}\u{1d166}\u{1d16d}\u{1d16e}\u{1d16f}\u{1d170}\u{1d171}\u{1d172}";
    is_alphanumeric(c) || !c.is_ascii() && is_combining_mark(c) && !UNKNOWN_MARKS.contains(c)
}

fn is_space(c: char) -> bool {
    types::text_search::Rules::NEWEST.is_space(c)
}

fn xml_name(text: &str) -> Option<usize> {
    let begins = text.starts_with(|c: char| c.is_ascii_alphabetic() || ":_".contains(c));
    begins.then(|| run(text, |c| is_alphanumeric(c) || ":_.-".contains(c)))
}

/// The length of a tag whose attributes begin at `start`.
fn tag_end(text: &str, start: usize) -> Option<usize> {
    let (mut characters, mut quote) = (text[start..].char_indices(), None);
    let mut follows_escape = false;
    while let Some((offset, c)) = characters.next() {
        interrupt::advance(4);
        // As in PostgreSQL, an escape cannot directly follow another.
        follows_escape = quote.is_some() && c == '\\' && !follows_escape;
        match c {
            _ if follows_escape => _ = characters.next(),
            _ if quote.is_some() => quote = quote.filter(|open| *open != c),
            '"' | '\'' => quote = Some(c),
            '>' => return Some(start + offset + 1),
            _ if c.is_ascii_alphanumeric() || is_space(c) || "=-_#/:.&?%~".contains(c) => {}
            _ => break,
        }
    }
    None
}

fn entity(text: &str) -> Option<usize> {
    let (start, length) = match text.as_bytes() {
        [_, b'#', b'x' | b'X', ..] => (3, run(&text[3..], |c| c.is_ascii_hexdigit())),
        [_, b'#', ..] => (2, digits(&text[2..])),
        _ => (1, xml_name(&text[1..])?),
    };
    (length > 0 && text[start + length..].starts_with(';')).then_some(start + length + 1)
}

/// What the text of a path so far ends with.
#[derive(Clone, Copy, PartialEq)]
enum PathState {
    Start,
    /// A word or a number that is no path by itself.
    Word,
    Name,
    Slash,
    Tilde,
    LeadingDot,
    DotAfterSlash,
    DotAfterName,
    TwoDots,
}

/// The length of the longest path, or of the longest continuation of a word to a path.
fn path(text: &str, mut state: PathState) -> Option<usize> {
    use PathState::*;
    let mut end = None;
    // The space stands for the end of the text.
    for (offset, c) in text.char_indices().chain([(text.len(), ' ')]) {
        interrupt::advance(4);
        if state == Name || state == TwoDots && (c == '/' || is_space(c)) {
            end = Some(offset);
        }
        state = match (state, c) {
            (Name | Slash | Tilde | DotAfterSlash | DotAfterName, 'A'..='Z' | 'a'..='z' | '0'..='9' | '_') => Name,
            (Name, '-') => Name,
            (Start | Word | Name | Tilde | LeadingDot | DotAfterSlash | TwoDots, '/') => Slash,
            (Start | Slash, '~') => Tilde,
            (Start, '.') => LeadingDot,
            (Slash, '.') => DotAfterSlash,
            (Word | Name, '.') => DotAfterName,
            (LeadingDot | DotAfterSlash, '.') => TwoDots,
            _ => break,
        };
    }
    end
}

fn word_or_number(text: &str) -> (Kind, usize) {
    let (word, rest) = text.split_at(run(text, is_word_char));
    let file = || Some((Kind::File, word.len() + path(rest, PathState::Word)?));
    match number(text) {
        // Digits that a letter follows begin a word.
        Some((Kind::Uint, length)) if length < word.len() => {}
        Some(integer @ (Kind::Uint, _)) if rest.starts_with('/') => return file().unwrap_or(integer),
        Some(number) => return number,
        None => {}
    }
    // A word with other letters than those of ASCII can begin an email address or a path only if it has a digit.
    let kind = classify(word, [Kind::AsciiWord, Kind::Word, Kind::NumWord]);
    let email = || Some((Kind::Email, word.len() + 1 + host(rest.strip_prefix('@').filter(|it| !is_scientific(it))?)?));
    if kind != Kind::Word
        && let Some(found) = email().or_else(file)
    {
        return found;
    }
    let part = |text: &str| {
        let length = if text.starts_with(is_alphanumeric) { run(text, is_word_char) } else { 0 };
        if length > digits(text) { length } else { 0 }
    };
    match extend(text, word.len(), &['-'], part) {
        end if end > word.len() => {
            (classify(&text[..end], [Kind::AsciiCompound, Kind::Compound, Kind::NumCompound]), end)
        }
        end => (kind, end),
    }
}

/// Whether the text begins with an integer and an exponent. Such a text is no host: `1e5.com` is a number and a word.
fn is_scientific(text: &str) -> bool {
    text[digits(text)..].starts_with(['e', 'E']) && matches!(number(text), Some((Kind::Scientific, _)))
}
