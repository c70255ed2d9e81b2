//! Grammar of option lists.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    /// `WITH (name = value, …)`, or nothing.
    pub(crate) fn with_options(&mut self) -> SyntaxResult<Vec<Setting>> {
        if self.is(Kw::With) && self.peek_at(1) == TokenKind::LeftParen {
            self.advance();
            return self.settings();
        }
        Ok(Vec::new())
    }

    /// `(name [= value], …)`
    pub(crate) fn settings(&mut self) -> SyntaxResult<Vec<Setting>> {
        self.parenthesized(|parser| {
            let mut name = parser.label()?;
            let mut namespace = None;
            if parser.take(TokenKind::Dot) {
                namespace = Some(name);
                name = parser.label()?;
            }
            let value = if parser.take_operator("=") { Some(parser.setting_value()?) } else { None };
            Ok(Setting { namespace, name, value })
        })
    }

    pub(crate) fn setting_value(&mut self) -> SyntaxResult<SettingValue> {
        if self.token().is_string() {
            return self.string().map(SettingValue::Text);
        }
        self.setting_values.push(self.at());
        if self.is_operator("-") || self.is_operator("+") {
            let sign = if self.advance().text(self.source) == "-" { "-" } else { "" };
            return self.number_text().map(|digits| number_value(format!("{sign}{digits}")));
        }
        if matches!(self.peek(), TokenKind::Integer | TokenKind::Decimal) {
            return self.number_text().map(number_value);
        }
        self.label().map(|name| SettingValue::Word(name.text))
    }

    /// The error for an option that `command` does not have.
    pub(crate) fn unrecognized_option(&self, command: &str, option: &Setting) -> SyntaxError {
        self.error_at(format!("unrecognized {command} option \"{}\"", option.name), option.name.at)
    }

    pub(crate) fn explain_option(&mut self) -> SyntaxResult<Setting> {
        let name = self.label()?;
        let ends = matches!(self.peek(), TokenKind::Comma | TokenKind::RightParen);
        let value = if ends { None } else { Some(self.setting_value()?) };
        Ok(Setting { namespace: None, name, value })
    }
}

/// As in PostgreSQL, a 32-bit integer loses its leading zeros. A setting would read them as the prefix of an octal number.
fn number_value(text: String) -> SettingValue {
    SettingValue::Number(text.parse::<i32>().map_or(text, |value| value.to_string()))
}
