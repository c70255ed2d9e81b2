//! The form in which statement statistics keep a statement: without comments, and with `$n` in place of each constant.
//!
//! Any text has such a form, also one that is no valid statement. What follows a lexical error is left out.

use std::fmt::Write;

use crate::keyword::{Category, Kw};
use crate::lexer::{Lexer, Token, TokenKind};
use crate::words;

/// The types whose modifiers, as in `varchar(10)`, are not constants.
const MODIFIED_TYPES: [&str; 18] = [
    "bit",
    "char",
    "character",
    "decimal",
    "float",
    "geography",
    "geometry",
    "halfvec",
    "interval",
    "numeric",
    "time",
    "timestamp",
    "timestamptz",
    "timetz",
    "varbit",
    "varchar",
    "varying",
    "vector",
];

/// The text without comments and constants. The placeholders are numbered after the statement's own parameters.
pub fn normalize(source: &str) -> String {
    let pieces = pieces(source);
    let parameters = pieces.iter().filter(|piece| piece.token.kind == TokenKind::Param);
    let mut number =
        parameters.filter_map(|piece| piece.token.text(source)[1..].parse::<u32>().ok()).max().unwrap_or(0);
    let mut text = String::new();
    let mut end = pieces.first().map_or(0, |piece| piece.token.start);
    for Piece { token, is_constant } in pieces {
        let gap = &source[end as usize..token.start as usize];
        text.push_str(if gap.trim().is_empty() { gap } else { " " });
        if is_constant {
            number = number.saturating_add(1);
            write!(text, "${number}").expect("writing to a string does not fail");
        } else {
            text.push_str(token.text(source));
        }
        end = token.end;
    }
    text
}

/// The first two keywords, as in `ALTER USER`. The rest of a text with a syntax error may have constants outside their quotes.
pub fn leading_keywords(source: &str) -> String {
    let mut lexer = Lexer::new(source);
    let keyword = || lexer.next_token().ok().filter(|token| matches!(token.kind, TokenKind::Keyword(_)));
    std::iter::from_fn(keyword).take(2).map(|token| token.text(source)).collect::<Vec<_>>().join(" ")
}

/// A hash that ignores comments, spacing, the case of unquoted words, constants and the numbers of parameters. It is the
/// same on every node, and never zero.
pub fn statement_id(source: &str) -> i64 {
    // FNV-1a. No token contains the byte that ends one.
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    let mut add = |byte: u8| hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    for Piece { token, is_constant } in pieces(source) {
        let bytes = token.text(source).bytes();
        match token.kind {
            _ if is_constant => {}
            TokenKind::Param => {}
            TokenKind::Word | TokenKind::Keyword(_) => bytes.for_each(|byte| add(byte.to_ascii_lowercase())),
            _ => bytes.for_each(&mut add),
        }
        add(0xff);
    }
    (hash ^ (hash >> 32)).max(1).cast_signed()
}

/// A token, or a number with its sign.
struct Piece {
    token: Token,
    is_constant: bool,
}

fn pieces(source: &str) -> Vec<Piece> {
    let tokens = words::readable_tokens(source);
    let values = words::positions(source, &tokens);
    let mut tokens = tokens.into_iter().peekable();
    let mut scanner = Scanner { source, pieces: Vec::new(), depth: 0, by_list: None, in_modifier: false };
    while let Some(token) = tokens.next() {
        scanner.push(token, tokens.peek().map(|next| next.kind));
    }
    scanner.pieces.iter_mut().for_each(|piece| piece.is_constant |= values.contains(&piece.token.start));
    while scanner.pieces.pop_if(|piece| piece.token.kind == TokenKind::Semicolon).is_some() {}
    scanner.pieces
}

struct Scanner<'a> {
    source: &'a str,
    pieces: Vec<Piece>,
    /// The open parentheses and brackets.
    depth: usize,
    /// The depth of the ORDER BY or GROUP BY list that is being read.
    by_list: Option<usize>,
    in_modifier: bool,
}

