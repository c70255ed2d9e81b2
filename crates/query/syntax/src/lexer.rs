//! Tokens, by the rules of PostgreSQL's `scan.l` with `standard_conforming_strings = on`.
//!
//! A token holds only its kind and position. The value of a literal or identifier is decoded when the parser
//! consumes it ([`Token::string`], [`Token::name`]).

mod escapes;

use std::borrow::Cow;

use self::escapes::{unescape, unicode_parts, unicode_unescape};
use super::keyword::{self, Kw};
use crate::SyntaxError;
use crate::SyntaxResult;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    pub kind: TokenKind,
    pub start: u32,
    pub end: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// An unquoted identifier that is not a keyword.
    Word,
    Keyword(Kw),
    /// `"name"`
    Quoted,
    /// `U&"name"`
    UnicodeQuoted,
    /// `'text'`
    Text,
    /// `E'text'`
    EscapeText,
    /// `U&'text'`
    UnicodeText,
    /// `$tag$text$tag$`
    DollarText,
    /// `B'…'`
    Bits,
    /// `X'…'`
    Hex,
    Integer,
    /// A number with a point or an exponent.
    Decimal,
    /// `$n`
    Param,
    /// Any operator, including one of a single character. Its text is read from the source.
    Operator,
    LeftParen,
    RightParen,
    LeftBracket,
    RightBracket,
    Comma,
    Semicolon,
    Dot,
    DotDot,
    Colon,
    ColonColon,
    ColonEquals,
    /// `=>`
    Arrow,
    End,
}

/// PostgreSQL's NAMEDATALEN - 1.
const NAME_BYTES_MAX: usize = 63;

/// The tokens of `source`, `End` last.
pub fn tokens(source: &str) -> SyntaxResult<Vec<Token>> {
    let mut lexer = Lexer::new(source);
    let mut tokens = Vec::with_capacity((source.len() / 4 + 2).min(1 << 16));
    loop {
        let token = lexer.next_token()?;
        tokens.push(token);
        if token.kind == TokenKind::End {
            return Ok(tokens);
        }
    }
}

impl Token {
    pub fn text<'a>(&self, source: &'a str) -> &'a str {
        &source[self.start as usize..self.end as usize]
    }

    /// The text of a number without underscores. It is decimal, unless it is an integer of more than 128 bits.
    pub fn number<'a>(&self, source: &'a str) -> Cow<'a, str> {
        let text = self.text(source);
        if text.bytes().all(|byte| byte <= b'9') {
            return text.into();
        }
        let digits = text.replace('_', "");
        let value = radix_of(text.as_bytes()).and_then(|radix| u128::from_str_radix(&digits[2..], radix).ok());
        value.map_or(digits, |value| value.to_string()).into()
    }

    pub fn is_string(&self) -> bool {
        matches!(self.kind, TokenKind::Text | TokenKind::EscapeText | TokenKind::UnicodeText | TokenKind::DollarText)
    }

    /// The name of an identifier token, folded unless quoted. `None` for other tokens.
    pub fn name(&self, source: &str) -> SyntaxResult<Option<String>> {
        let text = self.text(source);
        let name = match self.kind {
            TokenKind::Word => text.to_ascii_lowercase(),
            TokenKind::Keyword(keyword) => return Ok(Some(keyword.text().to_owned())),
            TokenKind::Quoted => text[1..text.len() - 1].replace("\"\"", "\""),
            TokenKind::UnicodeQuoted => {
                let (text, escape) = unicode_parts(text, '"');
                unicode_unescape(&text.replace("\"\"", "\""), escape, self.start, source)?
            }
            _ => return Ok(None),
        };
        Ok(Some(truncated(name)))
    }

    /// The value of a string literal. `None` for other tokens.
    pub fn string<'a>(&self, source: &'a str) -> SyntaxResult<Option<Cow<'a, str>>> {
        let text = self.text(source);
        Ok(Some(match self.kind {
            TokenKind::Text if !text[1..text.len() - 1].contains('\'') => text[1..text.len() - 1].into(),
            TokenKind::Text => pieces(text, false).collect::<String>().replace("''", "'").into(),
            TokenKind::EscapeText => {
                unescape(&pieces(&text[1..], true).collect::<String>(), self.start, source)?.into()
            }
            TokenKind::UnicodeText => {
                let (text, escape) = unicode_parts(text, '\'');
                unicode_unescape(&text.replace("''", "'"), escape, self.start, source)?.into()
            }
            TokenKind::DollarText => {
                let tag = text[1..].find('$').unwrap_or(0) + 2;
                text[tag..text.len() - tag].into()
            }
            _ => return Ok(None),
        }))
    }
}

