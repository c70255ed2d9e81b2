//! Grammar of triggers.

use super::ddl;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn create_trigger(&mut self, or_replace: bool) -> SyntaxResult<Ddl> {
        let is_constraint = self.take_kw(Kw::Constraint);
        self.expect_kw(Kw::Trigger)?;
        let name = self.name()?;
        let timing = self.trigger_timing(is_constraint)?;
        let events = self.trigger_events()?;
        self.expect_kw(Kw::On)?;
        let table = self.object_name()?;
        let constraint = is_constraint.then(|| self.constraint_trigger_clauses()).transpose()?;
        let transitions = if is_constraint { Vec::new() } else { self.trigger_transitions()? };
        let for_each_row = is_constraint || self.trigger_is_for_each_row()?;
        let when = self.take_kw(Kw::When).then(|| self.parenthesized_source_expression()).transpose()?;
        self.expect_kw(Kw::Execute)?;
        if !self.take_kw(Kw::Procedure) {
            self.expect_kw(Kw::Function)?;
        }
        let function = self.routine_name()?;
        let arguments = self.possibly_empty_list(|parser| Ok(parser.setting_value()?.to_text()))?;
        if or_replace && is_constraint {
            return Err(SyntaxError::not_supported("CREATE OR REPLACE CONSTRAINT TRIGGER"));
        }
        Ok(Ddl::CreateTrigger(CreateTrigger {
            name,
            or_replace,
            timing,
            events,
            table,
            constraint,
            transitions,
            for_each_row,
            when,
            function,
            arguments,
        }))
    }

    fn trigger_timing(&mut self, is_constraint: bool) -> SyntaxResult<TriggerTiming> {
        if !is_constraint && self.take_kw(Kw::Before) {
            Ok(TriggerTiming::Before)
        } else if !is_constraint && self.take_kws(&[Kw::Instead, Kw::Of]) {
            Ok(TriggerTiming::InsteadOf)
        } else {
            self.expect_kw(Kw::After).map(|()| TriggerTiming::After)
        }
    }

    fn trigger_events(&mut self) -> SyntaxResult<TriggerEvents> {
        let mut events = TriggerEvents::default();
        loop {
            let event = match self.peek() {
                TokenKind::Keyword(Kw::Insert) => &mut events.insert,
                TokenKind::Keyword(Kw::Update) => &mut events.update,
                TokenKind::Keyword(Kw::Delete) => &mut events.delete,
                TokenKind::Keyword(Kw::Truncate) => &mut events.truncate,
                _ => return Err(self.unexpected()),
            };
            let is_repeated = std::mem::replace(event, true);
            if self.advance().kind == TokenKind::Keyword(Kw::Update) && self.take_kw(Kw::Of) {
                events.update_columns = self.name_list()?;
            }
            if is_repeated {
                return Err(self.error_near("duplicate trigger events specified"));
            }
            if !self.take_kw(Kw::Or) {
                return Ok(events);
            }
        }
    }

    fn constraint_trigger_clauses(&mut self) -> SyntaxResult<ConstraintTrigger> {
        let referenced = self.take_kw(Kw::From).then(|| self.object_name()).transpose()?;
        let deferral = self.deferral()?;
        self.expect_kws(&[Kw::For, Kw::Each, Kw::Row])?;
        Ok(ConstraintTrigger { referenced, deferral })
    }

    fn trigger_transitions(&mut self) -> SyntaxResult<Vec<TriggerTransition>> {
        let mut transitions = Vec::new();
        let is_referencing = self.take_kw(Kw::Referencing);
        while is_referencing && (transitions.is_empty() || self.is_one_of(&[Kw::Old, Kw::New])) {
            let is_new = self.either(Kw::New, Kw::Old)?;
            let is_table = self.either(Kw::Table, Kw::Row)?;
            self.take_kw(Kw::As);
            transitions.push(TriggerTransition { is_new, is_table, name: self.name()? });
        }
        Ok(transitions)
    }

    fn trigger_is_for_each_row(&mut self) -> SyntaxResult<bool> {
        if !self.take_kw(Kw::For) {
            return Ok(false);
        }
        self.take_kw(Kw::Each);
        self.either(Kw::Row, Kw::Statement)
    }

    pub(crate) fn alter_trigger(&mut self) -> SyntaxResult<Statement> {
        let object = self.object_reference()?;
        if self.is_one_of(&[Kw::No, Kw::Depends]) {
            return Ok(self.skip_unsupported("DEPENDS ON EXTENSION"));
        }
        self.expect_kws(&[Kw::Rename, Kw::To])?;
        Ok(ddl(Ddl::Rename(Rename { object, if_exists: false, to: self.name()? })))
    }

    /// `ENABLE [REPLICA | ALWAYS] TRIGGER …` or `DISABLE TRIGGER …`, if one follows.
    pub(crate) fn set_trigger_state(&mut self) -> SyntaxResult<Option<AlterTableAction>> {
        let states: [(&[Kw], TriggerFiring); 4] = [
            (&[Kw::Enable, Kw::Trigger], TriggerFiring::Origin),
            (&[Kw::Enable, Kw::Replica, Kw::Trigger], TriggerFiring::Replica),
            (&[Kw::Enable, Kw::Always, Kw::Trigger], TriggerFiring::Always),
            (&[Kw::Disable, Kw::Trigger], TriggerFiring::Disabled),
        ];
        let Some(state) = self.choice(states) else { return Ok(None) };
        let allows_groups = matches!(state, TriggerFiring::Origin | TriggerFiring::Disabled);
        let triggers = if allows_groups && self.take_kw(Kw::All) {
            TriggerSelection::All
        } else if allows_groups && self.take_kw(Kw::User) {
            TriggerSelection::User
        } else {
            TriggerSelection::Named(self.name()?)
        };
        Ok(Some(AlterTableAction::SetTriggerState { triggers, state }))
    }
}
