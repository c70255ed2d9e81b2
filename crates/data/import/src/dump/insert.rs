//! Reads the rows of an INSERT statement. `sqlparser` takes only UTF-8, and would build a tree for every value.

use std::ops::Range;

use super::statements::Statement;
use crate::error::shown;
use crate::{Dialect, Error, unhex};

/// SQLite nests `replace` twice, for the two line breaks.
const CALL_DEPTH_MAX: u32 = 8;

#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    Null,
    /// The keyword DEFAULT.
    Default,
    Number(String),
    /// In the encoding of the dump, or binary data.
    Text(Vec<u8>),
    Blob(Vec<u8>),
}

pub struct Insert {
    pub table: String,
    pub columns: Option<Vec<String>>,
    /// It is a REPLACE, or has a clause such as IGNORE, so that one of two rows with the same key is discarded.
    pub resolves_conflicts: bool,
    scanner: Scanner,
    /// The line at `counted`.
    line: u64,
    counted: usize,
    has_more: bool,
}

pub struct InsertedRow {
    pub line: u64,
    pub values: Vec<Literal>,
    /// Its text, within [`Insert::text`].
    pub span: Range<usize>,
}

impl Insert {
    pub fn parse(statement: Statement, dialect: Dialect) -> Result<Insert, Error> {
        let (line, mut scanner) = (statement.line, Scanner { text: statement.text, position: 0, dialect });
        let mut resolves_conflicts = false;
        let has_into = (0..5).any(|_| {
            let word = scanner.word();
            resolves_conflicts |= word == "replace" || word == "ignore";
            word == "into"
        });
        let head = if has_into { scanner.head() } else { None };
        let Some((table, columns)) = head else { return Err(scanner.unexpected(line)) };
        Ok(Insert { table, columns, resolves_conflicts, scanner, line, counted: 0, has_more: true })
    }

    pub fn text(&self) -> &[u8] {
        &self.scanner.text
    }

    pub fn next_row(&mut self) -> Result<Option<InsertedRow>, Error> {
        if !self.has_more {
            return Ok(None);
        }
        let scanner = &mut self.scanner;
        scanner.skip_spaces();
        let start = scanner.position;
        self.line += scanner.text[self.counted..start].iter().filter(|byte| **byte == b'\n').count() as u64;
        self.counted = start;
        let values = scanner.list(|scanner| scanner.literal(0));
        let span = start..scanner.position;
        self.has_more = scanner.take(b',');
        match values.filter(|_| self.has_more || scanner.rest().is_empty()) {
            Some(values) => Ok(Some(InsertedRow { line: self.line, values, span })),
            None => Err(scanner.unexpected(self.line)),
        }
    }
}

struct Scanner {
    text: Vec<u8>,
    position: usize,
    dialect: Dialect,
}

impl Scanner {
    fn rest(&self) -> &[u8] {
        &self.text[self.position..]
    }

    fn unexpected(&self, line: u64) -> Error {
        let near = shown(&String::from_utf8_lossy(&self.rest()[..self.rest().len().min(100)]));
        Error::Unreadable(format!("line {line}: an INSERT may have only constants, but this one continues with {near}"))
    }

    fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &[u8] {
        let start = self.position;
        self.position += self.rest().iter().take_while(|byte| is_wanted(**byte)).count();
        &self.text[start..self.position]
    }

    fn skip_spaces(&mut self) {
        self.take_while(|byte| byte.is_ascii_whitespace());
    }

    fn take(&mut self, byte: u8) -> bool {
        self.skip_spaces();
        let is_next = self.rest().first() == Some(&byte);
        self.position += usize::from(is_next);
        is_next
    }

