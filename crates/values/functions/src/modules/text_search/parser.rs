//! PostgreSQL's default text search parser: it splits text into words, numbers, addresses, tags and blanks.
//!
//! Tokens are stored in `tsvector` values and indexes, so a database keeps its version of the parser. This file has what the versions
//! share.

mod version_1;
mod version_2;

use types::OrderVersion;
use types::text_search::Rules;

/// The discriminants are the token ids of `ts_token_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    AsciiWord = 1,
    Word,
    NumWord,
    Email,
    Url,
    Host,
    Scientific,
    Version,
    NumPart,
    Part,
    AsciiPart,
    Blank,
    Tag,
    Protocol,
    NumCompound,
    AsciiCompound,
    Compound,
    UrlPath,
    File,
    Float,
    Int,
    Uint,
    Entity,
}

/// The alias and the description of each kind, in the order of their ids.
pub(super) const KIND_NAMES: [(&str, &str); 23] = [
    ("asciiword", "Word, all ASCII"),
    ("word", "Word, all letters"),
    ("numword", "Word, letters and digits"),
    ("email", "Email address"),
    ("url", "URL"),
    ("host", "Host"),
    ("sfloat", "Scientific notation"),
    ("version", "Version number"),
    ("hword_numpart", "Hyphenated word part, letters and digits"),
    ("hword_part", "Hyphenated word part, all letters"),
    ("hword_asciipart", "Hyphenated word part, all ASCII"),
    ("blank", "Space symbols"),
    ("tag", "XML tag"),
    ("protocol", "Protocol head"),
    ("numhword", "Hyphenated word, letters and digits"),
    ("asciihword", "Hyphenated word, all ASCII"),
    ("hword", "Hyphenated word, all letters"),
    ("url_path", "URL path"),
    ("file", "File or path name"),
    ("float", "Decimal notation"),
    ("int", "Signed integer"),
    ("uint", "Unsigned integer"),
    ("entity", "XML entity"),
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    /// A slice of the parsed text.
    pub text: &'a str,
}

impl Kind {
    /// A token whose parts follow it as tokens of their own.
    pub fn has_parts(self) -> bool {
        matches!(self, Kind::Url | Kind::NumCompound | Kind::AsciiCompound | Kind::Compound)
    }

    /// The built-in configurations pass tokens of these kinds to no dictionary.
    pub fn is_ignored(self) -> bool {
        matches!(self, Kind::Blank | Kind::Tag | Kind::Protocol | Kind::Entity)
    }

    pub fn is_number(self) -> bool {
        matches!(self, Kind::Scientific | Kind::Version | Kind::Float | Kind::Int | Kind::Uint)
    }
}

/// The id of the token type with this alias.
pub fn token_type(alias: &str) -> Option<i32> {
    (1..).zip(KIND_NAMES).find(|(_, (name, _))| *name == alias).map(|(id, _)| id)
}

pub(super) fn tokenize(text: &str, rules: Rules) -> Vec<Token<'_>> {
    match rules.version {
        OrderVersion::V1 => version_1::tokenize(text),
        OrderVersion::V2 if rules.has_ascii_ctype && !text.is_ascii() => tokenize_as_letters(text),
        OrderVersion::V2 => version_2::tokenize(text),
    }
}

/// Parses a copy in which a letter of the same length stands for each character outside ASCII.
fn tokenize_as_letters(text: &str) -> Vec<Token<'_>> {
    let letters: String = text.chars().map(|c| [c, 'é', 'あ', '𠀀'][c.len_utf8() - 1]).collect();
    let original = |token: Token<'_>| {
        let start = token.text.as_ptr().addr() - letters.as_ptr().addr();
        Token { kind: token.kind, text: &text[start..start + token.text.len()] }
    };
    version_2::tokenize(&letters).into_iter().map(original).collect()
}

