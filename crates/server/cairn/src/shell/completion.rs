//! Completes keywords, the names of objects, backslash commands and their files.

use std::collections::BTreeSet;

use rustyline::Context;
use rustyline::completion::{Completer, FilenameCompleter};

use super::output::Row;

/// The second column is true for keywords. The alias keeps the query out of the console's lists of statements.
pub const NAMES: &str = "SELECT word AS cairn_internal, true FROM pg_catalog.pg_get_keywords()
    UNION ALL SELECT pg_catalog.quote_ident(name), false FROM (
        SELECT unnest(ARRAY[n.nspname::text, c.relname::text, a.attname::text]) AS name
        FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
        JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
        WHERE c.relkind IN ('r', 'p', 'v', 'm') AND n.nspname NOT IN ('pg_catalog', 'information_schema')
    ) names GROUP BY name";

#[derive(Default)]
pub struct Names {
    keywords: BTreeSet<String>,
    objects: BTreeSet<String>,
    /// The shell's own backslash commands.
    commands: Vec<&'static str>,
    /// The name of the shell's extension, and the first word of each of its forms.
    extension: Option<(&'static str, Vec<&'static str>)>,
}

impl Names {
    /// `rows` are the result of [`NAMES`].
    pub fn new(
        rows: Vec<Row>,
        commands: Vec<&'static str>,
        extension: Option<(&'static str, Vec<&'static str>)>,
    ) -> Names {
        let mut names = Names { commands, extension, ..Names::default() };
        for row in rows {
            let set = if row[1].as_deref() == Some("t") { &mut names.keywords } else { &mut names.objects };
            set.extend(row[0].clone());
        }
        names
    }

    /// The start of the last word of `text`, and its completions. Keywords take the case in which they were begun.
    fn candidates(&self, text: &str) -> (usize, Vec<String>) {
        let before = text.trim_end_matches(|character: char| character.is_alphanumeric() || "_\"".contains(character));
        let word = &text[before.len()..];
        if let Some(words) = before.trim().strip_prefix('\\').and_then(|command| self.words_after(command)) {
            return (before.len(), words.into_iter().filter(|it| it.starts_with(word)).map(str::to_owned).collect());
        }
        let folded = if word.starts_with('"') { word.to_owned() } else { word.to_lowercase() };
        let mut found: BTreeSet<String> =
            self.objects.iter().filter(|name| name.starts_with(&folded)).cloned().collect();
        if !before.starts_with('\\') && !before.ends_with('.') && (found.is_empty() || !expects_name(before)) {
            let keywords = self.keywords.iter().filter(|keyword| keyword.starts_with(&folded));
            found.extend(keywords.map(|keyword| if word == folded { keyword.clone() } else { keyword.to_uppercase() }));
        }
        (before.len(), found.into_iter().filter(|_| !word.is_empty()).collect())
    }

    /// The fixed words that may follow a backslash and `command`, if there are any.
    fn words_after(&self, command: &str) -> Option<Vec<&'static str>> {
        if command.is_empty() {
            let names = self.commands.iter().copied();
            return Some(names.chain(self.extension.as_ref().map(|(name, _)| *name)).collect());
        }
        self.extension.as_ref().filter(|(name, _)| *name == command).map(|(_, words)| words.clone())
    }
}

/// True if a name is likelier than a keyword after `text`.
fn expects_name(text: &str) -> bool {
    const WORDS: [&str; 13] =
        ["and", "by", "from", "having", "into", "join", "on", "or", "select", "set", "table", "update", "where"];
    let last = text.split_whitespace().next_back().unwrap_or_default();
    last.ends_with([',', '(', '=', '<', '>']) || WORDS.iter().any(|word| last.eq_ignore_ascii_case(word))
}

impl Completer for Names {
    type Candidate = String;

    fn complete(&self, line: &str, cursor: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        if ["\\i ", "\\e "].iter().any(|command| line[..cursor].trim_start().starts_with(command)) {
            let (start, paths) = FilenameCompleter::new().complete_path(line, cursor)?;
            return Ok((start, paths.into_iter().map(|path| path.replacement).collect()));
        }
        Ok(self.candidates(&line[..cursor]))
    }
}

impl rustyline::hint::Hinter for Names {
    type Hint = String;
}

impl rustyline::highlight::Highlighter for Names {}
impl rustyline::validate::Validator for Names {}
impl rustyline::Helper for Names {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_hide_keywords_where_a_name_is_expected() {
        let rows = [("in", "t"), ("not", "t"), ("id", "f")]
            .map(|(word, is_keyword)| vec![Some(word.to_owned()), Some(is_keyword.to_owned())]);
        let names = Names::new(rows.to_vec(), Vec::new(), None);
        assert_eq!(names.candidates("WHERE i").1, ["id"]);
        assert_eq!(names.candidates("WHERE n").1, ["not"]);
        assert_eq!(names.candidates("WHERE id i").1, ["id", "in"]);
    }
}
