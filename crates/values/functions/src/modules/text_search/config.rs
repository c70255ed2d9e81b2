//! Text search configurations: how tokens become lexemes.

use std::sync::LazyLock;

use sqlstate::{SqlError, SqlResult};
use types::modules::text_search::lexeme;
use types::modules::text_search::query::{Node, Operator, Term};
use types::modules::text_search::vector::{Entry, Position, TsVector};
use types::table::{Rows, StaticMap};
use types::text_search::{self, Configuration};
use types::{EvalContext, letter_case};

use super::parser::{Token, tokenize};
use super::stemmer::Stemmer;

/// PostgreSQL does not stem longer words.
const STEMMED_BYTES_MAX: usize = 1000;

/// The sorted stop words of each language.
static STOP_WORDS: LazyLock<StaticMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let language = |mut row: types::table::Fields| {
        let (name, mut words) = (row.text(), row.text().split(' ').collect::<Vec<_>>());
        words.sort_unstable();
        (name, words)
    };
    Rows::of(include_str!("../../../data/stop_words.tsv")).map(language).collect()
});

pub(super) struct Config {
    name: &'static str,
    /// `None` in the configuration `simple`.
    stemmer: Option<Stemmer>,
    stop_words: &'static [&'static str],
    ascii_is_english: bool,
}

/// The value of `default_text_search_config`.
pub(super) fn current(ctx: &EvalContext<'_>) -> SqlResult<&'static Configuration> {
    let name = ctx.environment.setting("default_text_search_config");
    let name = name.as_deref().unwrap_or("english");
    text_search::configuration_named(name).ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search configuration \"{name}\" does not exist"))
    })
}

impl Config {
    pub fn new(configuration: &Configuration) -> Config {
        let name = configuration.name;
        let stop_words = STOP_WORDS.get(name).map_or(&[][..], |words| words);
        Config { name, stemmer: Stemmer::of(name), stop_words, ascii_is_english: configuration.ascii_is_english() }
    }

    /// The dictionary of the configuration. `None` for a stop word.
    pub fn stem(&self, word: &str) -> Option<String> {
        let word = letter_case::lower(word);
        match &self.stemmer {
            _ if word.is_empty() || self.stop_words.binary_search(&&word[..]).is_ok() => None,
            Some(stemmer) if word.len() <= STEMMED_BYTES_MAX => Some(stemmer.stem(&word).into_owned()),
            _ => Some(word),
        }
    }

    fn takes_as_english(&self, token: Token<'_>) -> bool {
        self.ascii_is_english && token.kind.is_word() && token.text.is_ascii()
    }

    /// The configuration whose dictionary receives the token.
    pub fn dictionary(&self, token: Token<'_>) -> Option<&'static Configuration> {
        text_search::configuration_named(match token.kind {
            kind if kind.is_ignored() => return None,
            _ if self.takes_as_english(token) => "english",
            kind if kind.is_word() => self.name,
            _ => "simple",
        })
    }

    /// The outer `None` is a token that takes no position; the inner one is a stop word, which does.
    pub fn lexeme(&self, token: Token<'_>) -> Option<Option<String>> {
        interrupt::checkpoint();
        match token.kind {
            _ if token.kind.is_ignored() || token.text.len() > lexeme::BYTES_MAX => None,
            _ if self.takes_as_english(token) => Some(Config::new(self.dictionary(token)?).stem(token.text)),
            kind if kind.is_word() => Some(self.stem(token.text)),
            _ => Some(Some(letter_case::lower(token.text))),
        }
    }

    /// The lexeme at each position of the text.
    fn lexemes(&self, text: &str) -> impl Iterator<Item = Option<String>> {
        tokenize(text).into_iter().filter_map(|token| self.lexeme(token))
    }

    /// One unused position separates the texts, so that no phrase spans two of them.
    pub fn vector<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> TsVector {
        let (mut entries, mut index) = (Vec::new(), 0);
        for text in texts {
            let count = entries.len();
            for lexeme in self.lexemes(text) {
                index += 1;
                entries.extend(lexeme.map(|lexeme| Entry { lexeme, positions: vec![Position::new(index, 0)] }));
            }
            index += usize::from(entries.len() > count);
        }
        TsVector::new(entries)
    }

    /// The lexemes of the term's text, each with its modifiers, as a phrase or joined by AND.
    pub fn query(&self, term: &Term, as_phrase: bool) -> SqlResult<Option<Node>> {
        let (mut query, mut previous) = (None, 0);
        for (index, lexeme) in self.lexemes(&term.lexeme).enumerate() {
            let Some(lexeme) = lexeme else { continue };
            let operator = if as_phrase { Operator::phrase((index - previous) as i64)? } else { Operator::And };
            query = Node::join(query, operator, Some(Node::Term(Term { lexeme, ..*term })))?;
            previous = index;
        }
        Ok(query)
    }
}
