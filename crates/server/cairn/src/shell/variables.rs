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

/// What becomes of double quotes in the arguments of a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DoubleQuotes {
    Kept,
    Removed,
}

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

    /// Splits the arguments of a command at spaces outside quotes, and substitutes the variables there.
    pub fn words(&self, mut text: &str, double_quotes: DoubleQuotes) -> Result<Vec<String>, String> {
        let (mut words, mut word) = (Vec::new(), None::<String>);
        while let Some(first) = text.chars().next() {
            let (length, part) = match first {
                '`' => return Err("commands in backquotes need psql".to_owned()),
                '\'' | '"' => unquote(text, first).ok_or("unterminated quoted string")?,
                _ => self.reference(text).unwrap_or_else(|| (first.len_utf8(), first.to_string())),
            };
            if first.is_whitespace() {
                words.extend(word.take());
            } else {
                let is_verbatim = first == '"' && double_quotes == DoubleQuotes::Kept;
                word.get_or_insert_default().push_str(if is_verbatim { &text[..length] } else { part.as_str() });
            }
            text = &text[length..];
        }
        words.extend(word);
        Ok(words)
    }
}

/// The length and the content of the quoted string at the start of `text`.
fn unquote(text: &str, quote: char) -> Option<(usize, String)> {
    let (mut characters, mut content) = (text.char_indices().skip(1).peekable(), String::new());
    loop {
        let (at, character) = characters.next()?;
        if character == quote && characters.next_if(|(_, next)| *next == quote).is_none() {
            return Some((at + 1, content));
        }
        content.push(match (quote, character) {
            ('\'', '\\') => match characters.next()?.1 {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
            _ => character,
        });
    }
}

fn is_of_a_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}
