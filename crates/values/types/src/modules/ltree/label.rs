//! Labels, and patterns that match one label.

use std::fmt;

use sqlstate::{SqlError, SqlResult};

use crate::letter_case::lower;
use crate::modules::scanner::Scanner;

const LABEL_CHARS_MAX: usize = 1000;

/// The most labels of a path, and levels of an lquery.
pub(super) const LEVELS_MAX: usize = 65_535;

#[derive(Debug)]
pub struct LabelPattern {
    pub text: String,
    /// `%`: each of its words, which underscores separate, must match a word of the label.
    pub by_words: bool,
    /// `@`.
    pub ignores_case: bool,
    /// `*`.
    pub is_prefix: bool,
}

impl LabelPattern {
    pub(super) fn read(input: &mut Scanner<'_>) -> SqlResult<LabelPattern> {
        let text = read_label(input, "lquery")?.to_owned();
        let modifiers = input.take_while(|c| matches!(c, '%' | '@' | '*'));
        let [by_words, ignores_case, is_prefix] = ['%', '@', '*'].map(|it| modifiers.contains(it));
        Ok(LabelPattern { text, by_words, ignores_case, is_prefix })
    }

    pub fn matches(&self, label: &str) -> bool {
        if !self.by_words {
            return self.matches_part(&self.text, label);
        }
        let mut words = self.text.split('_').filter(|word| !word.is_empty());
        words.all(|wanted| label.split('_').any(|word| self.matches_part(wanted, word)))
    }

    fn matches_part(&self, wanted: &str, found: &str) -> bool {
        interrupt::checkpoint();
        let test = |wanted: &str, found: &str| if self.is_prefix { found.starts_with(wanted) } else { found == wanted };
        if self.ignores_case { test(&lower(wanted), &lower(found)) } else { test(wanted, found) }
    }
}

impl fmt::Display for LabelPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        let modifiers = [(self.by_words, "%"), (self.ignores_case, "@"), (self.is_prefix, "*")];
        modifiers.into_iter().filter(|(is_set, _)| *is_set).try_for_each(|(_, sign)| f.write_str(sign))
    }
}

pub(super) fn is_label_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-')
}

pub(super) fn read_label<'t>(input: &mut Scanner<'t>, type_name: &str) -> SqlResult<&'t str> {
    let label = input.take_while(is_label_char);
    match label.chars().count() {
        0 => Err(unexpected(input, type_name)),
        1..=LABEL_CHARS_MAX => Ok(label),
        length => Err(SqlError::new(sqlstate::NAME_TOO_LONG, "label string is too long").with_detail(format!(
            "Label length is {length}, must be at most {LABEL_CHARS_MAX}, at character {}.",
            input.position()
        ))),
    }
}

pub(super) fn unexpected(input: &Scanner<'_>, type_name: &str) -> SqlError {
    if input.rest.is_empty() {
        return SqlError::new(sqlstate::SYNTAX_ERROR, format!("{type_name} syntax error"))
            .with_detail("Unexpected end of input.");
    }
    SqlError::new(sqlstate::SYNTAX_ERROR, format!("{type_name} syntax error at character {}", input.position()))
}

pub(super) fn check_levels(count: usize, what: &str) -> SqlResult<()> {
    if count > LEVELS_MAX {
        let message = format!("number of {what} ({count}) exceeds the maximum allowed ({LEVELS_MAX})");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}
