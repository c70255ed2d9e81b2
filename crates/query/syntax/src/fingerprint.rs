//! Statement fingerprints: a cache key that is equal for statements that differ only in their literals.
//!
//! Only the lexer runs. Two texts with the same key have the same tokens apart from the values of their literals.

use std::borrow::Cow;
use std::ops::Range;

use crate::keyword::Kw;
use crate::lexer::{Lexer, Token, TokenKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint<'a> {
    /// The tokens without comments, with each literal replaced by a placeholder for its [`LiteralKind`].
    pub key: String,
    /// In source order.
    pub literals: Vec<Literal<'a>>,
    /// Whether the text contains a `$n`.
    pub has_parameters: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Literal<'a> {
    pub kind: LiteralKind,
    /// The digits of a number, or the contents of a string. A sign is a separate token and stays in the key.
    pub value: Cow<'a, str>,
    /// The bytes of the token in the source.
    pub range: Range<usize>,
}

/// The type that PostgreSQL gives a literal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LiteralKind {
    Int4,
    Int8,
    /// A number with a point or an exponent, or an integer too large for `int8`.
    Numeric,
    String,
}

impl LiteralKind {
    /// No sequence of tokens contains a backslash outside quotes, so these cannot be confused with source text.
    fn placeholder(self) -> &'static str {
        match self {
            LiteralKind::Int4 => "\\i",
            LiteralKind::Int8 => "\\l",
            LiteralKind::Numeric => "\\n",
            LiteralKind::String => "\\s",
        }
    }
}

/// Fingerprints a text that holds exactly one query, INSERT, UPDATE or DELETE.
///
/// Returns `None` for any other text, including `SELECT … INTO` and text with a lexical error. The text may still
/// have a syntax error.
pub fn fingerprint(source: &str) -> Option<Fingerprint<'_>> {
    let mut lexer = Lexer::new(source);
    let mut token = lexer.next_token().ok()?;
    let TokenKind::Keyword(Kw::Select | Kw::With | Kw::Values | Kw::Insert | Kw::Update | Kw::Delete) = token.kind
    else {
        return None;
    };
    lexer.ignore_keywords();
    let is_word = |token: Token, word: &str| {
        (token.end - token.start) as usize == word.len() && token.text(source).eq_ignore_ascii_case(word)
    };
    let key = String::with_capacity(source.len() + source.len() / 2);
    let mut fingerprint = Fingerprint { key, literals: Vec::new(), has_parameters: false };
    while !matches!(token.kind, TokenKind::Semicolon | TokenKind::End) {
        fingerprint.push(token, source)?;
        let next = lexer.next_token().ok()?;
        if is_word(next, "into") && !is_word(token, "insert") {
            return None;
        }
        token = next;
    }
    while token.kind == TokenKind::Semicolon {
        token = lexer.next_token().ok()?;
    }
    (token.kind == TokenKind::End).then_some(fingerprint)
}

/// The literals of `source`, if it differs from `model` in nothing but their values, and so has its fingerprint. Only the literals
/// are lexed. `places` has the kind and the range of each literal of `model`.
pub fn literals_like<'a>(
    source: &'a str,
    model: &str,
    places: impl ExactSizeIterator<Item = (LiteralKind, Range<usize>)>,
) -> Option<Vec<Literal<'a>>> {
    let (mut literals, mut at, mut model_at) = (Vec::with_capacity(places.len()), 0, 0);
    for (kind, range) in places {
        let rest = source[at..].strip_prefix(&model[model_at..range.start])?;
        // The first byte may decide where the preceding token ends.
        let (first, model_first) = (*rest.as_bytes().first()?, model.as_bytes()[range.start]);
        if first != model_first && !(first.is_ascii_digit() && model_first.is_ascii_digit()) {
            return None;
        }
        let token = Lexer::starting_at(source, source.len() - rest.len()).next_token().ok()?;
        let literal = Literal::of(token, source).filter(|literal| literal.kind == kind)?;
        (at, model_at) = (literal.range.end, range.end);
        literals.push(literal);
    }
    (source[at..] == model[model_at..]).then_some(literals)
}

