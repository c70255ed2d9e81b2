//! Grammar of SELECT, VALUES, TABLE and set operations.

use super::expression::Parenthesized;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn begins_query(&self) -> bool {
        self.is_one_of(&[Kw::Select, Kw::With, Kw::Table])
            || self.is(Kw::Values) && self.peek_at(1) == TokenKind::LeftParen
    }

    /// Whether a clause follows that can continue a parenthesized query.
    pub(crate) fn continues_query(&self) -> bool {
        self.is_one_of(&[Kw::Union, Kw::Intersect, Kw::Except, Kw::Order, Kw::Limit, Kw::Offset, Kw::Fetch, Kw::For])
    }

    /// `SelectStmt`
    pub(crate) fn query(&mut self) -> SyntaxResult<Query> {
        self.nested(|parser| {
            let at = parser.at();
            let with = parser.with_clause()?;
            parser.query_after_with(with, at)
        })
    }

    pub(crate) fn query_after_with(&mut self, with: Option<With>, at: At) -> SyntaxResult<Query> {
        let first = self.query_operand()?;
        let body = self.set_operations(first, 0)?;
        self.query_clauses(with, body, at)
    }

    /// Continues after a query in parentheses that may be the first operand of a set operation.
    pub(crate) fn query_from(&mut self, first: Query, at: At) -> SyntaxResult<Query> {
        let body = self.set_operations(unwrapped(first), 0)?;
        self.query_clauses(None, body, at)
    }

    /// A query in one or more pairs of parentheses.
    fn parenthesized_query(&mut self) -> SyntaxResult<Query> {
        match self.parentheses()? {
            Parenthesized::Query(subquery) => Ok(subquery.query),
            Parenthesized::Exprs(_) => Err(self.unexpected()),
        }
    }

    fn query_operand(&mut self) -> SyntaxResult<QueryBody> {
        match self.peek() {
            TokenKind::LeftParen => Ok(unwrapped(self.parenthesized_query()?)),
            TokenKind::Keyword(Kw::Select) => self.select(),
            TokenKind::Keyword(Kw::Values) => {
                self.advance();
                Ok(QueryBody::Values(self.list(|parser| parser.parenthesized(Self::expression))?))
            }
            TokenKind::Keyword(Kw::Table) => {
                let at = self.at();
                self.advance();
                let table = self.relation(false)?;
                let star = Target { expr: Expr::new(ExprKind::Star(Vec::new()), at), alias: None };
                Ok(QueryBody::Select(Box::new(Select { targets: vec![star], from: vec![table], ..Select::default() })))
            }
            _ => Err(self.unexpected()),
        }
    }

    /// INTERSECT binds more tightly than UNION and EXCEPT; all associate to the left.
    fn set_operations(&mut self, mut left: QueryBody, min: u8) -> SyntaxResult<QueryBody> {
        loop {
            let at = self.at();
            let (kind, power) = match self.peek() {
                TokenKind::Keyword(Kw::Union) => (SetKind::Union, 1),
                TokenKind::Keyword(Kw::Except) => (SetKind::Except, 1),
                TokenKind::Keyword(Kw::Intersect) => (SetKind::Intersect, 2),
                _ => return Ok(left),
            };
            if power < min {
                return Ok(left);
            }
            self.advance();
            let all = self.take_kw(Kw::All);
            if !all {
                self.take_kw(Kw::Distinct);
            }
            let right_at = self.at();
            let right = self.nested(|parser| {
                let first = parser.query_operand()?;
                parser.set_operations(first, power + 1)
            })?;
            self.grow()?;
            let (left_query, right_query) = (Box::new(bare(left, at)), Box::new(bare(right, right_at)));
            left = QueryBody::SetOperation { kind, all, left: left_query, right: right_query, at };
        }
    }

    /// ORDER BY, LIMIT, OFFSET, FETCH, FOR UPDATE. Parentheses do not make a subquery: clauses outside them join those
    /// inside, and none may be given twice.
    fn query_clauses(&mut self, with: Option<With>, body: QueryBody, at: At) -> SyntaxResult<Query> {
        let mut query = bare(body, at);
        if let Some(with) = with {
            self.refuse_second(query.with.is_some(), "WITH", with.at)?;
            query.with = Some(with);
        }
        if self.is(Kw::Order) {
            self.refuse_second(!query.order_by.is_empty(), "ORDER BY", self.at())?;
            query.order_by = self.order_by()?;
        }
        let (mut limited, mut offset) = (false, false);
        loop {
            match self.peek() {
                TokenKind::Keyword(Kw::Limit) if !limited => {
                    self.refuse_second(query.limit.is_some(), "LIMIT", self.at())?;
                    self.advance();
                    query.limit = if self.take_kw(Kw::All) { None } else { Some(self.expression()?) };
                    if self.peek() == TokenKind::Comma {
                        let error = self.error_at("LIMIT #,# syntax is not supported", self.at());
                        return Err(error.with_hint("Use separate LIMIT and OFFSET clauses."));
                    }
                    limited = true;
                }
                TokenKind::Keyword(Kw::Fetch) if !limited => {
                    self.refuse_second(query.limit.is_some(), "LIMIT", self.at())?;
                    self.fetch_first(&mut query)?;
                    limited = true;
                }
                TokenKind::Keyword(Kw::Offset) if !offset => {
                    self.refuse_second(query.offset.is_some(), "OFFSET", self.at())?;
                    self.advance();
                    query.offset = Some(self.expression()?);
                    let _ = self.take_kw(Kw::Row) || self.take_kw(Kw::Rows);
                    offset = true;
                }
                TokenKind::Keyword(Kw::For) => self.locking(&mut query.locking)?,
                _ => break,
            }
        }
        if query.with_ties && query.order_by.is_empty() {
            return Err(self.error_at("WITH TIES cannot be specified without ORDER BY clause", query.at));
        }
        if query.with_ties && query.limit.as_ref().is_some_and(|limit| matches!(limit.kind, ExprKind::Null)) {
            return Err(SyntaxError::new(
                sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                "row count cannot be null in FETCH FIRST ... WITH TIES clause",
            ));
        }
        if query.with_ties && query.locking.iter().any(|locking| locking.wait == LockWait::SkipLocked) {
            return Err(self.error_at("SKIP LOCKED and WITH TIES options cannot be used together", query.at));
        }
        Ok(query)
    }

    fn refuse_second(&self, is_given: bool, clause: &str, at: At) -> SyntaxResult<()> {
        if is_given { Err(self.error_at(format!("multiple {clause} clauses not allowed"), at)) } else { Ok(()) }
    }

    fn fetch_first(&mut self, query: &mut Query) -> SyntaxResult<()> {
        self.expect_kw(Kw::Fetch)?;
        if !self.take_kw(Kw::First) {
            self.expect_kw(Kw::Next)?;
        }
        let at = self.at();
        query.limit = Some(if self.is_one_of(&[Kw::Row, Kw::Rows]) {
            Expr::new(ExprKind::Number("1".into()), at)
        } else {
            self.restricted_expression()?
        });
        if !self.take_kw(Kw::Row) {
            self.expect_kw(Kw::Rows)?;
        }
        if self.take_kw(Kw::With) {
            self.expect_kw(Kw::Ties)?;
            query.with_ties = true;
            return Ok(());
        }
        self.expect_kw(Kw::Only)
    }

    fn locking(&mut self, clauses: &mut Vec<Locking>) -> SyntaxResult<()> {
        self.expect_kw(Kw::For)?;
        if self.take_kws(&[Kw::Read, Kw::Only]) {
            return Ok(());
        }
        let strength = if self.take_kw(Kw::Update) {
            LockStrength::Update
        } else if self.take_kw(Kw::Share) {
            LockStrength::Share
        } else if self.take_kw(Kw::No) {
            self.expect_kws(&[Kw::Key, Kw::Update])?;
            LockStrength::NoKeyUpdate
        } else {
            self.expect_kws(&[Kw::Key, Kw::Share])?;
            LockStrength::KeyShare
        };
        let of = if self.take_kw(Kw::Of) { self.list(Self::object_name)? } else { Vec::new() };
        let wait = if self.take_kw(Kw::Nowait) {
            LockWait::NoWait
        } else if self.take_kw(Kw::Skip) {
            self.expect_kw(Kw::Locked)?;
            LockWait::SkipLocked
        } else {
            LockWait::Block
        };
        clauses.push(Locking { strength, of, wait });
        Ok(())
    }

    pub(crate) fn order_by(&mut self) -> SyntaxResult<Vec<OrderItem>> {
        self.expect_kws(&[Kw::Order, Kw::By])?;
        self.list(Self::order_item)
    }

    fn order_item(&mut self) -> SyntaxResult<OrderItem> {
        let expr = self.expression()?;
        let direction = if self.take_kw(Kw::Using) {
            let at = self.at();
            Direction::Using(self.operator()?, at)
        } else {
            self.direction()
        };
        Ok(OrderItem { expr, direction, nulls_first: self.nulls_order()? })
    }

    pub(crate) fn direction(&mut self) -> Direction {
        if self.take_kw(Kw::Asc) {
            Direction::Ascending
        } else if self.take_kw(Kw::Desc) {
            Direction::Descending
        } else {
            Direction::Default
        }
    }

    pub(crate) fn nulls_order(&mut self) -> SyntaxResult<Option<bool>> {
        if !self.take_kw(Kw::Nulls) {
            return Ok(None);
        }
        if self.take_kw(Kw::First) {
            return Ok(Some(true));
        }
        self.expect_kw(Kw::Last)?;
        Ok(Some(false))
    }

    fn select(&mut self) -> SyntaxResult<QueryBody> {
        self.expect_kw(Kw::Select)?;
        let mut select = Select { distinct: self.distinctness()?, ..Select::default() };
        let no_targets = [Kw::From, Kw::Where, Kw::Into, Kw::Group, Kw::Having, Kw::Window];
        let ends = matches!(self.peek(), TokenKind::RightParen | TokenKind::Semicolon | TokenKind::End);
        let needs_targets = !matches!(select.distinct, Distinctness::All);
        if needs_targets || !ends && !self.is_one_of(&no_targets) && !self.continues_query() {
            select.targets = self.targets()?;
        }
        if self.take_kw(Kw::Into) {
            if self.could_be_name_at(1) || self.is_at(1, Kw::Table) {
                select.into_persistence = self.persistence();
            }
            self.take_kw(Kw::Table);
            select.into = Some(self.object_name()?);
        }
        if self.take_kw(Kw::From) {
            select.from = self.list(Self::table_ref)?;
            select.system_time = self.system_time()?;
        }
        select.filter = self.where_clause()?;
        if self.take_kws(&[Kw::Group, Kw::By]) {
            select.group_distinct = self.take_kw(Kw::Distinct);
            if !select.group_distinct {
                self.take_kw(Kw::All);
            }
            select.group_by = self.list(Self::group_item)?;
        }
        if self.take_kw(Kw::Having) {
            select.having = Some(self.expression()?);
        }
        if self.take_kw(Kw::Window) {
            select.windows = self.list(|parser| {
                let name = parser.name()?;
                parser.expect_kw(Kw::As)?;
                Ok((name, parser.window_specification()?))
            })?;
        }
        Ok(QueryBody::Select(Box::new(select)))
    }

    /// `FROM t AS of` is an alias, so all four keywords are needed to recognise the clause.
    pub(crate) fn begins_system_time(&self) -> bool {
        [Kw::As, Kw::Of, Kw::System, Kw::Time].into_iter().enumerate().all(|(ahead, word)| self.is_at(ahead, word))
    }

    /// `AS OF SYSTEM TIME …`
    pub(crate) fn system_time(&mut self) -> SyntaxResult<Option<SourceExpr>> {
        if !self.begins_system_time() {
            return Ok(None);
        }
        self.expect_kws(&[Kw::As, Kw::Of, Kw::System, Kw::Time])?;
        self.source_expression().map(Some)
    }

    fn distinctness(&mut self) -> SyntaxResult<Distinctness> {
        if !self.take_kw(Kw::Distinct) {
            self.take_kw(Kw::All);
            return Ok(Distinctness::All);
        }
        if !self.take_kw(Kw::On) {
            return Ok(Distinctness::Distinct);
        }
        Ok(Distinctness::On(self.parenthesized(Self::expression)?))
    }

    /// `target_list`
    pub(crate) fn targets(&mut self) -> SyntaxResult<Vec<Target>> {
        self.list(|parser| {
            let at = parser.at();
            if parser.take_operator("*") {
                return Ok(Target { expr: Expr::new(ExprKind::Star(Vec::new()), at), alias: None });
            }
            let expr = parser.target_expression()?;
            let is_named = parser.take_kw(Kw::As) || parser.could_be_bare_label();
            let alias = if is_named { Some(parser.label()?) } else { None };
            Ok(Target { expr, alias })
        })
    }

    pub(crate) fn where_clause(&mut self) -> SyntaxResult<Option<Expr>> {
        if self.take_kw(Kw::Where) { self.expression().map(Some) } else { Ok(None) }
    }

    fn group_item(&mut self) -> SyntaxResult<GroupItem> {
        let at = self.at();
        if self.peek() == TokenKind::LeftParen && self.peek_at(1) == TokenKind::RightParen {
            self.advance();
            self.advance();
            return Ok(GroupItem::Empty);
        }
        if self.is(Kw::Rollup) && self.peek_at(1) == TokenKind::LeftParen {
            self.advance();
            return Ok(GroupItem::Rollup(self.parenthesized(Self::expression)?, at));
        }
        if self.is(Kw::Cube) && self.peek_at(1) == TokenKind::LeftParen {
            self.advance();
            return Ok(GroupItem::Cube(self.parenthesized(Self::expression)?, at));
        }
        if self.take_kws(&[Kw::Grouping, Kw::Sets]) {
            let items = self.nested(|parser| parser.parenthesized(Self::group_item))?;
            return Ok(GroupItem::Sets(items, at));
        }
        Ok(GroupItem::Expr(self.expression()?))
    }

    pub(crate) fn source_query(&mut self) -> SyntaxResult<SourceQuery> {
        let start = self.at();
        let query = self.query()?;
        Ok(SourceQuery { query, text: self.text_from(start).to_owned() })
    }
}

fn bare(body: QueryBody, at: At) -> Query {
    match body {
        QueryBody::Nested(query) => *query,
        body => Query {
            with: None,
            body,
            order_by: Vec::new(),
            limit: None,
            offset: None,
            with_ties: false,
            locking: Vec::new(),
            at,
        },
    }
}

/// A query that is only a body needs no node of its own.
fn unwrapped(query: Query) -> QueryBody {
    let plain = query.with.is_none()
        && query.order_by.is_empty()
        && query.limit.is_none()
        && query.offset.is_none()
        && query.locking.is_empty();
    if plain { query.body } else { QueryBody::Nested(Box::new(query)) }
}