    /// In lower case.
    fn word(&mut self) -> String {
        self.skip_spaces();
        let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..));
        String::from_utf8_lossy(word).to_lowercase()
    }

    fn list<T>(&mut self, mut item: impl FnMut(&mut Scanner) -> Option<T>) -> Option<Vec<T>> {
        let mut items = self.take(b'(').then(Vec::new)?;
        while items.is_empty() || self.take(b',') {
            items.push(item(self)?);
        }
        self.take(b')').then_some(items)
    }

    /// The table and its columns, up to VALUES.
    fn head(&mut self) -> Option<(String, Option<Vec<String>>)> {
        let table = self.name()?;
        self.skip_spaces();
        let columns = if self.rest().starts_with(b"(") { Some(self.list(Scanner::name)?) } else { None };
        matches!(self.word().as_str(), "values" | "value").then_some((table, columns))
    }

    fn name(&mut self) -> Option<String> {
        let quotes = [(b'`', b'`'), (b'"', b'"'), (b'\'', b'\''), (b'[', b']')];
        match quotes.into_iter().find(|(opening, _)| self.take(*opening)) {
            Some((_, closing)) => Some(String::from_utf8(self.quoted(closing, false)?).ok()?.to_lowercase()),
            None => Some(self.word()).filter(|word| !word.is_empty()),
        }
    }

    /// The content up to the closing quote.
    fn quoted(&mut self, quote: u8, has_escapes: bool) -> Option<Vec<u8>> {
        let mut content = Vec::new();
        loop {
            content.extend_from_slice(self.take_while(|byte| byte != quote && !(has_escapes && byte == b'\\')));
            match *self.rest() {
                [first, second, ..] if first == quote && second == quote => content.push(quote),
                [first, ..] if first == quote => break,
                [_, escaped @ (b'%' | b'_'), ..] => content.extend([b'\\', escaped]),
                [_, escaped, ..] => content.push(unescape(escaped)),
                _ => return None,
            }
            self.position += 2;
        }
        self.position += 1;
        Some(content)
    }

    fn string(&mut self) -> Option<Vec<u8>> {
        let is_mysql = self.dialect == Dialect::MySql;
        let quote = [b'\'', b'"'].into_iter().find(|quote| self.take(*quote))?;
        self.quoted(quote, is_mysql)
    }

    fn literal(&mut self, depth: u32) -> Option<Literal> {
        self.skip_spaces();
        match *self.rest() {
            [b'\'' | b'"', ..] => return self.string().map(Literal::Text),
            [b'0', b'x' | b'X', ..] if self.dialect == Dialect::Sqlite => {
                let number = u64::from_str_radix(&self.word()[2..], 16).ok()?;
                return Some(Literal::Number(number.cast_signed().to_string()));
            }
            [b'0', b'x', ..] => return unhex(&self.word()[2..]).map(Literal::Blob),
            [b'0'..=b'9' | b'-' | b'+' | b'.', ..] => return self.number(),
            _ => {}
        }
        let start = self.position;
        let literal = match self.word().as_str() {
            "null" => Some(Literal::Null),
            "default" => Some(Literal::Default),
            "true" => Some(Literal::Number("1".to_owned())),
            "false" => Some(Literal::Number("0".to_owned())),
            "x" => unhex(self.string()?).map(Literal::Blob),
            "b" => bits(&self.string()?).map(Literal::Blob),
            "n" | "_binary" | "_ascii" | "_utf8" | "_utf8mb3" | "_utf8mb4" if depth == 0 => self.literal(depth + 1),
            name if self.dialect == Dialect::Sqlite && depth < CALL_DEPTH_MAX => {
                self.list(|scanner| scanner.literal(depth + 1)).and_then(|arguments| call(name, &arguments))
            }
            _ => None,
        };
        if literal.is_none() {
            self.position = start;
        }
        literal
    }

    fn number(&mut self) -> Option<Literal> {
        let text = self.take_while(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
        let text = std::str::from_utf8(text).ok()?;
        text.parse::<f64>().is_ok().then(|| Literal::Number(text.to_owned()))
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'0' => 0,
        b'b' => 0x08,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'Z' => 0x1a,
        other => other,
    }
}

pub fn bits(digits: &[u8]) -> Option<Vec<u8>> {
    let byte = |chunk: &[u8]| u8::from_str_radix(std::str::from_utf8(chunk).ok()?, 2).ok();
    digits.rchunks(8).rev().map(byte).collect()
}

/// The functions with which SQLite writes control characters.
fn call(name: &str, arguments: &[Literal]) -> Option<Literal> {
    use Literal::{Number, Text};
    let utf8 = |bytes| std::str::from_utf8(bytes).ok();
    let text = match (name, arguments) {
        ("replace", [Text(text), Text(from), Text(to)]) => utf8(text)?.replace(utf8(from)?, utf8(to)?),
        ("char", [Number(code)]) => char::from_u32(code.parse().ok()?)?.to_string(),
        ("unistr", [Text(text)]) => unistr(utf8(text)?)?,
        _ => return None,
    };
    Some(Text(text.into_bytes()))
}

fn unistr(mut escaped: &str) -> Option<String> {
    let mut text = String::new();
    while let Some((plain, escape)) = escaped.split_once('\\') {
        let (code, rest) = match escape.strip_prefix('\\') {
            Some(rest) => ("5c", rest),
            None => escape.strip_prefix('u')?.split_at_checked(4)?,
        };
        text.push_str(plain);
        text.push(char::from_u32(u32::from_str_radix(code, 16).ok()?)?);
        escaped = rest;
    }
    Some(text + escaped)
}
