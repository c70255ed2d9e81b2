//! Grammar of identifiers, lists and literal tokens.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::{Category, Kw};
use crate::lexer::{TokenKind, syntax_error};
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    fn named(&mut self, allowed: impl Fn(Category) -> bool) -> SyntaxResult<Name> {
        let token = self.token();
        let fits = match token.kind {
            TokenKind::Word | TokenKind::Quoted | TokenKind::UnicodeQuoted => true,
            TokenKind::Keyword(keyword) => allowed(keyword.category()),
            _ => false,
        };
        if !fits {
            return Err(self.unexpected());
        }
        self.advance();
        let text = token.name(self.source)?.ok_or_else(|| self.unexpected())?;
        Ok(Name::new(text, token.start))
    }

    fn could_be(&self, ahead: usize, allowed: impl Fn(Category) -> bool) -> bool {
        match self.peek_at(ahead) {
            TokenKind::Word | TokenKind::Quoted | TokenKind::UnicodeQuoted => true,
            TokenKind::Keyword(keyword) => allowed(keyword.category()),
            _ => false,
        }
    }

    /// `ColId`: names of columns, tables and most things.
    pub(crate) fn name(&mut self) -> SyntaxResult<Name> {
        self.named(is_column_name)
    }

    pub(crate) fn could_be_name(&self) -> bool {
        self.could_be(0, is_column_name)
    }

    pub(crate) fn could_be_name_at(&self, ahead: usize) -> bool {
        self.could_be(ahead, is_column_name)
    }

    /// `ColLabel`: any word.
    pub(crate) fn label(&mut self) -> SyntaxResult<Name> {
        self.named(|_| true)
    }

    pub(crate) fn could_be_label(&self) -> bool {
        self.could_be(0, |_| true)
    }

    /// `BareColLabel`: a word that can be a column alias without AS.
    pub(crate) fn could_be_bare_label(&self) -> bool {
        match self.peek() {
            _ if self.begins_json_format() => false,
            TokenKind::Word | TokenKind::Quoted | TokenKind::UnicodeQuoted => true,
            TokenKind::Keyword(keyword) => keyword.is_bare_label(),
            _ => false,
        }
    }

    /// `NonReservedWord`.
    pub(crate) fn non_reserved(&mut self) -> SyntaxResult<Name> {
        self.named(|category| category != Category::Reserved)
    }

    /// `type_function_name`
    pub(crate) fn could_be_type_or_function(&self) -> bool {
        self.could_be(0, |category| matches!(category, Category::Unreserved | Category::TypeOrFunction))
    }

    /// The rest of `a.b.c` after its first name.
    pub(crate) fn attributes(&mut self, first: Name) -> SyntaxResult<Vec<Name>> {
        let mut names = vec![first];
        while self.take(TokenKind::Dot) {
            names.push(self.label()?);
        }
        Ok(names)
    }

    /// `any_name`
    pub(crate) fn any_name(&mut self) -> SyntaxResult<Vec<Name>> {
        let first = self.name()?;
        self.attributes(first)
    }

    pub(crate) fn object_name(&mut self) -> SyntaxResult<ObjectName> {
        let names = self.any_name()?;
        self.object_name_from(names)
    }

    pub(crate) fn object_name_from(&self, mut names: Vec<Name>) -> SyntaxResult<ObjectName> {
        if names.len() > 3 {
            let all = names.iter().map(Name::as_str).collect::<Vec<_>>().join(".");
            let message = format!("improper qualified name (too many dotted names): {all}");
            return Err(syntax_error(message, names[0].at, self.source));
        }
        let missing = || SyntaxError::new(sqlstate::INTERNAL_ERROR, "a name without parts");
        let name = names.pop().ok_or_else(missing)?;
        let schema = names.pop();
        Ok(ObjectName { database: names.pop(), schema, name })
    }

    /// `item, item, …`, at least one.
    pub(crate) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> SyntaxResult<T>) -> SyntaxResult<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(TokenKind::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// `(item, …)`
    pub(crate) fn parenthesized<T>(&mut self, item: impl FnMut(&mut Self) -> SyntaxResult<T>) -> SyntaxResult<Vec<T>> {
        self.expect(TokenKind::LeftParen)?;
        let items = self.list(item)?;
        self.expect(TokenKind::RightParen)?;
        Ok(items)
    }

    pub(crate) fn name_list(&mut self) -> SyntaxResult<Vec<Name>> {
        self.list(Self::name)
    }

    pub(crate) fn parenthesized_names(&mut self) -> SyntaxResult<Vec<Name>> {
        self.parenthesized(Self::name)
    }

    pub(crate) fn expressions(&mut self) -> SyntaxResult<Vec<Expr>> {
        self.list(Self::expression)
    }

    pub(crate) fn string(&mut self) -> SyntaxResult<String> {
        let token = self.token();
        match token.string(self.source)? {
            Some(text) => {
                self.advance();
                Ok(text.into_owned())
            }
            None => Err(self.unexpected()),
        }
    }

    /// `Iconst`: a number that fits into 32 bits.
    pub(crate) fn small_integer(&mut self) -> SyntaxResult<i32> {
        if self.peek() != TokenKind::Integer {
            return Err(self.unexpected());
        }
        let value = self.token().number(self.source).parse().map_err(|_| self.unexpected())?;
        self.advance();
        Ok(value)
    }

    /// `SignedIconst`, or wider where options of sequences allow it.
    pub(crate) fn signed_integer(&mut self) -> SyntaxResult<i64> {
        let negative = self.take_operator("-");
        if !negative {
            self.take_operator("+");
        }
        if self.peek() != TokenKind::Integer {
            return Err(self.unexpected());
        }
        let digits = self.token().number(self.source);
        let text = if negative { format!("-{digits}") } else { digits.into_owned() };
        let value = text.parse().map_err(|_| {
            let message = format!("value \"{text}\" is out of range for type bigint");
            SyntaxError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
                .at(Some(crate::position(self.source, self.at())))
        })?;
        self.advance();
        Ok(value)
    }

    pub(crate) fn if_exists(&mut self) -> bool {
        self.take_kws(&[Kw::If, Kw::Exists])
    }

    pub(crate) fn if_not_exists(&mut self) -> bool {
        self.take_kws(&[Kw::If, Kw::Not, Kw::Exists])
    }

    pub(crate) fn number_text(&mut self) -> SyntaxResult<String> {
        if !matches!(self.peek(), TokenKind::Integer | TokenKind::Decimal) {
            return Err(self.unexpected());
        }
        Ok(self.advance().number(self.source).into_owned())
    }

    /// `(item, …)` or `()`
    pub(crate) fn possibly_empty_list<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> SyntaxResult<T>,
    ) -> SyntaxResult<Vec<T>> {
        self.expect(TokenKind::LeftParen)?;
        let items = if self.peek() == TokenKind::RightParen { Vec::new() } else { self.list(item)? };
        self.expect(TokenKind::RightParen)?;
        Ok(items)
    }

    /// `(name, …)`, or nothing.
    pub(crate) fn optional_names(&mut self) -> SyntaxResult<Vec<Name>> {
        if self.peek() == TokenKind::LeftParen { self.parenthesized_names() } else { Ok(Vec::new()) }
    }

    /// `NonReservedWord_or_Sconst`
    pub(crate) fn word_or_string(&mut self) -> SyntaxResult<Name> {
        if self.token().is_string() { Ok(Name { at: self.at(), text: self.string()? }) } else { self.non_reserved() }
    }

    pub(crate) fn collate_clause(&mut self) -> SyntaxResult<Option<Vec<Name>>> {
        self.take_kw(Kw::Collate).then(|| self.any_name()).transpose()
    }
}

fn is_column_name(category: Category) -> bool {
    matches!(category, Category::Unreserved | Category::ColumnName)
}
