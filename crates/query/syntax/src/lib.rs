//! The lexer, the SQL and PL/pgSQL grammars, and their syntax trees.
//!
//! The SQL parser is a recursive-descent version of PostgreSQL 15's `gram.y`. It has the same tokens, keyword
//! categories and operator precedence, so `-2 ^ 2` is 4 and `a ~ b || c` is `(a ~ b) || c`, and its errors have the
//! same positions. Unsupported statements are recognised by their first words and become
//! [`ast::Statement::NotSupported`].
//!
//! **Depth.** A tree deeper than [`DEPTH_MAX`] is rejected with 54001, so code that walks, clones or drops a tree
//! may recurse. Chains of AND and OR are flat lists and have no such limit.

pub mod ast;
mod error;
mod fingerprint;
mod grammar;
pub mod keyword;
mod lexer;
mod normalize;
pub mod plpgsql;
mod position;
mod redact;
#[cfg(test)]
mod tests;
mod words;

use std::ops::Range;

use self::ast::{At, Expr, Statement, TypeName};
pub use self::error::{SyntaxError, SyntaxFailure, SyntaxResult};
pub use self::fingerprint::{Fingerprint, Literal, LiteralKind, fingerprint, literals_like};
pub use self::grammar::DEPTH_MAX;
use self::grammar::Parser;
use self::lexer::TokenKind;
pub use self::normalize::{leading_keywords, normalize, statement_id};
pub use self::position::position;
pub use self::redact::{QUOTED_BYTES_MAX, abridge, is_sensitive, redact};
pub use self::words::{names, names_no_table, names_the_caller, without_unknown_names};

/// One statement of a source text.
#[derive(Clone, Debug)]
pub struct ParsedStatement {
    pub statement: Statement,
    /// Its bytes in the source, without the semicolon. Positions (`at`) count from the start of the source.
    pub range: Range<usize>,
    /// The first parameter that it names (`$1`), with its position.
    pub parameter: Option<(u32, At)>,
}

/// The statements of a text; none for an empty one.
pub fn parse(source: &str) -> SyntaxResult<Vec<ParsedStatement>> {
    error::limited(source, || {
        let tokens = lexer::tokens(source)?;
        Parser::new(source, &tokens).statements()
    })
}

/// The text up to its last token other than a semicolon, so that it can be embedded in another statement. A text with an
/// invalid token is returned whole.
pub fn without_terminator(source: &str) -> &str {
    let Ok(tokens) = error::limited(source, || lexer::tokens(source)) else { return source };
    let last = tokens.iter().rfind(|token| !matches!(token.kind, TokenKind::Semicolon | TokenKind::End));
    &source[..last.map_or(0, |token| token.end as usize)]
}

/// One expression alone: a default, a check, an index expression from the catalog.
pub fn parse_expression(source: &str) -> SyntaxResult<Expr> {
    let tokens = lexer::tokens(source)?;
    let mut parser = Parser::new(source, &tokens);
    let expr = parser.expression()?;
    parser.expect_end()?;
    Ok(expr)
}

/// One type alone, as `regtype` and `to_regtype` read it.
pub fn parse_type(source: &str) -> SyntaxResult<TypeName> {
    let tokens = lexer::tokens(source)?;
    let mut parser = Parser::new(source, &tokens);
    let ty = parser.type_name()?;
    parser.expect_end()?;
    Ok(ty)
}

/// The statements of a [`ast::RoutineBody::Standard`], as SQL texts. `RETURN x` becomes `SELECT x`.
pub fn standard_body_statements(body: &str) -> SyntaxResult<Vec<String>> {
    let tokens = lexer::tokens(body)?;
    Parser::new(body, &tokens).standard_body()
}

/// The position and the text of each token.
pub fn tokens(source: &str) -> SyntaxResult<Vec<(At, &str)>> {
    Ok(lexer::tokens(source)?.iter().map(|token| (token.start, token.text(source))).collect())
}