impl Scanner<'_> {
    fn push(&mut self, mut token: Token, next: Option<TokenKind>) {
        let is_constant = match token.kind {
            TokenKind::Integer => !self.in_modifier && !self.is_ordinal(next),
            TokenKind::Decimal | TokenKind::Bits | TokenKind::Hex => true,
            TokenKind::Keyword(Kw::True | Kw::False | Kw::Null) => {
                self.is_dml() && !matches!(self.kind_before(1), Some(TokenKind::Keyword(Kw::Is | Kw::Not)))
            }
            _ => token.is_string(),
        };
        if is_constant && matches!(token.kind, TokenKind::Integer | TokenKind::Decimal) && self.ends_with_sign() {
            token.start = self.pieces.pop().map_or(token.start, |sign| sign.token.start);
        }
        self.follow_nesting(token.kind);
        self.pieces.push(Piece { token, is_constant });
    }

    fn follow_nesting(&mut self, kind: TokenKind) {
        self.in_modifier &= matches!(kind, TokenKind::Integer | TokenKind::Comma);
        match kind {
            TokenKind::LeftParen | TokenKind::LeftBracket => {
                let name = self.pieces.last().map_or("", |piece| piece.token.text(self.source));
                self.in_modifier =
                    kind == TokenKind::LeftParen && MODIFIED_TYPES.iter().any(|ty| ty.eq_ignore_ascii_case(name));
                self.depth += 1;
            }
            TokenKind::RightParen | TokenKind::RightBracket => {
                self.depth = self.depth.saturating_sub(1);
                self.by_list = self.by_list.filter(|depth| *depth <= self.depth);
            }
            TokenKind::Keyword(Kw::By) => {
                let begins_list = matches!(self.kind_before(1), Some(TokenKind::Keyword(Kw::Order | Kw::Group)));
                self.by_list = begins_list.then_some(self.depth);
            }
            TokenKind::Keyword(Kw::Select | Kw::Returning) | TokenKind::Semicolon => self.by_list = None,
            _ => {}
        }
    }

    /// The kind of the `count`th piece from the end.
    fn kind_before(&self, count: usize) -> Option<TokenKind> {
        Some(self.pieces[self.pieces.len().checked_sub(count)?].token.kind)
    }

    /// In other statements TRUE, FALSE and NULL are mostly a part of the syntax.
    fn is_dml(&self) -> bool {
        use Kw::{Delete, Insert, Merge, Select, Update, Values, With};
        let first = self.pieces.first().map(|piece| piece.token.kind);
        matches!(first, Some(TokenKind::Keyword(Select | With | Values | Insert | Update | Delete | Merge)))
    }

    /// True if an integer here stands for an output column.
    fn is_ordinal(&self, next: Option<TokenKind>) -> bool {
        self.by_list == Some(self.depth)
            && matches!(self.kind_before(1), Some(TokenKind::Keyword(Kw::By) | TokenKind::Comma))
            && !matches!(next, Some(TokenKind::Operator | TokenKind::ColonColon))
    }

    /// True after a minus that has no left operand.
    fn ends_with_sign(&self) -> bool {
        let is_unary = match self.kind_before(2) {
            Some(TokenKind::Keyword(Kw::End | Kw::Null | Kw::CurrentDate)) => false,
            Some(TokenKind::Keyword(keyword)) => keyword == Kw::Between || keyword.category() == Category::Reserved,
            Some(TokenKind::Operator | TokenKind::LeftParen | TokenKind::LeftBracket | TokenKind::Comma) => true,
            _ => false,
        };
        is_unary && self.pieces.last().is_some_and(|piece| piece.token.text(self.source) == "-")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_become_placeholders() {
        for (source, normalized) in [
            ("SELECT a - 1, -2.5, 'x' FROM t WHERE b = $1;", "SELECT a - $2, $3, $4 FROM t WHERE b = $1"),
            ("/* c */ select a -- secret\nfrom t where b is not null", "select a from t where b is not null"),
            ("insert into t values (true, null, x'1f', $$s$$)", "insert into t values ($1, $2, $3, $4)"),
            (
                "select 1::numeric(9, 2), f(3) order by 1, 2 limit 5",
                "select $1::numeric(9, 2), f($2) order by 1, 2 limit $3",
            ),
            (
                "select a group by 1, array[2, 3] union select a, 4",
                "select a group by 1, array[$1, $2] union select a, $3",
            ),
            ("create role ann password 'hun'\n'ter2'", "create role ann password $1"),
            ("select a from t where b = 'cut off", "select a from t where b ="),
            ("SET app.token = sesame; set a.b to \"sesame\", on", "SET app.token = $1; set a.b to $2, $3"),
            ("alter role ann set app.token = sesame", "alter role ann set app.token = $1"),
            ("alter role ann password \"sesame\"", "alter role ann password $1"),
            ("backup to 'x' with (passphrase = sesame, a = 'cut", "backup to $1 with (passphrase = $2, a ="),
            ("create view v as select a = b from t", "create view v as select a = b from t"),
            ("", ""),
        ] {
            assert_eq!(normalize(source), normalized);
        }
    }

    #[test]
    fn the_id_ignores_constants_and_layout() {
        let id = statement_id("select a from t where b = 1 order by 1");
        assert_eq!(id, statement_id("SELECT A\nFROM t /* c */ WHERE b=-7 ORDER BY 1;"));
        assert_eq!(id, statement_id("select a from t where b = $1 order by 1"));
        assert_ne!(id, statement_id("select a from t where b = 1 order by 2"));
        assert_ne!(id, statement_id("select \"A\" from t where b = 1 order by 1"));
    }
}
