//! Grammar of column and table constraints.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

/// The `[NOT] DEFERRABLE` and `INITIALLY` clauses that a constraint has so far.
#[derive(Clone, Copy, Default)]
struct DeferralClauses {
    deferrable: Option<bool>,
    initially_deferred: Option<bool>,
}

impl DeferralClauses {
    fn deferral(self) -> Deferral {
        let initially_deferred = self.initially_deferred.unwrap_or(false);
        Deferral { deferrable: self.deferrable.unwrap_or(initially_deferred), initially_deferred }
    }
}

impl Parser<'_> {
    pub(crate) fn begins_table_constraint(&self) -> bool {
        self.is_one_of(&[Kw::Constraint, Kw::Check, Kw::Unique, Kw::Primary, Kw::Foreign, Kw::Not])
            || self.is(Kw::Exclude) && (self.peek_at(1) == TokenKind::LeftParen || self.is_at(1, Kw::Using))
    }

    /// `ColQualList`: the collation and constraints of a column or domain.
    pub(crate) fn column_qualifiers(&mut self) -> SyntaxResult<(Option<Vec<Name>>, Vec<ColumnConstraint>)> {
        let (mut collation, mut constraints) = (None::<Vec<Name>>, Vec::new());
        let mut clauses = DeferralClauses::default();
        loop {
            if self.is(Kw::Collate) {
                if collation.is_some() {
                    return Err(self.error_at("multiple COLLATE clauses not allowed", self.at()));
                }
                collation = self.collate_clause()?;
            } else if let Some(constraint) = self.column_constraint()? {
                constraints.push(constraint);
                clauses = DeferralClauses::default();
            } else if !self.constraint_attribute(&mut constraints, &mut clauses)? {
                return Ok((collation, constraints));
            }
        }
    }

    /// DEFERRABLE and the like after the constraint that they belong to.
    fn constraint_attribute(
        &mut self,
        constraints: &mut [ColumnConstraint],
        clauses: &mut DeferralClauses,
    ) -> SyntaxResult<bool> {
        let at = self.at();
        if let Some(enforced) = self.enforcement() {
            use ColumnConstraintKind::{Check, References};
            let Some(last) = constraints.last_mut().filter(|last| matches!(last.kind, Check { .. } | References(_)))
            else {
                return Err(self.error_at(
                    if enforced { "misplaced ENFORCED clause" } else { "misplaced NOT ENFORCED clause" },
                    at,
                ));
            };
            return match last.enforced.replace(enforced) {
                Some(_) => Err(self.error_at("multiple ENFORCED/NOT ENFORCED clauses not allowed", at)),
                None => Ok(true),
            };
        }
        if !self.deferral_word(clauses, false)? {
            return Ok(false);
        }
        let is_key = |kind: &ColumnConstraintKind| {
            use ColumnConstraintKind::{PrimaryKey, References, Unique};
            matches!(kind, PrimaryKey { .. } | Unique { .. } | References(_))
        };
        match constraints.last_mut().filter(|last| is_key(&last.kind)) {
            Some(last) => last.deferral = clauses.deferral(),
            None => return Err(self.error_at("misplaced DEFERRABLE clause", at)),
        }
        Ok(true)
    }

    /// `[NOT] ENFORCED`
    fn enforcement(&mut self) -> Option<bool> {
        let start = self.mark();
        let is_enforced = !self.take_kw(Kw::Not);
        if !self.is_word("enforced") {
            self.back_to(start);
            return None;
        }
        self.advance();
        Some(is_enforced)
    }

    /// `[NOT] ENFORCED` among the attributes of a table constraint.
    fn enforcement_word(&mut self, enforced: &mut Option<bool>) -> SyntaxResult<bool> {
        let at = self.at();
        let Some(written) = self.enforcement() else { return Ok(false) };
        if enforced.replace(written) == Some(!written) {
            return Err(self.error_at("conflicting constraint properties", at));
        }
        Ok(true)
    }

    /// The attributes after ALTER CONSTRAINT. Without any, the constraint becomes NOT DEFERRABLE.
    pub(crate) fn constraint_change(&mut self) -> SyntaxResult<ConstraintChange> {
        let (mut change, mut clauses) = (ConstraintChange::default(), DeferralClauses::default());
        loop {
            if self.deferral_word(&mut clauses, true)? {
                change.deferral = Some(clauses.deferral());
            } else if self.take_kw(Kw::Inherit) {
                change.inherit = Some(true);
            } else if self.take_kws(&[Kw::No, Kw::Inherit]) {
                change.inherit = Some(false);
            } else if self.take_kws(&[Kw::Not, Kw::Valid]) {
                return Err(SyntaxError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "constraints cannot be altered to be NOT VALID",
                ));
            } else if !self.enforcement_word(&mut change.enforced)? {
                break;
            }
        }
        if change.enforced.is_none() && change.inherit.is_none() {
            change.deferral = Some(clauses.deferral());
        }
        Ok(change)
    }

    /// `may_repeat` allows the same clause twice, as PostgreSQL does except in a column constraint.
    fn deferral_word(&mut self, clauses: &mut DeferralClauses, may_repeat: bool) -> SyntaxResult<bool> {
        let at = self.at();
        let (clause, value, kind) = if self.is(Kw::Deferrable) || self.is(Kw::Not) && self.is_at(1, Kw::Deferrable) {
            let is_deferrable = !self.take_kw(Kw::Not);
            self.advance();
            (&mut clauses.deferrable, is_deferrable, "DEFERRABLE/NOT DEFERRABLE")
        } else if self.take_kw(Kw::Initially) {
            let is_deferred = self.either(Kw::Deferred, Kw::Immediate)?;
            (&mut clauses.initially_deferred, is_deferred, "INITIALLY IMMEDIATE/DEFERRED")
        } else {
            return Ok(false);
        };
        let earlier = clause.replace(value);
        if earlier.is_some() && !may_repeat {
            return Err(self.error_at(format!("multiple {kind} clauses not allowed"), at));
        }
        if earlier == Some(!value) {
            return Err(self.error_at("conflicting constraint properties", at));
        }
        if clauses.deferrable == Some(false) && clauses.initially_deferred == Some(true) {
            return Err(self.error_at("constraint declared INITIALLY DEFERRED must be DEFERRABLE", at));
        }
        Ok(true)
    }

    pub(crate) fn deferral(&mut self) -> SyntaxResult<Deferral> {
        let mut clauses = DeferralClauses::default();
        while self.deferral_word(&mut clauses, true)? {}
        Ok(clauses.deferral())
    }

    fn column_constraint(&mut self) -> SyntaxResult<Option<ColumnConstraint>> {
        let at = self.at();
        let name = if self.take_kw(Kw::Constraint) { Some(self.name()?) } else { None };
        let kind = match self.peek() {
            TokenKind::Keyword(Kw::Not) if self.is_at(1, Kw::Null) => {
                self.expect_kws(&[Kw::Not, Kw::Null])?;
                ColumnConstraintKind::NotNull { no_inherit: self.take_kws(&[Kw::No, Kw::Inherit]) }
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
            TokenKind::Keyword(Kw::References) => ColumnConstraintKind::References(self.references(false)?),
            _ if name.is_some() => return Err(self.unexpected()),
            _ => return Ok(None),
        };
        let is_key = matches!(kind, ColumnConstraintKind::PrimaryKey { .. } | ColumnConstraintKind::Unique { .. });
        let tablespace = if is_key { self.index_tablespace()? } else { None };
        Ok(Some(ColumnConstraint { name, kind, tablespace, deferral: Deferral::default(), enforced: None, at }))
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
        let expression = self.parenthesized_source_expression()?;
        let is_virtual = !self.take_kw(Kw::Stored);
        if is_virtual && self.is_word("virtual") {
            self.advance();
        }
        Ok(ColumnConstraintKind::Generated { expression, is_virtual })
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

    /// The columns on one side of a foreign key, and whether the last is marked PERIOD.
    fn foreign_key_columns(&mut self) -> SyntaxResult<(Vec<Name>, bool)> {
        self.expect(TokenKind::LeftParen)?;
        let (mut columns, mut period) = (vec![self.name()?], false);
        while !period && self.take(TokenKind::Comma) {
            period = self.is_word("period") && self.could_be_name_at(1);
            if period {
                self.advance();
            }
            columns.push(self.name()?);
        }
        self.expect(TokenKind::RightParen)?;
        Ok((columns, period))
    }

    /// `period`: the referencing columns end with a PERIOD.
    fn references(&mut self, period: bool) -> SyntaxResult<References> {
        self.expect_kw(Kw::References)?;
        let table = self.object_name()?;
        let (columns, has_period) =
            if self.peek() == TokenKind::LeftParen { self.foreign_key_columns()? } else { (Vec::new(), period) };
        if has_period != period {
            let [with, without] = if period { ["referencing", "referenced"] } else { ["referenced", "referencing"] };
            let message = format!("foreign key uses PERIOD on the {with} table but not the {without} table");
            return Err(SyntaxError::new(sqlstate::INVALID_FOREIGN_KEY, message));
        }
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
        Ok(References { table, columns, period, match_full, on_delete, delete_set_columns, on_update })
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
        let (mut tablespace, mut without_overlaps) = (None, false);
        let kind = match keyword {
            Kw::Check => {
                TableConstraintKind::Check { condition: self.parenthesized_source_expression()?, no_inherit: false }
            }
            Kw::Not => {
                self.expect_kw(Kw::Null)?;
                TableConstraintKind::NotNull { column: self.name()?, no_inherit: false }
            }
            Kw::Primary | Kw::Unique => self.key_constraint(keyword == Kw::Primary, &mut without_overlaps)?,
            Kw::Foreign => {
                self.expect_kw(Kw::Key)?;
                let (columns, period) = self.foreign_key_columns()?;
                TableConstraintKind::ForeignKey { columns, references: self.references(period)? }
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
        let (deferral, not_valid, enforced) = (Deferral::default(), false, None);
        self.with_attributes(TableConstraint {
            name,
            kind,
            tablespace,
            deferral,
            not_valid,
            enforced,
            without_overlaps,
            at,
        })
    }

    /// Adds the attributes that follow a table constraint.
    fn with_attributes(&mut self, mut constraint: TableConstraint) -> SyntaxResult<TableConstraint> {
        use TableConstraintKind as Kind;
        let (mut has_no_inherit, mut clauses) = (false, DeferralClauses::default());
        loop {
            if self.take_kws(&[Kw::Not, Kw::Valid]) {
                constraint.not_valid = true;
            } else if self.take_kws(&[Kw::No, Kw::Inherit]) {
                has_no_inherit = true;
            } else if !self.deferral_word(&mut clauses, true)? && !self.enforcement_word(&mut constraint.enforced)? {
                break;
            }
        }
        constraint.deferral = clauses.deferral();
        let (kind, allowed): (&str, &[&str]) = match &constraint.kind {
            Kind::Check { .. } => ("CHECK", &["NOT VALID", "NO INHERIT", "ENFORCED", "NOT ENFORCED"]),
            Kind::NotNull { .. } => ("NOT NULL", &["NOT VALID", "NO INHERIT"]),
            Kind::ForeignKey { .. } => ("FOREIGN KEY", &["DEFERRABLE", "NOT VALID", "ENFORCED", "NOT ENFORCED"]),
            Kind::PrimaryKey { .. } | Kind::UsingIndex { primary: true, .. } => ("PRIMARY KEY", &["DEFERRABLE"]),
            Kind::Unique { .. } | Kind::UsingIndex { .. } => ("UNIQUE", &["DEFERRABLE"]),
            Kind::Exclude(_) => ("EXCLUDE", &["DEFERRABLE"]),
        };
        let marks = [
            (constraint.deferral.deferrable, "DEFERRABLE"),
            (constraint.not_valid, "NOT VALID"),
            (has_no_inherit, "NO INHERIT"),
            (constraint.enforced == Some(false), "NOT ENFORCED"),
            (constraint.enforced == Some(true), "ENFORCED"),
        ];
        if let Some((_, mark)) = marks.into_iter().find(|(is_written, mark)| *is_written && !allowed.contains(mark)) {
            let message = format!("{kind} constraints cannot be marked {mark}");
            return Err(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if let Kind::Check { no_inherit, .. } | Kind::NotNull { no_inherit, .. } = &mut constraint.kind {
            *no_inherit = has_no_inherit;
        }
        Ok(constraint)
    }

    fn key_constraint(&mut self, primary: bool, without_overlaps: &mut bool) -> SyntaxResult<TableConstraintKind> {
        if primary {
            self.expect_kw(Kw::Key)?;
        }
        let nulls_not_distinct = !primary && self.nulls_not_distinct()?;
        if self.take_kws(&[Kw::Using, Kw::Index]) {
            return Ok(TableConstraintKind::UsingIndex { primary, index: self.name()? });
        }
        self.expect(TokenKind::LeftParen)?;
        let columns = self.list(Self::name)?;
        *without_overlaps = self.take_kws(&[Kw::Without, Kw::Overlaps]);
        self.expect(TokenKind::RightParen)?;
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
