//! The words of a text that need not be a valid statement: its names, and the values that are spelled like names, as in
//! `SET app.token = sesame`.

use std::collections::BTreeSet;

use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::{Lexer, Token, TokenKind};

/// The tokens before the end of the text or its first lexical error.
pub(crate) fn readable_tokens(source: &str) -> Vec<Token> {
    let mut lexer = Lexer::new(source);
    std::iter::from_fn(|| lexer.next_token().ok().filter(|token| token.kind != TokenKind::End)).collect()
}

fn is_name(token: &Token) -> bool {
    matches!(token.kind, TokenKind::Word | TokenKind::Quoted | TokenKind::UnicodeQuoted)
}

/// The positions of the values of settings and options, and of a password that is no string literal. Each statement is parsed as
/// far as it is valid.
pub(crate) fn positions(source: &str, tokens: &[Token]) -> BTreeSet<u32> {
    use Kw::{Delete, Insert, Merge, Select, Update, Values, With};
    let mut found = BTreeSet::new();
    for statement in tokens.split(|token| token.kind == TokenKind::Semicolon) {
        let (Some(first), Some(last)) = (statement.first(), statement.last()) else { continue };
        if matches!(first.kind, TokenKind::Keyword(Select | With | Values | Insert | Update | Delete | Merge)) {
            continue;
        }
        let ended = [statement, &[Token { kind: TokenKind::End, start: last.end, end: last.end }]].concat();
        let mut parser = Parser::new(source, &ended);
        if parser.statements().is_err() {
            let passwords = statement.windows(2).filter(|two| two[0].kind == TokenKind::Keyword(Kw::Password));
            found.extend(passwords.map(|two| two[1].start));
        }
        found.extend(parser.setting_values);
    }
    found
}

/// The identifiers of a text that are no keywords, as the catalog spells them.
pub fn names(source: &str) -> BTreeSet<String> {
    readable_tokens(source).iter().filter(|token| is_name(token)).filter_map(|token| token.name(source).ok()?).collect()
}

/// The text with an empty string in place of each identifier that is not known. Such a name may be a value in the wrong quotes.
/// What follows a lexical error is left out.
pub fn without_unknown_names(source: &str, is_known: impl Fn(&str) -> bool) -> String {
    let (tokens, mut text, mut copied) = (readable_tokens(source), String::new(), 0);
    for token in tokens.iter().filter(|token| is_name(token)) {
        if !token.name(source).ok().flatten().is_some_and(|name| is_known(&name)) {
            text.push_str(&source[copied..token.start as usize]);
            text.push_str("''");
            copied = token.end as usize;
        }
    }
    text + &source[copied..tokens.last().map_or(0, |last| last.end as usize)]
}

/// True if a routine's body has none of the keywords with which a statement reads a table.
pub fn names_no_table(body: &str) -> bool {
    use Kw::{Execute, Fetch, From, Table};
    let reads = |token: &Token| matches!(token.kind, TokenKind::Keyword(From | Table | Execute | Fetch));
    crate::lexer::tokens(body).is_ok_and(|tokens| !tokens.iter().any(reads))
}

/// True if a text has one of the keywords or built-in functions with which a query finds out for which user it runs.
pub fn names_the_caller(source: &str) -> bool {
    use Kw::{CurrentRole, CurrentUser, SessionUser, User};
    let is_role =
        |token: &Token| matches!(token.kind, TokenKind::Keyword(CurrentRole | CurrentUser | SessionUser | User));
    let asks = |name: &String| ["current_setting", "pg_has_role", "system_user"].contains(&name.as_str());
    readable_tokens(source).iter().any(is_role) || names(source).iter().any(asks)
}
