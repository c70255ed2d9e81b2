//! The text of a stored query as tokens that can be inserted and copied. Each token keeps its bindings.

use std::ops::Range;

use catalog::{Choices, Reference, Referent, StoredQuery};
use syntax::ast::At;

/// The positions under which a token at a position may have bindings.
const POSITIONS: [fn(At) -> At; 4] =
    [|at| at, StoredQuery::cast_position, StoredQuery::second_position, StoredQuery::expansion_position];

#[derive(Clone)]
pub(super) struct Token {
    pub text: String,
    /// Its position in the original text, unless it is new.
    origin: Option<At>,
}

/// Replaces the tokens in a range.
pub(super) struct Edit {
    pub range: Range<usize>,
    pub tokens: Vec<Token>,
}

pub(super) struct Draft<'q> {
    pub original: &'q StoredQuery,
    pub tokens: Vec<Token>,
}

/// The tokens of a text, without bindings.
pub(super) fn new_tokens(text: &str) -> Vec<Token> {
    tokens_of(text).unwrap_or_default().into_iter().map(|token| Token { origin: None, ..token }).collect()
}

fn tokens_of(text: &str) -> Option<Vec<Token>> {
    let tokens = syntax::tokens(text).ok()?.into_iter().filter(|(_, text)| !text.is_empty());
    Some(tokens.map(|(at, text)| Token { text: text.to_owned(), origin: Some(at) }).collect())
}

impl<'q> Draft<'q> {
    pub fn new(original: &'q StoredQuery) -> Option<Draft<'q>> {
        Some(Draft { original, tokens: tokens_of(&original.text)? })
    }

    pub fn edited(&self, edit: &Edit) -> Draft<'q> {
        let tokens = [&self.tokens[..edit.range.start], &edit.tokens, &self.tokens[edit.range.end..]].concat();
        Draft { tokens, ..*self }
    }

    /// Whether there is a token at `index`, and it is one of `words` in any case.
    pub fn is(&self, index: usize, words: &[&str]) -> bool {
        self.tokens.get(index).is_some_and(|token| words.iter().any(|word| token.text.eq_ignore_ascii_case(word)))
    }

    pub fn text(&self, range: Range<usize>) -> String {
        self.tokens[range].iter().map(|token| token.text.as_str()).collect::<Vec<_>>().join(" ")
    }

    pub fn referent(&self, index: usize) -> Option<&'q Referent> {
        self.original.referent(self.tokens.get(index)?.origin?)
    }

    pub fn to_query(&self) -> StoredQuery {
        let original = self.original;
        // The old and the new position of each token.
        let (mut moves, mut end) = (Vec::new(), 0);
        for token in &self.tokens {
            moves.extend(token.origin.map(|origin| (origin, end)));
            end += token.text.len() as At + 1;
        }
        let of_policy =
            [StoredQuery::POLICY_TABLE_POSITION, StoredQuery::POLICY_TABLE_NAME_POSITION].map(|at| (at, at));
        let of_tokens = moves.iter().flat_map(|&(old, new)| POSITIONS.map(|position| (position(old), position(new))));
        let references = of_policy.into_iter().chain(of_tokens).filter_map(|(old, at)| {
            Some(Reference { at, target: with_moved_joins(original.referent(old)?.clone(), &moves) })
        });
        let moved = |choices: &[(At, types::Oid)]| {
            let at = |&(old, new): &(At, At)| choices.iter().filter(move |it| it.0 == old).map(move |it| (new, it.1));
            moves.iter().flat_map(at).collect::<Vec<_>>()
        };
        let choices = Choices {
            operators: moved(&original.choices.operators),
            constraints: moved(&original.choices.constraints),
            ..original.choices.clone()
        };
        let text = self.text(0..self.tokens.len());
        StoredQuery { choices, ..StoredQuery::new(text, references.collect(), original.depends_on.clone()) }
    }
}

/// A column of a join without a name is qualified by the join's position.
fn with_moved_joins(mut referent: Referent, moves: &[(At, At)]) -> Referent {
    let columns = match &mut referent {
        Referent::Star(columns) => &mut columns[..],
        Referent::Column(column) => std::slice::from_mut(column),
        _ => &mut [],
    };
    for qualifier in columns.iter_mut().flat_map(|it| &mut it.qualifier).filter(|it| StoredQuery::is_join_qualifier(it))
    {
        if let Some((_, new)) = moves.iter().find(|(old, _)| StoredQuery::join_qualifier(*old) == *qualifier) {
            *qualifier = StoredQuery::join_qualifier(*new);
        }
    }
    referent
}
