//! Text search configurations: how tokens become lexemes.

use std::borrow::Cow;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::modules::text_search::lexeme;
use types::modules::text_search::query::{Node, Operator, Term};
use types::modules::text_search::vector::{Entry, Position, TsVector};
use types::text_search::{self, Definition, Rules};
use types::{Datum, EvalContext, Oid, SqlType};

use super::dictionary::{self, Dictionary, Outcome};
use super::parser::{Token, tokenize};

pub(super) struct Config {
    definition: Arc<Definition>,
    /// Each dictionary that the mappings name.
    dictionaries: Vec<(Oid, Dictionary)>,
    rules: Rules,
}

/// The value of `default_text_search_config`.
pub(super) fn current(ctx: &EvalContext<'_>) -> SqlResult<Oid> {
    let name = ctx.environment.setting("default_text_search_config");
    let name = name.as_deref().unwrap_or("pg_catalog.english");
    let found = match name.strip_prefix("pg_catalog.").and_then(text_search::configuration_named) {
        Some(built_in) => Some(built_in.oid),
        None => ctx.environment.oid_of_name(SqlType::REGCONFIG, name)?.map(Oid),
    };
    found.ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search configuration \"{name}\" does not exist"))
    })
}

/// The `tsvector` of a document in several parts. Positions continue from one part to the next, but no token spans two.
pub fn document_vector(configuration: Oid, parts: &[&str], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    Ok(Datum::custom(Config::by_oid(configuration, ctx)?.vector_with_gap(parts.iter().copied(), 0)))
}

impl Config {
    pub fn by_oid(oid: Oid, ctx: &EvalContext<'_>) -> SqlResult<Config> {
        let definition = dictionary::definition(oid, ctx).filter(|it| matches!(**it, Definition::Configuration(_)));
        let definition = definition.ok_or_else(|| dictionary::missing("configuration", oid))?;
        let mut dictionaries: Vec<(Oid, Dictionary)> = Vec::new();
        for &oid in definition.mappings().iter().flat_map(|(_, oids)| oids) {
            if dictionaries.iter().all(|(known, _)| *known != oid) {
                dictionaries.push((oid, Dictionary::by_oid(oid, ctx)?));
            }
        }
        Ok(Config { definition, dictionaries, rules: ctx.environment.text_search_rules() })
    }

    pub fn tokens<'t>(&self, text: &'t str) -> Vec<Token<'t>> {
        tokenize(text, self.rules)
    }

    /// The dictionaries that receive the token, in their order.
    pub fn dictionaries(&self, token: Token<'_>) -> impl Iterator<Item = &(Oid, Dictionary)> {
        let mapped = self.definition.mappings().iter().find(|(kind, _)| *kind == token.kind as i32);
        let oids = mapped.into_iter().flat_map(|(_, oids)| oids);
        oids.filter_map(|oid| self.dictionaries.iter().find(|(known, _)| known == oid))
    }

    /// The outer `None` is a token that takes no position; the inner one is a stop word, which does.
    pub fn lexeme(&self, token: Token<'_>) -> Option<Option<String>> {
        let mut text = Cow::Borrowed(token.text);
        for (_, dictionary) in self.dictionaries(token) {
            interrupt::checkpoint();
            if text.len() > lexeme::BYTES_MAX {
                break;
            }
            match dictionary.lexize(&text) {
                Some(Outcome::Filtered(filtered)) => text = Cow::Owned(filtered),
                Some(outcome) => return Some(outcome.into_text()),
                None => {}
            }
        }
        None
    }

    /// The lexeme at each position of the text.
    fn lexemes(&self, text: &str) -> impl Iterator<Item = Option<String>> {
        self.tokens(text).into_iter().filter_map(|token| self.lexeme(token))
    }

    /// One unused position separates the texts, so that no phrase spans two of them.
    pub fn vector<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> TsVector {
        self.vector_with_gap(texts, 1)
    }

    fn vector_with_gap<'a>(&self, texts: impl IntoIterator<Item = &'a str>, gap: usize) -> TsVector {
        let (mut entries, mut index) = (Vec::new(), 0);
        for text in texts {
            let count = entries.len();
            for lexeme in self.lexemes(text) {
                index += 1;
                entries.extend(lexeme.map(|lexeme| Entry { lexeme, positions: vec![Position::new(index, 0)] }));
            }
            index += if entries.len() > count { gap } else { 0 };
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