impl<'a> Literal<'a> {
    /// `None` for another token, and for a string with an invalid escape.
    fn of(token: Token, source: &'a str) -> Option<Literal<'a>> {
        let (kind, value) = match token.kind {
            TokenKind::Integer => {
                let digits = token.number(source);
                (integer_kind(&digits), digits)
            }
            TokenKind::Decimal => (LiteralKind::Numeric, token.number(source)),
            _ if token.is_string() => (LiteralKind::String, token.string(source).ok()??),
            _ => return None,
        };
        Some(Literal { kind, value, range: token.start as usize..token.end as usize })
    }
}

impl<'a> Fingerprint<'a> {
    fn push(&mut self, token: Token, source: &'a str) -> Option<()> {
        if token.is_string() || matches!(token.kind, TokenKind::Integer | TokenKind::Decimal) {
            let literal = Literal::of(token, source)?;
            self.key.push_str(literal.kind.placeholder());
            self.literals.push(literal);
        } else {
            self.has_parameters |= token.kind == TokenKind::Param;
            self.key.push_str(token.text(source));
            self.key.push(' ');
        }
        Some(())
    }
}

fn integer_kind(digits: &str) -> LiteralKind {
    match digits.parse::<i64>() {
        Ok(value) if i32::try_from(value).is_ok() => LiteralKind::Int4,
        Ok(_) => LiteralKind::Int8,
        Err(_) => LiteralKind::Numeric,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(source: &str) -> Option<String> {
        fingerprint(source).map(|fingerprint| fingerprint.key)
    }

    #[test]
    fn key_ignores_literal_values_and_comments() {
        let first = key("select a from t where b = 1 and c = 'x'");
        assert_eq!(first, key("select a /* id */ from t where b=27 and c = E'y\\n';"));
        assert_ne!(first, key("select a from t where b = 3000000000 and c = 'x'"));
        assert_ne!(first, key("select a from t where b = '1' and c = 'x'"));
    }

    #[test]
    fn literals_are_listed_in_order() {
        let literals = fingerprint("insert into t values (-7, 1.5, 'it''s')").unwrap().literals;
        let found: Vec<_> = literals.iter().map(|one| (one.kind, &*one.value, one.range.start)).collect();
        assert_eq!(
            found,
            [(LiteralKind::Int4, "7", 23), (LiteralKind::Numeric, "1.5", 26), (LiteralKind::String, "it's", 31)]
        );
    }

    #[test]
    fn a_text_is_like_a_model_only_if_it_has_its_fingerprint() {
        let values =
            "1|22|3000000000|0x1f|1_0|1.5|.5|1e3|1e|1.|-1|'a'|'ä''b'|'a'\n'b'|'|E'\\''|E'\\u0'|E|$$a$$|$1|1 or 1|x|";
        let mut matches = 0;
        for frame in
            ["select ?", "select?", "select 1 + ?, 'c'", "select a.?", "select ?..2", "select ?\n'c'", "select 1?"]
        {
            let texts: Vec<String> = values.split('|').map(|value| frame.replace('?', value)).collect();
            for (model, known) in texts.iter().filter_map(|model| Some((model, fingerprint(model)?))) {
                for text in &texts {
                    let places = known.literals.iter().map(|literal| (literal.kind, literal.range.clone()));
                    if let Some(literals) = literals_like(text, model, places) {
                        assert_eq!(
                            fingerprint(text),
                            Some(Fingerprint { literals, ..known.clone() }),
                            "{model}, {text}"
                        );
                        matches += usize::from(text != model);
                    }
                }
            }
        }
        assert!(matches > 20);
    }

    #[test]
    fn other_statements_have_no_fingerprint() {
        for source in
            ["", "begin", "select 1; select 2", "select 1 into t", "SELECT 1 INTO t", "select 'a", "explain select 1"]
        {
            assert_eq!(key(source), None, "{source}");
        }
    }
}