/// 42601 at a byte offset.
pub fn syntax_error(message: impl Into<String>, at: u32, source: &str) -> SyntaxError {
    SyntaxError::new(sqlstate::SYNTAX_ERROR, message).at(Some(super::position(source, at)))
}

fn truncated(mut name: String) -> String {
    if name.len() > NAME_BYTES_MAX {
        let mut end = NAME_BYTES_MAX;
        while !name.is_char_boundary(end) {
            end -= 1;
        }
        name.truncate(end);
    }
    name
}

/// The contents of each piece of `'a'` or of `'a' newline 'b'`, with quotes still doubled.
pub(crate) fn pieces(text: &str, backslash: bool) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let start = rest.find('\'')? + 1;
        let end = quoted_end(rest.as_bytes(), start, b'\'', backslash)?;
        let piece = &rest[start..end - 1];
        rest = continuation(&rest.as_bytes()[end..]).map_or("", |gap| &rest[end + gap..]);
        Some(piece)
    })
}

/// The offset of the quote that continues a literal, given the bytes after its closing quote. Only white space and `--`
/// comments may come between the two, and they must include a line break.
fn continuation(rest: &[u8]) -> Option<usize> {
    let is_line_break = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let mut at = 0;
    loop {
        match *rest.get(at)? {
            b'\'' => return rest[..at].iter().any(is_line_break).then_some(at),
            b'-' if rest.get(at + 1) == Some(&b'-') => at += rest[at..].iter().position(is_line_break)?,
            byte if is_space(byte) => at += 1,
            _ => return None,
        }
    }
}

/// The offset after the closing `quote`. Doubled quotes are skipped, and with `backslash` escaped ones too.
fn quoted_end(bytes: &[u8], mut at: usize, quote: u8, backslash: bool) -> Option<usize> {
    loop {
        match *bytes.get(at)? {
            b'\\' if backslash => at += 2,
            byte if byte == quote => {
                if bytes.get(at + 1) != Some(&quote) {
                    return Some(at + 1);
                }
                at += 2;
            }
            _ => at += 1,
        }
    }
}

pub struct Lexer<'a> {
    source: &'a str,
    bytes: &'a [u8],
    at: usize,
    finds_keywords: bool,
}

/// The radix of a number that begins with `0x`, `0o` or `0b`.
fn radix_of(number: &[u8]) -> Option<u32> {
    match number {
        [b'0', b'x' | b'X', ..] => Some(16),
        [b'0', b'o' | b'O', ..] => Some(8),
        [b'0', b'b' | b'B', ..] => Some(2),
        _ => None,
    }
}

fn is_identifier_start(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || byte >= 0x80
}

fn is_identifier(byte: u8) -> bool {
    is_identifier_start(byte) || byte.is_ascii_digit() || byte == b'$'
}

fn is_operator(byte: u8) -> bool {
    matches!(
        byte,
        b'~' | b'!'
            | b'@'
            | b'#'
            | b'^'
            | b'&'
            | b'|'
            | b'`'
            | b'?'
            | b'+'
            | b'-'
            | b'*'
            | b'/'
            | b'%'
            | b'<'
            | b'>'
            | b'='
    )
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | 0x0c | 0x0b)
}

