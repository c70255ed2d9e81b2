//! Grammar of event triggers.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_event_trigger(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kws(&[Kw::Event, Kw::Trigger])?;
        let name = self.name()?;
        self.expect_kw(Kw::On)?;
        let event = self.label()?;
        let mut filters = Vec::new();
        while self.take_kw(if filters.is_empty() { Kw::When } else { Kw::And }) {
            let variable = self.name()?;
            self.expect_kw(Kw::In)?;
            filters.push((variable, self.parenthesized(Self::string)?));
        }
        self.expect_kw(Kw::Execute)?;
        self.either(Kw::Function, Kw::Procedure)?;
        let function = self.routine_name()?;
        self.expect(TokenKind::LeftParen)?;
        self.expect(TokenKind::RightParen)?;
        Ok(Ddl::CreateEventTrigger(CreateEventTrigger { name, event, filters, function }))
    }

    pub(crate) fn alter_event_trigger(&mut self) -> SyntaxResult<Statement> {
        self.expect_kws(&[Kw::Event, Kw::Trigger])?;
        let object = ObjectReference::new(ObjectKind::EventTrigger, ObjectName::unqualified(self.name()?));
        if self.is_one_of(&[Kw::Rename, Kw::Owner]) {
            return self.alter_object(object, false);
        }
        let states: [(&[Kw], TriggerFiring); 4] = [
            (&[Kw::Enable, Kw::Replica], TriggerFiring::Replica),
            (&[Kw::Enable, Kw::Always], TriggerFiring::Always),
            (&[Kw::Enable], TriggerFiring::Origin),
            (&[Kw::Disable], TriggerFiring::Disabled),
        ];
        let state = self.choice(states).ok_or_else(|| self.unexpected())?;
        Ok(ddl(Ddl::AlterEventTrigger { object, state }))
    }
}
