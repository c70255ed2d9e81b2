//! Recognises the query syntax that PostgreSQL 16 to 18 added, which a node of cluster version 7 cannot read.

use crate::ast::{At, JsonConstruct};
use crate::grammar::Parser;
use crate::lexer::{self, Token, TokenKind};

/// Whether a valid statement or expression uses such syntax. In doubt it does. `is_bound` says whether the name at a position
/// is that of a function, a column or another object, and so no keyword.
pub fn uses_additions(source: &str, is_bound: &dyn Fn(At) -> bool) -> bool {
    let Ok(tokens) = lexer::tokens(source) else { return false };
    let folded: Vec<String> = tokens.iter().map(|token| token.text(source).to_ascii_lowercase()).collect();
    let words: Vec<&str> = folded.iter().map(String::as_str).collect();
    let (mut in_merge, mut in_returning) = (false, false);
    for (index, token) in tokens.iter().enumerate() {
        let is_keyword = !is_bound(token.start) && !matches!(words[..index], [.., "." | "as"]);
        let is_added = match words[index..] {
            [number, ..] if matches!(token.kind, TokenKind::Integer | TokenKind::Decimal) => {
                number.contains(['_', 'x', 'o', 'b'])
            }
            ["at", "local", ..] | ["is", "json", ..] | ["is", "not", "json", ..] => true,
            ["matched", "by", ..] | ["returning", "with", ..] | ["(", "merge", "into", ..] => true,
            ["returning", ..] => in_merge,
            ["old" | "new", ..] => in_returning,
            ["system_user", ..] => is_keyword,
            [name, "(", ..] => is_keyword && JsonConstruct::named(name).is_some(),
            _ => false,
        };
        if is_added {
            return true;
        }
        in_merge |= matches!(words[index..], ["merge", "into", ..]);
        in_returning |= words[index] == "returning";
    }
    has_unnamed_subquery(source, &tokens)
}

fn has_unnamed_subquery(source: &str, tokens: &[Token]) -> bool {
    let (mut statement, mut expression) = (Parser::new(source, tokens), Parser::new(source, tokens));
    statement.preparable().is_ok() && statement.unnamed_subqueries > 0
        || expression.expression().is_ok() && expression.unnamed_subqueries > 0
}
