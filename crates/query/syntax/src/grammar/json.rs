//! Grammar of the SQL/JSON constructs.
//!
//! Their words are not keywords, so every name that PostgreSQL 15 accepts stays valid. A construct is read as an ordinary call for as
//! long as it looks like one.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    /// Consumes all the unquoted words of `phrase`, or none.
    pub(super) fn take_phrase(&mut self, phrase: &str) -> bool {
        let found = phrase.split(' ').enumerate().all(|(ahead, word)| self.text_at(ahead).eq_ignore_ascii_case(word));
        if found {
            self.next += phrase.split(' ').count();
        }
        found
    }

    /// All between the parentheses.
    pub(super) fn json_arguments(&mut self, construct: JsonConstruct, call: &mut Call) -> SyntaxResult<()> {
        use JsonConstruct as C;
        let mut clauses = JsonClauses::new(construct);
        clauses.is_over_query = construct == C::Array && self.begins_query();
        if clauses.is_over_query {
            call.args.push(self.json_array_query()?);
        } else if !self.is(Kw::Returning) {
            self.ordinary_arguments(call)?;
        }
        call.sql_syntax = clauses.is_over_query
            || self.peek() != TokenKind::RightParen
            || construct == C::Object && call.args.is_empty();
        let has_pairs = matches!(construct, C::Object | C::ObjectAgg);
        if call.sql_syntax && !call.args.is_empty() && call.order_by.is_empty() {
            self.further_json_operands(&clauses, has_pairs, call)?;
        }

        let has_operands = match construct {
            C::Array => true,
            C::Object => call.sql_syntax,
            C::ObjectAgg | C::Table => call.sql_syntax && call.args.len() == 2,
            C::Exists | C::Value | C::Query => call.args.len() == 2,
            _ => call.args.len() == 1,
        };
        let is_ordinary = call.star
            || call.distinct
            || call.variadic
            || !call.arg_names.is_empty()
            || construct != C::ArrayAgg && !call.order_by.is_empty();
        if is_ordinary || !has_operands {
            return if call.sql_syntax { Err(self.unexpected()) } else { Ok(()) };
        }
        self.json_clauses(&mut clauses)?;
        call.json = Some(Box::new(clauses));
        Ok(())
    }

    fn json_array_query(&mut self) -> SyntaxResult<Expr> {
        let (mark, at) = (self.mark(), self.at());
        let query = self.query()?;
        Ok(Expr::new(ExprKind::Subquery(Box::new(Subquery { query, fingerprint: self.fingerprint(mark) })), at))
    }

    /// Continues after the last expression that an ordinary call could have had.
    fn further_json_operands(&mut self, clauses: &JsonClauses, has_pairs: bool, call: &mut Call) -> SyntaxResult<()> {
        if has_pairs && call.args.len() > 1 {
            return Err(self.unexpected());
        }
        loop {
            if has_pairs {
                if !self.take(TokenKind::Colon) {
                    self.expect_kw(Kw::Value)?;
                }
                call.args.push(self.expression()?);
            }
            if clauses.construct != JsonConstruct::Scalar
                && let Some(last) = call.args.pop()
            {
                call.args.push(self.with_json_format(last)?);
            }
            if clauses.is_over_query || !self.take(TokenKind::Comma) {
                break;
            }
            call.args.push(self.expression()?);
        }
        if self.is(Kw::Order) {
            call.order_by = self.order_by()?;
        }
        Ok(())
    }

    fn with_json_format(&mut self, operand: Expr) -> SyntaxResult<Expr> {
        let at = self.at();
        Ok(match self.json_format()? {
            None => operand,
            format => JsonClauses { format, ..JsonClauses::new(JsonConstruct::Format) }.applied_to(operand, at),
        })
    }

    /// FORMAT is no alias if JSON follows it.
    pub(super) fn begins_json_format(&self) -> bool {
        self.is_word("format") && self.text_at(1).eq_ignore_ascii_case("json")
    }

    fn json_format(&mut self) -> SyntaxResult<Option<JsonFormat>> {
        if !self.take_phrase("format json") {
            return Ok(None);
        }
        if !self.take_kw(Kw::Encoding) {
            return Ok(Some(JsonFormat::Json));
        }
        let name = self.name()?;
        let error = match name.text.to_ascii_lowercase().as_str() {
            "utf8" => return Ok(Some(JsonFormat::Utf8)),
            "utf16" | "utf32" => SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, "unsupported JSON encoding")
                .with_hint("Only UTF8 JSON encoding is supported."),
            _ => SyntaxError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized JSON encoding: {name}")),
        };
        Err(self.locate(error, name.at))
    }

    fn json_clauses(&mut self, clauses: &mut JsonClauses) -> SyntaxResult<()> {
        use JsonConstruct as C;
        let construct = clauses.construct;
        if matches!(construct, C::Object | C::ObjectAgg | C::Array | C::ArrayAgg) && !clauses.is_over_query {
            clauses.absent_on_null =
                !self.take_phrase("null on null") && (self.take_phrase("absent on null") || clauses.absent_on_null);
        }
        clauses.unique_keys = matches!(construct, C::Object | C::ObjectAgg | C::Parse) && self.unique_keys();
        if construct == C::Table && self.take_kw(Kw::As) {
            clauses.path_name = Some(self.name()?);
        }
        let has_path = matches!(construct, C::Exists | C::Value | C::Query | C::Table);
        if has_path && self.take_kw(Kw::Passing) {
            clauses.passing = self.list(|parser| {
                let value = parser.expression()?;
                let value = parser.with_json_format(value)?;
                parser.expect_kw(Kw::As)?;
                Ok((parser.label()?, value))
            })?;
        }
        if !matches!(construct, C::Parse | C::Scalar | C::Exists | C::Table) && self.take_kw(Kw::Returning) {
            clauses.returning = Some(self.type_name()?);
            clauses.format = self.json_format()?;
        }
        match construct {
            C::Query => self.wrapper_and_quotes(clauses)?,
            C::Table => clauses.columns = self.json_columns()?,
            _ => {}
        }
        if has_path { self.json_behaviors(clauses) } else { Ok(()) }
    }

    fn unique_keys(&mut self) -> bool {
        let is_unique = self.take_phrase("with unique");
        if is_unique || self.take_phrase("without unique") {
            self.take_phrase("keys");
        }
        is_unique
    }

    fn wrapper_and_quotes(&mut self, clauses: &mut JsonClauses) -> SyntaxResult<()> {
        use JsonWrapper::*;
        let wrappers = [
            ("without", Without),
            ("with conditional", Conditional),
            ("with unconditional", Unconditional),
            ("with", Unconditional),
        ];
        clauses.wrapper = wrappers.into_iter().find(|(phrase, _)| self.take_phrase(phrase)).map(|(_, wrapper)| wrapper);
        if clauses.wrapper.is_some() {
            self.take_kw(Kw::Array);
            self.expect_kw(Kw::Wrapper)?;
        }
        let (at, omits) = (self.at(), self.take_phrase("omit quotes"));
        if omits || self.take_phrase("keep quotes") {
            clauses.omits_quotes = Some(omits);
            self.take_phrase("on scalar string");
        }
        if omits && matches!(clauses.wrapper, Some(Conditional | Unconditional)) {
            return Err(self.error_at("SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used", at));
        }
        Ok(())
    }

    fn json_behaviors(&mut self, clauses: &mut JsonClauses) -> SyntaxResult<()> {
        use JsonBehavior as B;
        let all = [
            ("null", B::Null),
            ("error", B::Error),
            ("true", B::True),
            ("false", B::False),
            ("unknown", B::Unknown),
            ("empty object", B::EmptyObject),
            ("empty array", B::EmptyArray),
            ("empty", B::EmptyArray),
            ("default", B::Default),
        ];
        let mut next = usize::from(matches!(clauses.construct, JsonConstruct::Exists | JsonConstruct::Table));
        while let Some((_, behavior)) = all.into_iter().find(|(phrase, _)| self.take_phrase(phrase)) {
            let default = (behavior == B::Default).then(|| self.expression()).transpose()?;
            self.expect_kw(Kw::On)?;
            let Some(event) = (next..2).find(|event| self.take_phrase(["empty", "error"][*event])) else {
                return Err(self.unexpected());
            };
            (clauses.behaviors[event], clauses.defaults[event], next) = (Some(behavior), default, event + 1);
        }
        Ok(())
    }

    fn json_columns(&mut self) -> SyntaxResult<Vec<JsonColumn>> {
        self.expect_kw(Kw::Columns)?;
        self.nested(|parser| parser.parenthesized(Self::json_column))
    }

    fn json_column(&mut self) -> SyntaxResult<JsonColumn> {
        let name = self.name()?;
        if name.text == "nested" && (self.take_phrase("path") || self.token().is_string()) {
            let path = self.json_path()?;
            let name = self.take_kw(Kw::As).then(|| self.name()).transpose()?;
            return Ok(JsonColumn::Nested { path, name, columns: self.json_columns()? });
        }
        if self.take_kws(&[Kw::For, Kw::Ordinality]) {
            return Ok(JsonColumn::Ordinality(name));
        }
        let mut clauses =
            Box::new(JsonClauses { returning: Some(self.type_name()?), ..JsonClauses::new(JsonConstruct::Exists) });
        let exists = self.take_kw(Kw::Exists);
        if !exists {
            clauses.format = self.json_format()?;
        }
        let path = self.take_phrase("path").then(|| self.json_path()).transpose()?;
        if !exists {
            self.wrapper_and_quotes(&mut clauses)?;
            let is_query = clauses.format.is_some() || clauses.wrapper.is_some() || clauses.omits_quotes.is_some();
            clauses.construct = if is_query { JsonConstruct::Query } else { JsonConstruct::Value };
        }
        self.json_behaviors(&mut clauses)?;
        Ok(JsonColumn::Value { name, path, clauses })
    }

    fn json_path(&mut self) -> SyntaxResult<Expr> {
        Ok(Expr { at: self.at(), kind: ExprKind::Text(self.string()?) })
    }

    /// After `IS [NOT]`, at the word JSON.
    pub(super) fn json_predicate(&mut self, operand: Expr, negated: bool, at: At) -> Expr {
        use JsonConstruct::*;
        self.advance();
        let mut kinds =
            [("value", IsValue), ("object", IsObject), ("array", IsArray), ("scalar", IsScalar)].into_iter();
        let construct = kinds.find(|(word, _)| self.take_phrase(word)).map_or(IsValue, |(_, construct)| construct);
        let test =
            JsonClauses { unique_keys: self.unique_keys(), ..JsonClauses::new(construct) }.applied_to(operand, at);
        if negated { Expr::new(ExprKind::Not(Box::new(test)), at) } else { test }
    }
}
