//! The variables of `\set` and `-v`, and their substitution into statements and the arguments of commands, as in psql.

use std::collections::BTreeMap;

use postgres_protocol::escape::{escape_identifier, escape_literal};

/// Variables that change the behaviour of psql, but would not change that of this shell.
const UNSUPPORTED: [&str; 9] = [
    "AUTOCOMMIT",
    "ECHO",
    "ECHO_HIDDEN",
    "FETCH_COUNT",
    "ON_ERROR_ROLLBACK",
    "SHOW_CONTEXT",
    "SINGLELINE",
    "SINGLESTEP",
    "VERBOSITY",
];

#[derive(Default)]
pub struct Variables(BTreeMap<String, String>);

impl Variables {
    /// `None` removes the variable.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), String> {
        if name.is_empty() || !name.chars().all(is_of_a_name) {
            return Err(format!("invalid variable name: {name:?}"));
        }
        if UNSUPPORTED.contains(&name) {
            return Err(format!("the variable {name} needs psql"));
        }
        self.0.remove(name);
        self.0.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        Ok(())
    }

    pub fn print(&self) {
        for (name, value) in &self.0 {
            println!("{name} = '{value}'");
        }
    }

    /// The length and the replacement of the `:name`, `:'name'` or `:"name"` at the start of `text`, if it is set.
    pub fn reference(&self, text: &str) -> Option<(usize, String)> {
        let rest = text.strip_prefix(':')?;
        let (quote, rest) = rest.split_at(usize::from(rest.starts_with(['\'', '"'])));
        let (name, rest) = rest.split_at(rest.find(|character| !is_of_a_name(character)).unwrap_or(rest.len()));
        let (value, rest) = (self.0.get(name)?, rest.strip_prefix(quote)?);
        let replacement = match quote {
            "'" => escape_literal(value),
            "\"" => escape_identifier(value),
            _ => value.clone(),
        };
        Some((text.len() - rest.len(), replacement))
    }

    /// Splits the arguments of a command. Variables are substituted in the words without quotes.
    pub fn words(&self, text: &str) -> Vec<String> {
        split_words(text, |word| self.substitute(word))
    }

    /// Like [`Variables::words`], for the names of objects: `:"name"` loses its quotes too.
    pub fn names(&self, text: &str) -> Vec<String> {
        split_words(text, |word| {
            let name = self.substitute(word);
            if name.starts_with('"') { split_quoted(&name, '"').0 } else { name }
        })
    }

    fn substitute(&self, mut text: &str) -> String {
        let mut result = String::new();
        while let Some(first) = text.chars().next() {
            let (length, part) = self.reference(text).unwrap_or_else(|| (first.len_utf8(), first.to_string()));
            result.push_str(&part);
            text = &text[length..];
        }
        result
    }

    /// Splits the arguments of `\set`, which have psql's escapes and keep their double quotes.
    pub fn value_parts(&self, mut text: &str) -> Result<Vec<String>, String> {
        let (mut words, mut word) = (Vec::new(), None::<String>);
        while let Some(first) = text.chars().next() {
            let (length, part) = match first {
                '\\' => return Err("several commands on one line need psql".to_owned()),
                '`' => return Err("commands in backquotes need psql".to_owned()),
                '\'' | '"' => {
                    let (length, content) = unquote(text).ok_or("unterminated quoted string")?;
                    let content = String::from_utf8(content).ok().filter(|content| !content.contains('\0'));
                    (length, content.ok_or("the escapes of a quoted string must yield UTF-8 text")?)
                }
                _ => self.reference(text).unwrap_or_else(|| (first.len_utf8(), first.to_string())),
            };
            if first.is_whitespace() {
                words.extend(word.take());
            } else {
                word.get_or_insert_default().push_str(if first == '"' { &text[..length] } else { part.as_str() });
            }
            text = &text[length..];
        }
        words.extend(word);
        Ok(words)
    }
}

/// True if a backslash outside quotes ends the arguments of a command. psql would run what follows it. A single backslash
/// within a word does not count.
pub fn has_further_command(mut text: &str) -> bool {
    let mut is_within_word = false;
    while let Some(first) = text.chars().next() {
        let is_quote = matches!(first, '\'' | '"');
        let length = match first {
            '\\' if !is_within_word || text.starts_with(r"\\") => return true,
            _ if is_quote => unquote(text).map_or(1, |(length, _)| length),
            _ => first.len_utf8(),
        };
        is_within_word = !is_quote && !first.is_whitespace();
        text = &text[length..];
    }
    false
}

/// Splits at spaces. A word that begins with a quote extends to the closing quote. The others pass through `expand`.
fn split_words(mut text: &str, expand: impl Fn(&str) -> String) -> Vec<String> {
    let mut words = Vec::new();
    while let Some(first) = text.chars().next() {
        let (word, rest) = if matches!(first, '\'' | '"') {
            split_quoted(text, first)
        } else {
            let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
            (expand(word), rest)
        };
        words.push(word);
        text = rest.trim_start();
    }
    words
}

/// The content of the quoted word at the start of `text`, and what follows it. A doubled quote is the only escape.
fn split_quoted(mut text: &str, quote: char) -> (String, &str) {
    let mut parts = Vec::new();
    while let Some(inner) = text.strip_prefix(quote) {
        let (part, rest) = inner.split_once(quote).unwrap_or((inner, ""));
        parts.push(part);
        text = rest;
    }
    (parts.join(quote.to_string().as_str()), text)
}

/// The length and the content of the quoted string at the start of `text`.
fn unquote(text: &str) -> Option<(usize, Vec<u8>)> {
    let (quote, mut rest) = text.as_bytes().split_first()?;
    let mut content = Vec::new();
    loop {
        let (byte, length) = match rest {
            [] => return None,
            [first, second, ..] if first == quote && second == quote => (*quote, 2),
            [first, after @ ..] if first == quote => return Some((text.len() - after.len(), content)),
            [b'\\', after @ ..] if *quote == b'\'' => unescape(after).map(|(byte, length)| (byte, length + 1))?,
            [first, ..] => (*first, 1),
        };
        content.push(byte);
        rest = &rest[length..];
    }
}

/// The value and the length of the escape that follows a backslash.
fn unescape(text: &[u8]) -> Option<(u8, usize)> {
    let number = |start: usize, radix: u32, digits_max: usize| {
        let digits = text[start..].iter().take(digits_max).map_while(|digit| char::from(*digit).to_digit(radix));
        let (value, end) = digits.fold((0_u32, start), |(value, end), digit| (value * radix + digit, end + 1));
        (value as u8, end)
    };
    Some(match *text.first()? {
        b'0'..=b'7' => number(0, 8, 3),
        b'x' if text.get(1).is_some_and(u8::is_ascii_hexdigit) => number(1, 16, 2),
        b'b' => (0x08, 1),
        b'f' => (0x0c, 1),
        b'n' => (b'\n', 1),
        b'r' => (b'\r', 1),
        b't' => (b'\t', 1),
        other => (other, 1),
    })
}

fn is_of_a_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}