impl<'a> Lexer<'a> {
    pub fn new(source: &'a str) -> Lexer<'a> {
        Lexer { source, bytes: source.as_bytes(), at: 0, finds_keywords: true }
    }

    /// A lexer for the tokens from `at` on, where a token must begin.
    pub(crate) fn starting_at(source: &'a str, at: usize) -> Lexer<'a> {
        Lexer { at, ..Lexer::new(source) }
    }

    /// Returns keywords as [`TokenKind::Word`] from now on, which saves a lookup for each word.
    pub fn ignore_keywords(&mut self) {
        self.finds_keywords = false;
    }

    fn peek(&self, ahead: usize) -> Option<u8> {
        self.bytes.get(self.at + ahead).copied()
    }

    /// The next token, or `End`.
    pub fn next_token(&mut self) -> SyntaxResult<Token> {
        interrupt::checkpoint();
        self.skip_space()?;
        let start = self.at;
        let Some(byte) = self.peek(0) else {
            return Ok(self.token(TokenKind::End, start));
        };
        let kind = match byte {
            b'\'' => self.quoted(start, 0, TokenKind::Text)?,
            b'"' => self.quoted_name(start, 0, TokenKind::Quoted)?,
            b'e' | b'E' if self.peek(1) == Some(b'\'') => self.quoted(start, 1, TokenKind::EscapeText)?,
            b'b' | b'B' if self.peek(1) == Some(b'\'') => self.quoted(start, 1, TokenKind::Bits)?,
            // `N'text'` is `NCHAR 'text'`.
            b'n' | b'N' if self.peek(1) == Some(b'\'') => self.punctuation(TokenKind::Keyword(Kw::Nchar), 1),
            b'x' | b'X' if self.peek(1) == Some(b'\'') => self.quoted(start, 1, TokenKind::Hex)?,
            b'u' | b'U' if self.peek(1) == Some(b'&') && self.peek(2) == Some(b'\'') => {
                self.quoted(start, 2, TokenKind::UnicodeText)?;
                self.uescape()?;
                TokenKind::UnicodeText
            }
            b'u' | b'U' if self.peek(1) == Some(b'&') && self.peek(2) == Some(b'"') => {
                self.quoted_name(start, 2, TokenKind::UnicodeQuoted)?;
                self.uescape()?;
                TokenKind::UnicodeQuoted
            }
            b'$' => self.dollar(start)?,
            b'0'..=b'9' => self.number(start)?,
            b'.' if self.peek(1).is_some_and(|next| next.is_ascii_digit()) => self.number(start)?,
            b'(' => self.punctuation(TokenKind::LeftParen, 1),
            b')' => self.punctuation(TokenKind::RightParen, 1),
            b'[' => self.punctuation(TokenKind::LeftBracket, 1),
            b']' => self.punctuation(TokenKind::RightBracket, 1),
            b',' => self.punctuation(TokenKind::Comma, 1),
            b';' => self.punctuation(TokenKind::Semicolon, 1),
            b'.' if self.peek(1) == Some(b'.') => self.punctuation(TokenKind::DotDot, 2),
            b'.' => self.punctuation(TokenKind::Dot, 1),
            b':' if self.peek(1) == Some(b':') => self.punctuation(TokenKind::ColonColon, 2),
            b':' if self.peek(1) == Some(b'=') => self.punctuation(TokenKind::ColonEquals, 2),
            b':' => self.punctuation(TokenKind::Colon, 1),
            byte if is_operator(byte) => self.operator(),
            byte if is_identifier_start(byte) => self.word(start),
            _ => {
                let text: String = self.source[start..].chars().take(1).collect();
                return Err(syntax_error(format!("syntax error at or near \"{text}\""), start as u32, self.source));
            }
        };
        Ok(self.token(kind, start))
    }

    fn token(&self, kind: TokenKind, start: usize) -> Token {
        Token { kind, start: start as u32, end: self.at as u32 }
    }

    fn punctuation(&mut self, kind: TokenKind, len: usize) -> TokenKind {
        self.at += len;
        kind
    }

    /// White space and comments; block comments nest.
    fn skip_space(&mut self) -> SyntaxResult<()> {
        loop {
            match (self.peek(0), self.peek(1)) {
                (Some(byte), _) if is_space(byte) => self.at += 1,
                (Some(b'-'), Some(b'-')) => {
                    let line = &self.bytes[self.at..];
                    self.at += line.iter().position(|&byte| byte == b'\n' || byte == b'\r').unwrap_or(line.len());
                }
                (Some(b'/'), Some(b'*')) => self.block_comment()?,
                _ => return Ok(()),
            }
        }
    }

    fn block_comment(&mut self) -> SyntaxResult<()> {
        let start = self.at;
        let mut depth = 0;
        loop {
            match (self.peek(0), self.peek(1)) {
                (Some(b'/'), Some(b'*')) => {
                    depth += 1;
                    self.at += 2;
                }
                (Some(b'*'), Some(b'/')) => {
                    depth -= 1;
                    self.at += 2;
                    if depth == 0 {
                        return Ok(());
                    }
                }
                (Some(_), _) => self.at += 1,
                (None, _) => return Err(self.unterminated("/* comment", start)),
            }
        }
    }

    fn unterminated(&self, what: &str, start: usize) -> SyntaxError {
        let text = &self.source[start..];
        syntax_error(format!("unterminated {what} at or near \"{text}\""), start as u32, self.source)
    }

    /// Scans a literal in single quotes that follows `prefix` letters. It may continue after a line break: `'a' newline
    /// 'b'`.
    fn quoted(&mut self, start: usize, prefix: usize, kind: TokenKind) -> SyntaxResult<TokenKind> {
        let backslash = kind == TokenKind::EscapeText;
        let mut open = start + prefix;
        loop {
            self.at = quoted_end(self.bytes, open + 1, b'\'', backslash).ok_or_else(|| {
                let what = match kind {
                    TokenKind::Bits => "bit string literal",
                    TokenKind::Hex => "hexadecimal string literal",
                    _ => "quoted string",
                };
                self.unterminated(what, start)
            })?;
            let Some(gap) = continuation(&self.bytes[self.at..]) else { return Ok(kind) };
            open = self.at + gap;
        }
    }

    fn quoted_name(&mut self, start: usize, prefix: usize, kind: TokenKind) -> SyntaxResult<TokenKind> {
        let open = start + prefix;
        self.at = quoted_end(self.bytes, open + 1, b'"', false)
            .ok_or_else(|| self.unterminated("quoted identifier", start))?;
        if self.at == open + 2 {
            let text = &self.source[start..self.at];
            let message = format!("zero-length delimited identifier at or near \"{text}\"");
            return Err(syntax_error(message, start as u32, self.source));
        }
        Ok(kind)
    }

    /// `UESCAPE 'c'` after a Unicode literal becomes part of the token.
    fn uescape(&mut self) -> SyntaxResult<()> {
        let before = self.at;
        self.skip_space()?;
        let start = self.at;
        while self.peek(0).is_some_and(is_identifier) {
            self.at += 1;
        }
        if !self.source[start..self.at].eq_ignore_ascii_case("uescape") {
            self.at = before;
            return Ok(());
        }
        self.skip_space()?;
        let open = self.at;
        let valid = self.peek(0) == Some(b'\'')
            && self.peek(2) == Some(b'\'')
            && self.peek(1).is_some_and(|byte| {
                byte.is_ascii() && !byte.is_ascii_hexdigit() && !is_space(byte) && !matches!(byte, b'+' | b'\'' | b'"')
            });
        if !valid {
            let end = (open + 3).min(self.source.len());
            let text = self.source.get(open..end).unwrap_or("");
            return Err(syntax_error(
                format!("invalid Unicode escape character at or near \"{text}\""),
                open as u32,
                self.source,
            ));
        }
        self.at += 3;
        Ok(())
    }

    fn dollar(&mut self, start: usize) -> SyntaxResult<TokenKind> {
        let digits = self.bytes[start + 1..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        if digits > 0 {
            self.at = start + 1 + digits;
            if self.peek(0).is_some_and(is_identifier_start) {
                return Err(self.junk(start, "parameter"));
            }
            return Ok(TokenKind::Param);
        }
        let mut end = start + 1;
        while self.bytes.get(end).is_some_and(|&byte| is_identifier(byte) && byte != b'$') {
            end += 1;
        }
        if self.bytes.get(end) != Some(&b'$') {
            let text = &self.source[start..start + 1];
            return Err(syntax_error(format!("syntax error at or near \"{text}\""), start as u32, self.source));
        }
        let tag = &self.source[start..=end];
        let Some(len) = self.source[end + 1..].find(tag) else {
            return Err(self.unterminated("dollar-quoted string", start));
        };
        self.at = end + 1 + len + tag.len();
        Ok(TokenKind::DollarText)
    }

    fn digits(&mut self) -> bool {
        self.peek(0) != Some(b'_') && self.digits_in(10)
    }

    /// Consumes digits, each of which may follow one underscore.
    #[inline]
    fn digits_in(&mut self, radix: u32) -> bool {
        let start = self.at;
        loop {
            let gap = usize::from(self.peek(0) == Some(b'_'));
            if !self.peek(gap).is_some_and(|byte| char::from(byte).is_digit(radix)) {
                return self.at > start;
            }
            self.at += gap + 1;
        }
    }

    fn number(&mut self, start: usize) -> SyntaxResult<TokenKind> {
        if let Some(radix) = radix_of(&self.bytes[start..]) {
            self.at += 2;
            let is_valid = self.digits_in(radix) && !self.peek(0).is_some_and(is_identifier);
            return if is_valid { Ok(TokenKind::Integer) } else { Err(self.junk(start, "numeric literal")) };
        }
        let mut kind = TokenKind::Integer;
        self.digits();
        if self.peek(0) == Some(b'.') && self.peek(1) != Some(b'.') {
            kind = TokenKind::Decimal;
            self.at += 1;
            self.digits();
        }
        if matches!(self.peek(0), Some(b'e' | b'E')) {
            let before = self.at;
            self.at += 1;
            if matches!(self.peek(0), Some(b'+' | b'-')) {
                self.at += 1;
            }
            if self.digits() {
                kind = TokenKind::Decimal;
            } else {
                self.at = before;
            }
        }
        if self.peek(0).is_some_and(is_identifier_start) {
            return Err(self.junk(start, "numeric literal"));
        }
        Ok(kind)
    }

    fn junk(&self, start: usize, what: &str) -> SyntaxError {
        let next = self.source[self.at..].chars().next().map_or(0, char::len_utf8);
        let text = &self.source[start..self.at + next];
        syntax_error(format!("trailing junk after {what} at or near \"{text}\""), start as u32, self.source)
    }

    fn word(&mut self, start: usize) -> TokenKind {
        self.at += self.bytes[self.at..].iter().take_while(|byte| is_identifier(**byte)).count();
        if !self.finds_keywords {
            return TokenKind::Word;
        }
        keyword::lookup(&self.source[start..self.at]).map_or(TokenKind::Word, TokenKind::Keyword)
    }

    /// Scans the longest run of operator characters that contains no start of a comment. A trailing `+` or `-` belongs
    /// to the operator only if that also has a character that SQL's own operators do not use.
    fn operator(&mut self) -> TokenKind {
        let start = self.at;
        let mut end = start;
        while end < self.bytes.len() && is_operator(self.bytes[end]) {
            if matches!(&self.bytes[end..(end + 2).min(self.bytes.len())], b"--" | b"/*") {
                break;
            }
            end += 1;
        }
        let unusual = |byte: &u8| matches!(byte, b'~' | b'!' | b'@' | b'#' | b'^' | b'&' | b'|' | b'`' | b'?' | b'%');
        if !self.bytes[start..end].iter().any(unusual) {
            while end > start + 1 && matches!(self.bytes[end - 1], b'+' | b'-') {
                end -= 1;
            }
        }
        self.at = end;
        if &self.bytes[start..end] == b"=>" { TokenKind::Arrow } else { TokenKind::Operator }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(source: &str) -> Vec<&str> {
        let tokens = tokens(source).unwrap();
        tokens[..tokens.len() - 1].iter().map(|token| token.text(source)).collect()
    }

    fn string(source: &str) -> String {
        tokens(source).unwrap()[0].string(source).unwrap().unwrap().into_owned()
    }

    fn error(source: &str) -> String {
        let run = |source: &str| tokens(source)?.iter().try_for_each(|token| token.string(source).map(|_| ()));
        run(source).unwrap_err().0.message.clone()
    }

    #[test]
    fn operators_are_split_as_in_postgresql() {
        assert_eq!(texts("a>=-1"), ["a", ">=", "-", "1"]);
        assert_eq!(texts("a@-1"), ["a", "@-", "1"]);
        assert_eq!(texts("1--2\n+3"), ["1", "+", "3"]);
        assert_eq!(texts("a*/*x/*y*/z*/b"), ["a", "*", "b"]);
        assert_eq!(texts("a->>'b'#>>c"), ["a", "->>", "'b'", "#>>", "c"]);
        assert_eq!(
            texts("x=>1 y:=2 z::int a[1:2]"),
            ["x", "=>", "1", "y", ":=", "2", "z", "::", "int", "a", "[", "1", ":", "2", "]"]
        );
    }

    #[test]
    fn literals_are_decoded() {
        assert_eq!(string("'it''s'"), "it's");
        assert_eq!(string("'a'\n  'b'''"), "ab'");
        assert_eq!(string(r"E'a\n\x41\u00e9\'' "), "a\nAé'");
        assert_eq!(string(r"U&'d\0061t\+000061'"), "data");
        assert_eq!(string("U&'d!0061t!!' UESCAPE '!'"), "dat!");
        assert_eq!(string("$q$a $$ b$q$"), "a $$ b");
        assert_eq!(texts("1.5e3 .5 1..2 $12"), ["1.5e3", ".5", "1", "..", "2", "$12"]);
    }

    #[test]
    fn names_fold_unless_quoted() {
        let source = r#"FooÄ "Foo""Bar" U&"\0041b""#;
        let names: Vec<_> = tokens(source).unwrap().iter().filter_map(|token| token.name(source).unwrap()).collect();
        assert_eq!(names, ["fooÄ", "Foo\"Bar", "Ab"]);
    }

    #[test]
    fn malformed_tokens_are_reported() {
        assert_eq!(error("select 'abc"), "unterminated quoted string at or near \"'abc\"");
        assert_eq!(error("/* a /* b */"), "unterminated /* comment at or near \"/* a /* b */\"");
        assert_eq!(error("$a$ b"), "unterminated dollar-quoted string at or near \"$a$ b\"");
        assert_eq!(error("\"\""), "zero-length delimited identifier at or near \"\"\"\"");
        assert_eq!(error("12ab"), "trailing junk after numeric literal at or near \"12a\"");
        assert_eq!(error("$1a"), "trailing junk after parameter at or near \"$1a\"");
    }
}
