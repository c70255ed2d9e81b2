//! PostgreSQL's default text search parser: it splits text into words, numbers, addresses, tags and blanks.

/// The longest text that one token can span. It also bounds the lookahead, which keeps parsing linear.
const LOOKAHEAD_BYTES: usize = 4096;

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

fn push_parts<'a>(tokens: &mut Vec<Token<'a>>, whole: Token<'a>) {
    if whole.kind == Kind::Url {
        let (host, path) = whole.text.split_at(whole.text.find('/').expect("a URL has a path"));
        return tokens.extend([Token { kind: Kind::Host, text: host }, Token { kind: Kind::UrlPath, text: path }]);
    }
    for (number, text) in whole.text.split('-').enumerate() {
        tokens.extend((number > 0).then_some(Token { kind: Kind::Blank, text: "-" }));
        tokens.push(Token { kind: classify(text, [Kind::AsciiPart, Kind::Part, Kind::NumPart]), text });
    }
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

fn classify(word: &str, [ascii, letters, with_digits]: [Kind; 3]) -> Kind {
    match word.is_ascii() {
        _ if word.contains(|c: char| c.is_ascii_digit()) => with_digits,
        true => ascii,
        false => letters,
    }
}
