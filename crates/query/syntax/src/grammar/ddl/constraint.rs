//! Grammar of column and table constraints.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn begins_table_constraint(&self) -> bool {
        self.is_one_of(&[Kw::Constraint, Kw::Check, Kw::Unique, Kw::Primary, Kw::Foreign])
            || self.is(Kw::Exclude) && (self.peek_at(1) == TokenKind::LeftParen || self.is_at(1, Kw::Using))
    }

    /// `ColQualList`: the collation and constraints of a column or domain.
    pub(crate) fn column_qualifiers(&mut self) -> SyntaxResult<(Option<Vec<Name>>, Vec<ColumnConstraint>)> {
        let (mut collation, mut constraints) = (None, Vec::new());
        loop {
            if self.is(Kw::Collate) {
                collation = self.collate_clause()?;
            } else if let Some(constraint) = self.column_constraint()? {
                constraints.push(constraint);
            } else if !self.constraint_attribute(&mut constraints)? {
                return Ok((collation, constraints));
            }
        }
    }

    /// DEFERRABLE and the like after the constraint that they belong to.
    fn constraint_attribute(&mut self, constraints: &mut [ColumnConstraint]) -> SyntaxResult<bool> {
        let at = self.at();
        let mut deferral = constraints.last().map_or(Deferral::default(), |last| last.deferral);
        if !self.deferral_word(&mut deferral)? {
            return Ok(false);
        }
        let is_key = |kind: &ColumnConstraintKind| {
            use ColumnConstraintKind::{PrimaryKey, References, Unique};
            matches!(kind, PrimaryKey { .. } | Unique { .. } | References(_))
        };
        match constraints.last_mut().filter(|last| is_key(&last.kind)) {
            Some(last) => last.deferral = deferral,
            None => return Err(self.error_at("misplaced DEFERRABLE clause", at)),
        }
        Ok(true)
    }

    fn deferral_word(&mut self, deferral: &mut Deferral) -> SyntaxResult<bool> {
        let at = self.at();
        if self.take_kws(&[Kw::Not, Kw::Deferrable]) {
            if deferral.initially_deferred || (self.is(Kw::Initially) && self.is_at(1, Kw::Deferred)) {
                return Err(self.error_at("constraint declared INITIALLY DEFERRED must be DEFERRABLE", at));
            }
            *deferral = Deferral::default();
        } else if self.take_kw(Kw::Deferrable) {
            deferral.deferrable = true;
        } else if self.take_kw(Kw::Initially) {
            deferral.initially_deferred = self.take_kw(Kw::Deferred);
            if deferral.initially_deferred {
                deferral.deferrable = true;
            } else {
                self.expect_kw(Kw::Immediate)?;
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    pub(crate) fn deferral(&mut self) -> SyntaxResult<Deferral> {
        let mut deferral = Deferral::default();
        while self.deferral_word(&mut deferral)? {}
        Ok(deferral)
    }

    fn column_constraint(&mut self) -> SyntaxResult<Option<ColumnConstraint>> {
        let at = self.at();
        let name = if self.take_kw(Kw::Constraint) { Some(self.name()?) } else { None };
        let kind = match self.peek() {
            TokenKind::Keyword(Kw::Not) if self.is_at(1, Kw::Null) => {
                self.expect_kws(&[Kw::Not, Kw::Null])?;
                ColumnConstraintKind::NotNull
            }
            TokenKind::Keyword(Kw::Null) => {
                self.advance();
                ColumnConstraintKind::Null
            }
            TokenKind::Keyword(Kw::Default) => {
                self.advance();
                ColumnConstraintKind::Default(self.restricted_source_expression()?)
            }
            TokenKind::Keyword(Kw::Generated) => self.generated()?,
            TokenKind::Keyword(Kw::Check) => {
                self.advance();
                let condition = self.parenthesized_source_expression()?;
                ColumnConstraintKind::Check { condition, no_inherit: self.take_kws(&[Kw::No, Kw::Inherit]) }
            }
            TokenKind::Keyword(Kw::Primary) => {
                self.expect_kws(&[Kw::Primary, Kw::Key])?;
                ColumnConstraintKind::PrimaryKey { options: self.with_options()? }
            }
            TokenKind::Keyword(Kw::Unique) => {
                self.advance();
                let nulls_not_distinct = self.nulls_not_distinct()?;
                ColumnConstraintKind::Unique { nulls_not_distinct, options: self.with_options()? }
            }
            TokenKind::Keyword(Kw::References) => ColumnConstraintKind::References(self.references()?),
            _ if name.is_some() => return Err(self.unexpected()),
            _ => return Ok(None),
        };
        let is_key = matches!(kind, ColumnConstraintKind::PrimaryKey { .. } | ColumnConstraintKind::Unique { .. });
        let tablespace = if is_key { self.index_tablespace()? } else { None };
        Ok(Some(ColumnConstraint { name, kind, tablespace, deferral: Deferral::default(), at }))
    }

    fn generated(&mut self) -> SyntaxResult<ColumnConstraintKind> {
        self.expect_kw(Kw::Generated)?;
        let always = self.generated_when()?;
        self.expect_kw(Kw::As)?;
        if self.take_kw(Kw::Identity) {
            let options = self.parenthesized_sequence_options()?;
            return Ok(ColumnConstraintKind::Identity { always, options });
        }
        if !always {
            return Err(self.error_at("for a generated column, GENERATED ALWAYS must be specified", self.at()));
        }
        let source = self.parenthesized_source_expression()?;
        self.expect_kw(Kw::Stored)?;
        Ok(ColumnConstraintKind::GeneratedStored(source))
    }

    /// `ALWAYS` (true) or `BY DEFAULT`.
    pub(crate) fn generated_when(&mut self) -> SyntaxResult<bool> {
        if self.take_kw(Kw::Always) {
            return Ok(true);
        }
        self.expect_kws(&[Kw::By, Kw::Default])?;
        Ok(false)
    }

    pub(crate) fn nulls_not_distinct(&mut self) -> SyntaxResult<bool> {
        if !self.take_kw(Kw::Nulls) {
            return Ok(false);
        }
        let not = self.take_kw(Kw::Not);
        self.expect_kw(Kw::Distinct)?;
        Ok(not)
    }

    fn index_tablespace(&mut self) -> SyntaxResult<Option<Name>> {
        if self.take_kws(&[Kw::Using, Kw::Index, Kw::Tablespace]) { self.name().map(Some) } else { Ok(None) }
    }

    fn references(&mut self) -> SyntaxResult<References> {
        self.expect_kw(Kw::References)?;
        let table = self.object_name()?;
        let columns = self.optional_names()?;
        let mut match_full = false;
        if self.take_kw(Kw::Match) {
            match_full = self.take_kw(Kw::Full);
            if !match_full {
                if self.is(Kw::Partial) {
                    return Err(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, "MATCH PARTIAL not yet implemented"));
                }
                self.expect_kw(Kw::Simple)?;
            }
        }
        let (mut on_delete, mut on_update) = (None, None);
        let mut delete_set_columns = Vec::new();
        while self.take_kw(Kw::On) {
            if on_delete.is_none() && self.take_kw(Kw::Delete) {
                let action;
                (action, delete_set_columns) = self.referential_action()?;
                on_delete = Some(action);
            } else if on_update.is_none() && self.take_kw(Kw::Update) {
                on_update = Some(self.update_action()?);
            } else {
                return Err(self.unexpected());
            }
        }
        let [on_delete, on_update] = [on_delete, on_update].map(|action| action.unwrap_or(ReferentialAction::NoAction));
        Ok(References { table, columns, match_full, on_delete, delete_set_columns, on_update })
    }

    fn update_action(&mut self) -> SyntaxResult<ReferentialAction> {
        let (action, columns) = self.referential_action()?;
        if columns.is_empty() {
            return Ok(action);
        }
        let keywords = if action == ReferentialAction::SetNull { "SET NULL" } else { "SET DEFAULT" };
        let message = format!("a column list with {keywords} is only supported for ON DELETE actions");
        Err(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
    }

    /// An action, and the columns that it is limited to.
    fn referential_action(&mut self) -> SyntaxResult<(ReferentialAction, Vec<Name>)> {
        let plain: [(&[Kw], ReferentialAction); 3] = [
            (&[Kw::Cascade], ReferentialAction::Cascade),
            (&[Kw::Restrict], ReferentialAction::Restrict),
            (&[Kw::No, Kw::Action], ReferentialAction::NoAction),
        ];
        if let Some(action) = self.choice(plain) {
            return Ok((action, Vec::new()));
        }
        self.expect_kw(Kw::Set)?;
        let is_default = self.either(Kw::Default, Kw::Null)?;
        let action = if is_default { ReferentialAction::SetDefault } else { ReferentialAction::SetNull };
        Ok((action, self.optional_names()?))
    }

    pub(crate) fn table_constraint(&mut self) -> SyntaxResult<TableConstraint> {
        let at = self.at();
        let name = if self.take_kw(Kw::Constraint) { Some(self.name()?) } else { None };
        let TokenKind::Keyword(keyword) = self.advance().kind else { return Err(self.unexpected()) };
        let mut tablespace = None;
        let kind = match keyword {
            Kw::Check => {
                TableConstraintKind::Check { condition: self.parenthesized_source_expression()?, no_inherit: false }
            }
            Kw::Primary | Kw::Unique => self.key_constraint(keyword == Kw::Primary)?,
            Kw::Foreign => {
                self.expect_kw(Kw::Key)?;
                let columns = self.parenthesized_names()?;
                TableConstraintKind::ForeignKey { columns, references: self.references()? }
            }
            Kw::Exclude => {
                let exclusion;
                (exclusion, tablespace) = self.exclusion()?;
                TableConstraintKind::Exclude(Box::new(exclusion))
            }
            _ => {
                self.back_to(self.mark() - 1);
                return Err(self.unexpected());
            }
        };
        if matches!(keyword, Kw::Primary | Kw::Unique) {
            tablespace = self.index_tablespace()?;
        }
        let mut constraint =
            TableConstraint { name, kind, tablespace, deferral: Deferral::default(), not_valid: false, at };
        loop {
            if self.take_kws(&[Kw::Not, Kw::Valid]) {
                constraint.not_valid = true;
            } else if self.take_kws(&[Kw::No, Kw::Inherit]) {
                if let TableConstraintKind::Check { no_inherit, .. } = &mut constraint.kind {
                    *no_inherit = true;
                }
            } else if !self.deferral_word(&mut constraint.deferral)? {
                break;
            }
        }
        let misfit = match keyword {
            Kw::Check if constraint.deferral.deferrable => "CHECK constraints cannot be marked DEFERRABLE",
            Kw::Primary if constraint.not_valid => "PRIMARY KEY constraints cannot be marked NOT VALID",
            Kw::Unique if constraint.not_valid => "UNIQUE constraints cannot be marked NOT VALID",
            Kw::Exclude if constraint.not_valid => "EXCLUDE constraints cannot be marked NOT VALID",
            _ => return Ok(constraint),
        };
        Err(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, misfit))
    }

    fn key_constraint(&mut self, primary: bool) -> SyntaxResult<TableConstraintKind> {
        if primary {
            self.expect_kw(Kw::Key)?;
        }
        let nulls_not_distinct = !primary && self.nulls_not_distinct()?;
        if self.take_kws(&[Kw::Using, Kw::Index]) {
            return Ok(TableConstraintKind::UsingIndex { primary, index: self.name()? });
        }
        let columns = self.parenthesized_names()?;
        let include = self.include()?;
        let options = self.with_options()?;
        Ok(match primary {
            true => TableConstraintKind::PrimaryKey { columns, include, options },
            false => TableConstraintKind::Unique { columns, include, nulls_not_distinct, options },
        })
    }

    pub(crate) fn include(&mut self) -> SyntaxResult<Vec<Name>> {
        if self.take_kw(Kw::Include) { self.parenthesized_names() } else { Ok(Vec::new()) }
    }

    /// The clauses after EXCLUDE, and the tablespace of its index.
    fn exclusion(&mut self) -> SyntaxResult<(Exclusion, Option<Name>)> {
        let method = if self.take_kw(Kw::Using) { Some(self.name()?) } else { None };
        let elements = self.parenthesized(|parser| {
            let element = parser.index_element()?;
            parser.expect_kw(Kw::With)?;
            Ok((element, parser.operator()?))
        })?;
        let include = self.include()?;
        let options = self.with_options()?;
        let tablespace = self.index_tablespace()?;
        let filter = if self.take_kw(Kw::Where) { Some(self.parenthesized_source_expression()?) } else { None };
        Ok((Exclusion { method, elements, include, options, filter }, tablespace))
    }
}