fn push_parts<'a>(tokens: &mut Vec<Token<'a>>, whole: Token<'a>) {
    if whole.kind == Kind::Url {
        let (host, path) = whole.text.split_at(whole.text.find('/').expect("a URL has a path"));
        return tokens.extend([Token { kind: Kind::Host, text: host }, Token { kind: Kind::UrlPath, text: path }]);
    }
    for part in whole.text.split_inclusive('-') {
        let (text, hyphen) = part.split_at(part.trim_end_matches('-').len());
        tokens.push(Token { kind: classify(text, [Kind::AsciiPart, Kind::Part, Kind::NumPart]), text });
        tokens.extend((!hyphen.is_empty()).then_some(Token { kind: Kind::Blank, text: hyphen }));
    }
}

/// The length of the prefix whose characters satisfy `test`.
fn run(text: &str, test: impl Fn(char) -> bool) -> usize {
    text.find(|c| !test(c)).unwrap_or(text.len())
}

fn digits(text: &str) -> usize {
    run(text, |c| c.is_ascii_digit())
}

/// Advances from `end` over each separator that a part follows. `part` returns 0 where there is none.
fn extend(text: &str, mut end: usize, separators: &[char], part: impl Fn(&str) -> usize) -> usize {
    while let Some(length @ 1..) = text[end..].strip_prefix(separators).map(&part) {
        end += 1 + length;
    }
    end
}

/// Labels that end in a top-level domain of at least two letters, and a port.
fn host(text: &str) -> Option<usize> {
    let mut name = &text[..labels(text)];
    loop {
        let (before, last) = name.rsplit_once('.')?;
        let letters = run(last, |c| c.is_ascii_alphabetic());
        if letters >= 2 && !last[letters..].starts_with(|c: char| c.is_ascii_digit()) {
            let end = before.len() + 1 + letters;
            return Some(
                end + text[end..].strip_prefix(':').map(digits).filter(|port| *port > 0).map_or(0, |port| port + 1),
            );
        }
        name = before;
    }
}

fn labels(text: &str) -> usize {
    let label = |text: &str| run(text, |c| c.is_ascii_alphanumeric());
    Some(label(text)).filter(|first| *first > 0).map_or(0, |first| extend(text, first, &['.', '-', '_'], label))
}

fn protocol(text: &str) -> Option<(Kind, usize)> {
    let scheme = run(text, |c| c.is_ascii_alphabetic());
    (scheme > 0 && text[scheme..].starts_with("://")).then_some((Kind::Protocol, scheme + 3))
}

/// An email address, a URL or a host.
fn address(text: &str) -> Option<(Kind, usize)> {
    let local = labels(text);
    if let Some(domain) = text[local..].strip_prefix('@').and_then(host).filter(|_| local > 0) {
        return Some((Kind::Email, local + 1 + domain));
    }
    let end = host(text)?;
    let path = run(&text[end..], |c| c.is_ascii_graphic() && !"\"<>\\^`{|}".contains(c));
    Some(if path > 1 && text[end..].starts_with('/') { (Kind::Url, end + path) } else { (Kind::Host, end) })
}

fn number(text: &str) -> Option<(Kind, usize)> {
    let sign = usize::from(text.starts_with(['+', '-']));
    let integer = sign + Some(digits(&text[sign..])).filter(|count| *count > 0)?;
    let end = extend(text, integer, &['.'], digits);
    let exponent = text[end..].strip_prefix(['e', 'E']).map(|rest| rest.strip_prefix(['+', '-']).unwrap_or(rest));
    Some(match (text[..end].matches('.').count(), exponent.filter(|rest| digits(rest) > 0)) {
        (2.., _) => (Kind::Version, end),
        (_, Some(rest)) => (Kind::Scientific, text.len() - rest.len() + digits(rest)),
        (1, None) => (Kind::Float, end),
        (0, None) => (if sign > 0 { Kind::Int } else { Kind::Uint }, end),
    })
}

fn classify(word: &str, [ascii, letters, with_digits]: [Kind; 3]) -> Kind {
    match word.is_ascii() {
        _ if word.contains(|c: char| c.is_ascii_digit()) => with_digits,
        true => ascii,
        false => letters,
    }
}
