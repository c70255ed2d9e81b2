//! Grammar of SET, RESET and SHOW.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn set_statement(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Set)?;
        if self.take_unless_prefix(Kw::Constraints) {
            let names = if self.take_kw(Kw::All) { Vec::new() } else { self.list(Self::object_name)? };
            let deferred = self.take_kw(Kw::Deferred);
            if !deferred {
                self.expect_kw(Kw::Immediate)?;
            }
            return Ok(Utility::SetConstraints { names, deferred });
        }
        if self.take_kws(&[Kw::Transaction, Kw::Snapshot]) {
            return Ok(Utility::SetTransactionSnapshot(self.string()?));
        }
        let local = self.take_unless_prefix(Kw::Local);
        let is_clause = self.is_at(1, Kw::Authorization) || self.is_at(1, Kw::Characteristics) && self.is_at(2, Kw::As);
        if !local && !is_clause {
            self.take_unless_prefix(Kw::Session);
        }
        if self.take_kws(&[Kw::Session, Kw::Characteristics, Kw::As, Kw::Transaction]) {
            let (modes, system_time) = self.transaction_modes(true)?;
            if system_time.is_some() {
                let what = "AS OF SYSTEM TIME for all transactions of a session";
                return Err(SyntaxError::not_supported(what));
            }
            return Ok(Utility::SetSessionCharacteristics { modes, local });
        }
        if self.take_unless_prefix(Kw::Transaction) {
            let (modes, system_time) = self.transaction_modes(true)?;
            return Ok(Utility::SetTransaction { modes, system_time });
        }
        let mut variable = self.set_variable()?;
        variable.local = local;
        Ok(Utility::Set(variable))
    }

    /// Takes a keyword, unless it begins the name of a custom setting such as `session.user_id`.
    fn take_unless_prefix(&mut self, keyword: Kw) -> bool {
        self.peek_at(1) != TokenKind::Dot && self.take_kw(keyword)
    }

    /// `SET name …` or `RESET name`, as ALTER … takes them.
    pub(crate) fn set_or_reset(&mut self) -> SyntaxResult<SetVariable> {
        if self.take_kw(Kw::Reset) {
            let name = self.special_variable_name()?.unwrap_or_else(|| "all".into());
            return Ok(SetVariable { local: false, name, value: None, is_from_current: false });
        }
        self.expect_kw(Kw::Set)?;
        if self.is(Kw::From) {
            return Err(self.unexpected());
        }
        self.set_variable()
    }

    /// The clauses after SET [LOCAL | SESSION].
    fn set_variable(&mut self) -> SyntaxResult<SetVariable> {
        let variable = |name: &str, value: Option<Vec<SettingValue>>| SetVariable {
            local: false,
            name: name.into(),
            value,
            is_from_current: false,
        };
        if self.take_kws(&[Kw::Time, Kw::Zone]) {
            return Ok(variable("timezone", self.zone_value()?));
        }
        if self.take_kws(&[Kw::Session, Kw::Authorization]) {
            let value = if self.take_kw(Kw::Default) { None } else { Some(vec![self.setting_value()?]) };
            return Ok(variable("session_authorization", value));
        }
        if self.take_kws(&[Kw::Xml, Kw::Option]) {
            let value = self.label()?.text;
            return Ok(variable("xmloption", Some(vec![SettingValue::Word(value)])));
        }
        let special = match self.peek() {
            TokenKind::Keyword(Kw::Names) => "client_encoding",
            TokenKind::Keyword(Kw::Schema) => "search_path",
            TokenKind::Keyword(Kw::Role) => "role",
            TokenKind::Keyword(Kw::Catalog) if self.peek_at(1) != TokenKind::Dot => {
                return Err(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, "current database cannot be changed"));
            }
            _ => "",
        };
        let plain_follows = self.peek_at(1) == TokenKind::Operator
            || self.is_at(1, Kw::To)
            || self.is_at(1, Kw::From)
            || self.peek_at(1) == TokenKind::Dot;
        if !special.is_empty() && !plain_follows {
            self.advance();
            let ends = matches!(self.peek(), TokenKind::End | TokenKind::Semicolon);
            let value = if ends || self.take_kw(Kw::Default) { None } else { Some(vec![self.setting_value()?]) };
            return Ok(variable(special, value));
        }
        let name = self.variable_name()?;
        if self.take_kws(&[Kw::From, Kw::Current]) {
            return Ok(SetVariable { is_from_current: true, ..variable(&name, None) });
        }
        if !self.take_operator("=") {
            self.expect_kw(Kw::To)?;
        }
        let value = if self.take_kw(Kw::Default) { None } else { Some(self.list(Self::setting_value)?) };
        Ok(variable(&name, value))
    }

    /// `'UTC'`, `utc`, `-7`, `INTERVAL '…' HOUR TO MINUTE`, `LOCAL`, `DEFAULT`.
    fn zone_value(&mut self) -> SyntaxResult<Option<Vec<SettingValue>>> {
        if self.take_kw(Kw::Local) || self.take_kw(Kw::Default) {
            return Ok(None);
        }
        if !self.take_kw(Kw::Interval) {
            return Ok(Some(vec![self.setting_value()?]));
        }
        if self.take(TokenKind::LeftParen) {
            self.small_integer()?;
            self.expect(TokenKind::RightParen)?;
        }
        let interval = self.string()?;
        self.interval_fields()?;
        // PostgreSQL passes an interval to the setting in this form too.
        Ok(Some(vec![SettingValue::Text(format!("INTERVAL '{interval}'"))]))
    }

    /// `name`, `prefix.name`, lower case.
    pub(crate) fn variable_name(&mut self) -> SyntaxResult<String> {
        let mut name = self.name()?.text;
        while self.take(TokenKind::Dot) {
            name.push('.');
            name.push_str(&self.label()?.text);
        }
        name.make_ascii_lowercase();
        Ok(name)
    }

    pub(crate) fn reset(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Reset)?;
        Ok(Utility::Reset(self.special_variable_name()?))
    }

    pub(crate) fn show(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Show)?;
        Ok(Utility::Show(self.special_variable_name()?))
    }

    /// The name of a variable, or SQL's words for one; `None` for ALL.
    fn special_variable_name(&mut self) -> SyntaxResult<Option<String>> {
        if self.take_kw(Kw::All) {
            return Ok(None);
        }
        if self.take_kws(&[Kw::Time, Kw::Zone]) {
            return Ok(Some("timezone".into()));
        }
        if self.take_kws(&[Kw::Transaction, Kw::Isolation, Kw::Level]) {
            return Ok(Some("transaction_isolation".into()));
        }
        if self.take_kws(&[Kw::Session, Kw::Authorization]) {
            return Ok(Some("session_authorization".into()));
        }
        self.variable_name().map(Some)
    }
}
