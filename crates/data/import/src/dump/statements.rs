//! Splits a dump into statements, without their comments. It works on bytes, because MySQL writes binary values unencoded.

use std::io::BufRead;

use crate::{Dialect, Error};

/// MySQL's own limit on a statement.
const STATEMENT_BYTES_MAX: usize = 1 << 30;

/// MariaDB hides commands for its client in a comment for this version.
const NO_VERSION: &[u8] = b"999999";

pub struct Statement {
    /// The line on which it begins.
    pub line: u64,
    pub text: Vec<u8>,
}

impl Statement {
    /// The first words, in upper case.
    pub fn keywords(&self) -> Vec<String> {
        let start = String::from_utf8_lossy(&self.text[..self.text.len().min(300)]).to_uppercase();
        let words = start.split(|letter: char| !letter.is_alphanumeric() && !matches!(letter, '_' | '@'));
        words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
    }

    /// The first words of each part between the commas that are outside quotes and parentheses.
    pub fn keywords_of_parts(&self) -> Vec<Vec<String>> {
        let (mut quote, mut depth) = (None::<u8>, 0_i64);
        let separates = |byte: &u8| {
            match (quote, *byte) {
                (Some(open), _) => quote = (open != *byte).then_some(open),
                (None, b'\'' | b'"') => quote = Some(*byte),
                (None, b'(') => depth += 1,
                (None, b')') => depth -= 1,
                (None, _) => {}
            }
            *byte == b',' && quote.is_none() && depth == 0
        };
        self.text.split(separates).map(|part| Statement { line: self.line, text: part.to_vec() }.keywords()).collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Context {
    Code,
    /// Until this byte.
    Quoted(u8),
    Comment,
}

pub struct Statements {
    input: Box<dyn BufRead + Send>,
    dialect: Dialect,
    delimiter: Vec<u8>,
    /// The current line, which is consumed up to `position`.
    line: Vec<u8>,
    position: usize,
    line_number: u64,
    context: Context,
    /// Within `/*!50000 … */`, whose content MySQL executes.
    is_conditional: bool,
}

impl Statements {
    pub fn new(input: Box<dyn BufRead + Send>, dialect: Dialect) -> Statements {
        let (delimiter, line, context) = (b";".to_vec(), Vec::new(), Context::Code);
        Statements { input, dialect, delimiter, line, position: 0, line_number: 0, context, is_conditional: false }
    }

    pub fn next(&mut self) -> Result<Option<Statement>, Error> {
        let mut statement = Statement { line: 0, text: Vec::new() };
        loop {
            if self.position == self.line.len() && !self.read_line(&statement)? {
                if statement.text.is_empty() && self.context == Context::Code {
                    return Ok(None);
                }
                let line = statement.line;
                return Err(Error::Unreadable(format!("it is incomplete: the statement on line {line} has no end")));
            }
            if statement.text.is_empty() {
                statement.line = self.line_number;
            }
            match self.context {
                Context::Quoted(quote) => self.in_quotes(quote, &mut statement.text),
                Context::Comment => self.in_comment(),
                Context::Code => {
                    if self.in_code(&mut statement) {
                        return Ok(Some(statement));
                    }
                }
            }
        }
    }

    /// Returns false at the end of the file.
    fn read_line(&mut self, statement: &Statement) -> Result<bool, Error> {
        self.line.clear();
        let room = STATEMENT_BYTES_MAX.saturating_sub(statement.text.len());
        if std::io::Read::take(&mut self.input, room as u64).read_until(b'\n', &mut self.line)? == room {
            return Err(Error::Unreadable(format!("the statement on line {} is longer than 1 GiB", statement.line)));
        }
        self.line_number += 1;
        self.position = if self.line_number == 1 && self.line.starts_with("\u{feff}".as_bytes()) { 3 } else { 0 };
        if statement.text.is_empty()
            && self.context == Context::Code
            && let Some((command, delimiter)) = self.line.split_at_checked("DELIMITER ".len())
            && command.eq_ignore_ascii_case(b"DELIMITER ")
            && !delimiter.trim_ascii().is_empty()
        {
            self.delimiter = delimiter.trim_ascii().to_vec();
            self.position = self.line.len() - 1;
            self.line[self.position] = b'\n';
        }
        Ok(self.position < self.line.len())
    }

    fn in_quotes(&mut self, quote: u8, text: &mut Vec<u8>) {
        let (rest, has_escapes) = (&self.line[self.position..], self.dialect == Dialect::MySql && quote != b'`');
        let length = match rest.iter().position(|byte| *byte == quote || has_escapes && *byte == b'\\') {
            Some(end) if rest[end] == quote => {
                self.context = Context::Code;
                end + 1
            }
            Some(escape) => (escape + 2).min(rest.len()),
            None => rest.len(),
        };
        text.extend_from_slice(&rest[..length]);
        self.position += length;
    }

    fn in_comment(&mut self) {
        match self.line[self.position..].windows(2).position(|pair| pair == b"*/") {
            Some(end) => (self.position, self.context) = (self.position + end + 2, Context::Code),
            None => self.position = self.line.len(),
        }
    }

    /// Consumes a byte or a marker. Returns true at the end of a statement.
    fn in_code(&mut self, statement: &mut Statement) -> bool {
        let (rest, is_mysql) = (&self.line[self.position..], self.dialect == Dialect::MySql);
        if rest.starts_with(&self.delimiter) && !self.is_within_trigger(statement) {
            self.position += self.delimiter.len();
            return !statement.text.is_empty();
        }
        let (length, byte) = match rest {
            [b'-', b'-', tail @ ..] if !is_mysql || tail.first().is_none_or(u8::is_ascii_whitespace) => {
                (rest.len(), b'\n')
            }
            [b'#', ..] if is_mysql => (rest.len(), b'\n'),
            [b'/', b'*', b'!', tail @ ..] | [b'/', b'*', b'M', b'!', tail @ ..]
                if is_mysql && !tail.starts_with(NO_VERSION) =>
            {
                self.is_conditional = true;
                (rest.len() - tail.len() + tail.iter().take_while(|byte| byte.is_ascii_digit()).count(), b' ')
            }
            [b'*', b'/', ..] if self.is_conditional => {
                self.is_conditional = false;
                (2, b' ')
            }
            [b'/', b'*', ..] => {
                self.context = Context::Comment;
                (2, b' ')
            }
            _ => {
                match rest[0] {
                    quote @ (b'\'' | b'"' | b'`') => self.context = Context::Quoted(quote),
                    b'[' if !is_mysql => self.context = Context::Quoted(b']'),
                    _ => {}
                }
                (1, rest[0])
            }
        };
        self.position += length;
        if !(statement.text.is_empty() && byte.is_ascii_whitespace()) {
            statement.text.push(byte);
        }
        false
    }

    /// A trigger of SQLite has semicolons in its body, which ends with `; END`.
    fn is_within_trigger(&self, statement: &Statement) -> bool {
        let is_trigger = || statement.keywords().starts_with(&["CREATE", "TRIGGER"].map(str::to_owned));
        let last = || statement.text.rsplit(|byte| *byte == b';').next().unwrap_or_default();
        self.dialect == Dialect::Sqlite
            && statement.text.first().is_some_and(|first| first.eq_ignore_ascii_case(&b'C'))
            && is_trigger()
            && !last().trim_ascii().eq_ignore_ascii_case(b"END")
    }
}
