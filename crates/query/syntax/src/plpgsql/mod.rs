//! The PL/pgSQL grammar, after PostgreSQL's `pl_gram.y`.
//!
//! The parser resolves variables and labels. It keeps each embedded SQL expression or statement as a text with the
//! scope in which it appears ([`ast::Fragment`]), because SQL is bound only when it first runs.

pub mod ast;
mod block;
mod control;
mod cursor;
mod messages;
mod namespace;
mod parser;
mod sql;
#[cfg(test)]
mod tests;

use self::ast::{FragmentKind, Function};
pub use self::namespace::{Namespace, ScopeId};
use self::parser::BodyParser;
use crate::grammar::Parser;
use crate::{SyntaxError, SyntaxResult, lexer};

/// The parts of a function's declaration that affect how its body is parsed.
#[derive(Clone, Debug)]
pub struct Header {
    /// The label of the outermost scope.
    pub name: String,
    /// The names of each predeclared variable, such as `$1` and `id`. These get the first ids, in order.
    pub variables: Vec<Vec<String>>,
    pub result: ResultKind,
    pub returns_set: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultKind {
    Value,
    Void,
    OutParameters,
    Procedure,
}

pub fn parse(source: &str, header: &Header) -> SyntaxResult<Function> {
    crate::error::limited(source, || {
        let tokens = lexer::tokens(source)?;
        BodyParser::new(Parser::new(source, &tokens), header).function()
    })
}

/// Checks the syntax of the SQL in a function that was parsed from `source`. Error positions refer to `source`.
///
/// Syntax that is valid but not supported passes, because the function may never reach it.
pub fn check_fragments(function: &Function, source: &str) -> SyntaxResult<()> {
    for fragment in &function.fragments {
        let Err(mut error) = crate::parse(&fragment.sql) else { continue };
        if error.state() == sqlstate::FEATURE_NOT_SUPPORTED {
            continue;
        }
        let prefix = if fragment.kind == FragmentKind::Expression { ast::EXPRESSION_PREFIX.len() as u32 } else { 0 };
        let start = crate::position(source, fragment.at);
        error.0.position = error.0.position.map(|position| (start + position - 1).saturating_sub(prefix));
        return Err(error);
    }
    Ok(())
}

fn unrecognized_condition(name: &str) -> SyntaxError {
    SyntaxError::new(sqlstate::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""))
}

/// The SQLSTATE that RAISE uses for a condition name or a five-character code.
pub fn condition_code(condition: &str) -> SyntaxResult<&str> {
    if is_sqlstate(condition) {
        return Ok(condition);
    }
    error_codes(condition).next().ok_or_else(|| unrecognized_condition(condition))
}

fn is_sqlstate(code: &str) -> bool {
    code.len() == 5 && code.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
}

/// The codes of a condition name, without those of the success and warning classes.
fn error_codes(name: &str) -> impl Iterator<Item = &'static str> {
    sqlstate::codes_named(name).filter(|code| sqlstate::ErrorKind::of(code) != sqlstate::ErrorKind::Completion)
}
