//! Grammar of INSERT, UPDATE and DELETE.

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    /// `PreparableStmt`: a query or a statement that changes rows.
    pub(crate) fn preparable(&mut self) -> SyntaxResult<Statement> {
        self.preparable_statement().map(Statement::from)
    }

    pub(crate) fn preparable_statement(&mut self) -> SyntaxResult<PreparableStatement> {
        let at = self.at();
        let with = self.with_clause()?;
        match self.peek() {
            TokenKind::Keyword(Kw::Insert) => Ok(PreparableStatement::Insert(Box::new(self.insert(with)?))),
            TokenKind::Keyword(Kw::Update) => Ok(PreparableStatement::Update(Box::new(self.update(with)?))),
            TokenKind::Keyword(Kw::Delete) => Ok(PreparableStatement::Delete(Box::new(self.delete(with)?))),
            TokenKind::Keyword(Kw::Merge) => Ok(PreparableStatement::Merge(Box::new(self.merge(with)?))),
            _ => {
                let query = self.nested(|parser| parser.query_after_with(with, at))?;
                Ok(PreparableStatement::Query(Box::new(query)))
            }
        }
    }

    fn insert(&mut self, with: Option<With>) -> SyntaxResult<Insert> {
        self.expect_kws(&[Kw::Insert, Kw::Into])?;
        let table = self.object_name()?;
        let alias = if self.take_kw(Kw::As) { Some(self.name()?) } else { None };
        let mut insert = Insert {
            with,
            table,
            alias,
            columns: Vec::new(),
            overriding: None,
            source: None,
            on_conflict: None,
            returning: Returning::default(),
        };
        let begins_values = self.is_at(1, Kw::Values) && self.peek_at(2) == TokenKind::LeftParen;
        if self.peek() == TokenKind::LeftParen && self.could_be_name_at(1) && !begins_values {
            insert.columns = self.parenthesized(Self::assign_target)?;
        }
        insert.overriding = self.overriding()?;
        if insert.columns.is_empty() && insert.overriding.is_none() && self.take_kws(&[Kw::Default, Kw::Values]) {
            insert.source = None;
        } else {
            insert.source = Some(self.query()?);
        }
        if self.is(Kw::On) {
            insert.on_conflict = Some(self.on_conflict()?);
        }
        insert.returning = self.returning()?;
        Ok(insert)
    }

    pub(crate) fn assign_target(&mut self) -> SyntaxResult<AssignTarget> {
        let column = self.name()?;
        let mut indirection = Vec::new();
        loop {
            match self.peek() {
                TokenKind::Dot => {
                    self.advance();
                    indirection.push(Indirection::Field(self.label()?));
                }
                TokenKind::LeftBracket => indirection.push(Indirection::Subscript(self.subscript()?)),
                _ => return Ok(AssignTarget { column, indirection }),
            }
        }
    }

    fn on_conflict(&mut self) -> SyntaxResult<OnConflict> {
        let at = self.at();
        self.expect_kws(&[Kw::On, Kw::Conflict])?;
        let target = if self.take_kws(&[Kw::On, Kw::Constraint]) {
            Some(ConflictTarget::Constraint(self.name()?))
        } else if self.peek() == TokenKind::LeftParen {
            let at = self.at();
            let items = self.parenthesized(Self::conflict_item)?;
            Some(ConflictTarget::Columns { items, filter: self.where_clause()?, at })
        } else {
            None
        };
        self.expect_kw(Kw::Do)?;
        if self.take_kw(Kw::Nothing) {
            return Ok(OnConflict { target, update: None, at });
        }
        self.expect_kws(&[Kw::Update, Kw::Set])?;
        let assignments = self.list(Self::assignment)?;
        let update = ConflictUpdate { assignments, filter: self.where_clause()? };
        Ok(OnConflict { target, update: Some(update), at })
    }

    fn conflict_item(&mut self) -> SyntaxResult<ConflictKey> {
        let element = self.index_element()?;
        let expr = match element.expr {
            IndexExpr::Column(name) => {
                let at = name.at;
                Expr::new(ExprKind::Column(vec![name]), at)
            }
            IndexExpr::Expr(source) => source.expr,
        };
        let at = expr.at;
        let expr = match element.collation {
            Some(name) => Expr::new(ExprKind::Collate(Box::new(expr), name), at),
            None => expr,
        };
        let has_order = element.direction != Direction::Default || element.nulls_first.is_some();
        Ok(ConflictKey { expr, operator_class: element.operator_class, has_order })
    }

    pub(crate) fn assignment(&mut self) -> SyntaxResult<Assignment> {
        if self.peek() == TokenKind::LeftParen {
            let targets = self.parenthesized(Self::assign_target)?;
            self.expect_operator("=")?;
            return Ok(Assignment::Many(targets, self.expression()?));
        }
        let target = self.assign_target()?;
        self.expect_operator("=")?;
        Ok(Assignment::One(target, self.expression()?))
    }

    pub(super) fn returning(&mut self) -> SyntaxResult<Returning> {
        if !self.take_kw(Kw::Returning) {
            return Ok(Returning::default());
        }
        let (mark, mut aliases) = (self.mark(), [None, None]);
        if self.take_kw(Kw::With) {
            self.parenthesized(|parser| {
                let (at, version) = (parser.at(), usize::from(parser.either(Kw::New, Kw::Old)?));
                parser.expect_kw(Kw::As)?;
                match aliases[version].replace(parser.name()?) {
                    Some(_) => {
                        Err(parser
                            .error_at(format!("{} cannot be specified multiple times", ["OLD", "NEW"][version]), at))
                    }
                    None => Ok(()),
                }
            })?;
        }
        let targets = self.targets()?;
        let mentions_versions = self.tokens[mark..self.next].iter().any(|token| match token.kind {
            TokenKind::Keyword(Kw::Old | Kw::New) | TokenKind::UnicodeQuoted => true,
            _ => matches!(token.text(self.source), "\"old\"" | "\"new\""),
        });
        Ok(Returning { targets, aliases, mentions_versions })
    }

    /// Parses the alias of the table of an UPDATE or DELETE. A bare SET is not an alias.
    pub(crate) fn target_alias(&mut self) -> SyntaxResult<Option<Name>> {
        if self.take_kw(Kw::As) || self.could_be_name() && !self.is(Kw::Set) {
            return self.name().map(Some);
        }
        Ok(None)
    }

    fn update(&mut self, with: Option<With>) -> SyntaxResult<Update> {
        self.expect_kw(Kw::Update)?;
        let (table, only) = self.relation_name()?;
        let alias = self.target_alias()?;
        self.expect_kw(Kw::Set)?;
        let assignments = self.list(Self::assignment)?;
        let from = if self.take_kw(Kw::From) { self.list(Self::table_ref)? } else { Vec::new() };
        let filter = self.where_or_current_of()?;
        Ok(Update { with, table, only, alias, assignments, from, filter, returning: self.returning()? })
    }

    fn delete(&mut self, with: Option<With>) -> SyntaxResult<Delete> {
        self.expect_kws(&[Kw::Delete, Kw::From])?;
        let (table, only) = self.relation_name()?;
        let alias = self.target_alias()?;
        let using = if self.take_kw(Kw::Using) { self.list(Self::table_ref)? } else { Vec::new() };
        let filter = self.where_or_current_of()?;
        Ok(Delete { with, table, only, alias, using, filter, returning: self.returning()? })
    }

    fn where_or_current_of(&mut self) -> SyntaxResult<Option<Expr>> {
        let at = self.at();
        if self.take_kws(&[Kw::Where, Kw::Current, Kw::Of]) {
            return Ok(Some(Expr::new(ExprKind::CurrentOf(self.name()?), at)));
        }
        self.where_clause()
    }

    pub(crate) fn overriding(&mut self) -> SyntaxResult<Option<Overriding>> {
        if !self.take_kw(Kw::Overriding) {
            return Ok(None);
        }
        let is_user = self.either(Kw::User, Kw::System)?;
        self.expect_kw(Kw::Value)?;
        Ok(Some(if is_user { Overriding::UserValue } else { Overriding::SystemValue }))
    }
}
