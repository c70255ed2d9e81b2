//! Grammar of COPY, with both the option list and the older keyword syntax.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn copy(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Copy)?;
        let mut options = CopyOptions::default();
        let mut seen = Vec::new();
        if self.take_kw(Kw::Binary) {
            seen.push("format".to_owned());
            options.format = CopyFormat::Binary;
        }
        let source = self.copy_source()?;
        let from = self.take_kw(Kw::From);
        if !from {
            self.expect_kw(Kw::To)?;
        } else if let CopySource::Statement(_) = source {
            self.back_to(self.mark() - 1);
            return Err(self.unexpected());
        }
        let target = self.copy_target()?;
        if self.take_kw(Kw::Using) || self.is(Kw::Delimiters) {
            self.expect_kw(Kw::Delimiters)?;
            seen.push("delimiter".to_owned());
            options.delimiter = Some(self.string()?);
        }
        self.take_kw(Kw::With);
        if self.peek() == TokenKind::LeftParen {
            self.copy_option_list(&mut options, &mut seen)?;
        } else {
            self.copy_words(&mut options, &mut seen)?;
        }
        let filter = self.where_clause()?;
        if filter.is_some() && !from {
            return Err(SyntaxError::new(sqlstate::SYNTAX_ERROR, "WHERE clause not allowed with COPY TO"));
        }
        Ok(Utility::Copy(CopyStatement { source, from, target, options, filter }))
    }

    fn copy_source(&mut self) -> SyntaxResult<CopySource> {
        if self.take(TokenKind::LeftParen) {
            let statement = self.nested(Self::preparable)?;
            self.expect(TokenKind::RightParen)?;
            return Ok(CopySource::Statement(Box::new(statement)));
        }
        let (name, _) = self.relation_name()?;
        let columns = self.optional_names()?;
        Ok(CopySource::Table { name, columns })
    }

    fn copy_target(&mut self) -> SyntaxResult<CopyTarget> {
        if self.take_kw(Kw::Program) {
            return Ok(CopyTarget::Program(self.string()?));
        }
        if self.take_kw(Kw::Stdin) || self.take_kw(Kw::Stdout) {
            return Ok(CopyTarget::Client);
        }
        Ok(CopyTarget::File(self.string()?))
    }

    /// `(FORMAT csv, HEADER, …)`
    fn copy_option_list(&mut self, options: &mut CopyOptions, seen: &mut Vec<String>) -> SyntaxResult<()> {
        self.expect(TokenKind::LeftParen)?;
        loop {
            let name = self.label()?;
            self.refuse_repeated_copy_option(seen, name.as_str(), name.at)?;
            self.copy_option(options, &name)?;
            if !self.take(TokenKind::Comma) {
                break;
            }
        }
        self.expect(TokenKind::RightParen)?;
        Ok(())
    }

    fn copy_option(&mut self, options: &mut CopyOptions, name: &Name) -> SyntaxResult<()> {
        match name.as_str() {
            "format" => {
                let at = self.at();
                let format = self.copy_value()?.unwrap_or_default();
                options.format = match format.as_str() {
                    "text" => CopyFormat::Text,
                    "csv" => CopyFormat::Csv,
                    "binary" => CopyFormat::Binary,
                    _ => {
                        let message = format!("COPY format \"{format}\" not recognized");
                        return Err(SyntaxError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
                            .at(Some(crate::position(self.source, at))));
                    }
                };
            }
            "on_error" => options.skips_errors = Some(self.copy_choice(name, &[("stop", false), ("ignore", true)])?),
            "log_verbosity" => {
                let levels = [
                    ("silent", CopyVerbosity::Silent),
                    ("default", CopyVerbosity::Default),
                    ("verbose", CopyVerbosity::Verbose),
                ];
                options.verbosity = self.copy_choice(name, &levels)?;
            }
            "reject_limit" => {
                let limit = self.copy_required(name)?;
                let invalid = || {
                    SyntaxError::new(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        format!("REJECT_LIMIT ({limit}) must be greater than zero"),
                    )
                };
                options.reject_limit = Some(limit.parse::<u64>().ok().filter(|limit| *limit > 0).ok_or_else(invalid)?);
            }
            "freeze" => options.freeze = self.copy_switch(name)?,
            "delimiter" => options.delimiter = Some(self.copy_required(name)?),
            "null" => options.null = Some(self.copy_required(name)?),
            "default" => options.default = Some(self.copy_required(name)?),
            "header" => options.header = self.copy_header()?,
            "quote" => options.quote = Some(self.copy_required(name)?),
            "escape" => options.escape = Some(self.copy_required(name)?),
            "encoding" => options.encoding = Some(self.copy_required(name)?),
            "force_quote" => options.force_quote = Some(self.copy_columns()?),
            "force_not_null" => options.force_not_null = Some(self.copy_columns()?),
            "force_null" => options.force_null = Some(self.copy_columns()?),
            _ => return Err(self.error_at(format!("option \"{name}\" not recognized"), name.at)),
        }
        Ok(())
    }

    fn copy_value(&mut self) -> SyntaxResult<Option<String>> {
        if matches!(self.peek(), TokenKind::Comma | TokenKind::RightParen) {
            return Ok(None);
        }
        self.setting_value().map(|value| Some(value.to_text()))
    }

    fn copy_required(&mut self, name: &Name) -> SyntaxResult<String> {
        let value = self.copy_value()?;
        value.ok_or_else(|| self.error_at(format!("{name} requires a parameter"), name.at))
    }

    fn copy_choice<T: Clone>(&mut self, name: &Name, choices: &[(&str, T)]) -> SyntaxResult<T> {
        let word = self.copy_required(name)?;
        choices.iter().find(|(choice, _)| word.eq_ignore_ascii_case(choice)).map(|(_, value)| value.clone()).ok_or_else(
            || {
                let message = format!("COPY {} \"{word}\" not recognized", name.text.to_uppercase());
                self.locate(SyntaxError::new(sqlstate::INVALID_PARAMETER_VALUE, message), name.at)
            },
        )
    }

    fn copy_switch(&mut self, name: &Name) -> SyntaxResult<bool> {
        match self.copy_value()?.map(|value| value.to_ascii_lowercase()).as_deref() {
            None | Some("true" | "on" | "1") => Ok(true),
            Some("false" | "off" | "0") => Ok(false),
            Some(_) => Err(self.error_at(format!("{name} requires a Boolean value"), name.at)),
        }
    }

    fn copy_header(&mut self) -> SyntaxResult<CopyHeader> {
        let at = self.at();
        match self.copy_value()?.map(|value| value.to_ascii_lowercase()).as_deref() {
            None | Some("true" | "on" | "1") => Ok(CopyHeader::Yes),
            Some("false" | "off" | "0") => Ok(CopyHeader::No),
            Some("match") => Ok(CopyHeader::Match),
            Some(_) => Err(self.error_at("header requires a Boolean value or \"match\"", at)),
        }
    }

    /// `*` or `(a, b)`
    fn copy_columns(&mut self) -> SyntaxResult<Vec<Name>> {
        if self.take_operator("*") { Ok(Vec::new()) } else { self.parenthesized_names() }
    }

    /// `*` or `a, b`
    fn bare_copy_columns(&mut self) -> SyntaxResult<Vec<Name>> {
        if self.take_operator("*") { Ok(Vec::new()) } else { self.name_list() }
    }

    /// `CSV HEADER DELIMITER ',' …` without parentheses.
    fn copy_words(&mut self, options: &mut CopyOptions, seen: &mut Vec<String>) -> SyntaxResult<()> {
        while let TokenKind::Keyword(keyword) = self.peek() {
            let mark = self.mark();
            let at = self.advance().start;
            let name = match keyword {
                Kw::Binary | Kw::Csv => "format",
                Kw::Force if self.is(Kw::Quote) => "force_quote",
                Kw::Force if self.is(Kw::Not) => "force_not_null",
                Kw::Force => "force_null",
                _ => keyword.text(),
            };
            match keyword {
                Kw::Binary => options.format = CopyFormat::Binary,
                Kw::Freeze => options.freeze = true,
                Kw::Csv => options.format = CopyFormat::Csv,
                Kw::Header => options.header = CopyHeader::Yes,
                Kw::Delimiter => {
                    self.take_kw(Kw::As);
                    options.delimiter = Some(self.string()?);
                }
                Kw::Null => {
                    self.take_kw(Kw::As);
                    options.null = Some(self.string()?);
                }
                Kw::Quote => {
                    self.take_kw(Kw::As);
                    options.quote = Some(self.string()?);
                }
                Kw::Escape => {
                    self.take_kw(Kw::As);
                    options.escape = Some(self.string()?);
                }
                Kw::Encoding => options.encoding = Some(self.string()?),
                Kw::Force if self.take_kw(Kw::Quote) => {
                    options.force_quote = Some(self.bare_copy_columns()?);
                }
                Kw::Force if self.take_kws(&[Kw::Not, Kw::Null]) => {
                    options.force_not_null = Some(self.bare_copy_columns()?)
                }
                Kw::Force if self.take_kw(Kw::Null) => options.force_null = Some(self.bare_copy_columns()?),
                _ => {
                    self.back_to(mark);
                    return Ok(());
                }
            }
            self.refuse_repeated_copy_option(seen, name, at)?;
        }
        Ok(())
    }

    /// Adds `name` to `seen`, the options that the statement has given so far in either syntax.
    fn refuse_repeated_copy_option(&self, seen: &mut Vec<String>, name: &str, at: At) -> SyntaxResult<()> {
        if seen.iter().any(|earlier| earlier == name) {
            return Err(self.error_at("conflicting or redundant options", at));
        }
        seen.push(name.to_owned());
        Ok(())
    }
}
