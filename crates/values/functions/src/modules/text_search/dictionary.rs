//! Text search dictionaries: what each template makes of a token.

use std::sync::{Arc, LazyLock};

use sqlstate::{SqlError, SqlResult};
use types::table::{Rows, StaticMap};
use types::text_search::{self, Definition, Rules, Template};
use types::{Datum, EvalContext, Oid, OrderVersion, SqlType, letter_case};

use super::stemmer::Stemmer;
use crate::unaccent::unaccent;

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

pub struct Dictionary {
    template: Template,
    stemmer: Option<Stemmer>,
    stop_words: &'static [&'static str],
    /// When false, it recognises only its stop words.
    accepts: bool,
    rules: Rules,
}

/// What a dictionary makes of a token that it recognises.
pub(super) enum Outcome {
    StopWord,
    Lexeme(String),
    /// The next dictionary receives this in place of the token.
    Filtered(String),
}

/// A built-in or user-defined object. Only the latter needs a session.
pub(super) fn definition(oid: Oid, ctx: &EvalContext<'_>) -> Option<Arc<Definition>> {
    let built_in = text_search::built_in().get(&oid).map(|(_, definition)| definition.clone());
    built_in.or_else(|| ctx.environment.definitions().text_search(oid))
}

pub(super) fn missing(kind: &str, oid: Oid) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search {kind} with OID {} does not exist", oid.0))
}

impl Dictionary {
    /// Fails if the options do not suit the template.
    pub fn new(template: Template, options: &[(String, String)], rules: Rules) -> SqlResult<Dictionary> {
        let invalid = |message: String| Err(SqlError::invalid_parameter(message));
        let mut dictionary = Dictionary { template, stemmer: None, stop_words: &[], accepts: true, rules };
        for (position, (name, value)) in options.iter().enumerate() {
            if options[..position].iter().any(|(earlier, _)| earlier == name) {
                return invalid(format!("multiple {name} parameters"));
            }
            match (template, name.as_str()) {
                (Template::Simple | Template::Snowball, "stopwords") => dictionary.stop_words = stop_words(value)?,
                (Template::Simple, "accept") => dictionary.accepts = accepts(value)?,
                (Template::Snowball, "language") => dictionary.stemmer = Some(stemmer(value, rules.version)?),
                (Template::Unaccent, "rules") if value == "unaccent" => {}
                (Template::Unaccent, "rules") => {
                    return Err(SqlError::not_supported(format!("the rules file \"{value}\"")));
                }
                _ => return invalid(format!("unrecognized {} dictionary parameter: \"{name}\"", template.name())),
            }
        }
        match template {
            Template::Snowball if dictionary.stemmer.is_none() => invalid("missing Language parameter".to_owned()),
            Template::Unaccent if options.is_empty() => invalid("missing Rules parameter".to_owned()),
            _ => Ok(dictionary),
        }
    }

    pub(super) fn by_oid(oid: Oid, ctx: &EvalContext<'_>) -> SqlResult<Dictionary> {
        match definition(oid, ctx).as_deref() {
            Some(Definition::Dictionary { template, options }) => {
                Dictionary::new(*template, options, ctx.environment.text_search_rules())
            }
            _ => Err(missing("dictionary", oid)),
        }
    }

    /// `None` if the dictionary does not recognise the token.
    pub(super) fn lexize(&self, token: &str) -> Option<Outcome> {
        if self.template == Template::Unaccent {
            return Some(unaccent(token)).filter(|plain| plain != token).map(Outcome::Filtered);
        }
        let word = if self.rules.has_ascii_ctype { token.to_ascii_lowercase() } else { letter_case::lower(token) };
        Some(match &self.stemmer {
            _ if word.is_empty() || self.stop_words.binary_search(&&word[..]).is_ok() => Outcome::StopWord,
            _ if !self.accepts => return None,
            Some(stemmer) if word.len() <= STEMMED_BYTES_MAX => Outcome::Lexeme(stemmer.stem(&word).into_owned()),
            _ => Outcome::Lexeme(word),
        })
    }
}

impl Outcome {
    pub fn into_text(self) -> Option<String> {
        match self {
            Outcome::StopWord => None,
            Outcome::Lexeme(text) | Outcome::Filtered(text) => Some(text),
        }
    }

    /// The result of `ts_lexize`.
    pub fn into_array(self) -> Datum {
        Datum::array(SqlType::TEXT, self.into_text().into_iter().map(Datum::text).collect())
    }
}

fn stop_words(list: &str) -> SqlResult<&'static [&'static str]> {
    match STOP_WORDS.get(list) {
        Some(words) => Ok(words.as_slice()),
        None if list.is_empty() => Ok(&[]),
        None => Err(SqlError::not_supported(format!("the stop-word file \"{list}\""))
            .with_detail("Only the lists that come with PostgreSQL are available.")),
    }
}

fn stemmer(language: &str, version: OrderVersion) -> SqlResult<Stemmer> {
    Stemmer::of(&language.to_ascii_lowercase(), version).ok_or_else(|| {
        let message = format!("no Snowball stemmer available for language \"{language}\" and encoding \"UTF8\"");
        SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
    })
}

fn accepts(value: &str) -> SqlResult<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "accept requires a Boolean value")),
    }
}
