//! Grammar of EXPLAIN.

use super::statement::utility;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn explain(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Explain)?;
        let mut explain = Explain {
            analyze: false,
            verbose: false,
            costs: true,
            buffers: false,
            timing: true,
            summary: None,
            settings: false,
            wal: false,
            generic_plan: false,
            memory: false,
            serialize: None,
            distributed: false,
            fast_paths: false,
            format: ExplainFormat::Text,
            unknown: None,
            statement: Statement::NotSupported { what: String::new() },
        };
        if self.peek() == TokenKind::LeftParen && self.could_be_explain_option() {
            for option in self.parenthesized(Self::explain_option)? {
                explain.set(option)?;
            }
        } else {
            explain.analyze = self.take_kw(Kw::Analyze) || self.take_kw(Kw::Analyse);
            explain.verbose = self.take_kw(Kw::Verbose);
        }
        explain.statement = self.nested(Self::explainable)?;
        if explain.generic_plan {
            self.parameter = None;
        }
        Ok(Statement::Explain(Box::new(explain)))
    }

    fn could_be_explain_option(&self) -> bool {
        !(self.is_at(1, Kw::Select) || self.is_at(1, Kw::With) || self.is_at(1, Kw::Values) || self.is_at(1, Kw::Table))
            && self.peek_at(1) != TokenKind::LeftParen
    }

    fn explainable(&mut self) -> SyntaxResult<Statement> {
        match self.peek() {
            TokenKind::Keyword(Kw::Create) => self.create(),
            TokenKind::Keyword(Kw::Execute) => self.execute().map(utility),
            TokenKind::Keyword(Kw::Declare) => self.declare().map(utility),
            TokenKind::Keyword(Kw::Refresh) => self.refresh(),
            _ => {
                let start = self.at();
                let statement = self.preparable()?;
                Ok(self.select_into(statement, start))
            }
        }
    }
}

impl Explain {
    fn set(&mut self, option: Setting) -> SyntaxResult<()> {
        let on = option.is_on();
        match option.name.as_str() {
            "analyze" | "analyse" => self.analyze = on?,
            "verbose" => self.verbose = on?,
            "costs" => self.costs = on?,
            "buffers" => self.buffers = on?,
            "timing" => self.timing = on?,
            "summary" => self.summary = Some(on?),
            "settings" => self.settings = on?,
            "wal" => self.wal = on?,
            "generic_plan" => self.generic_plan = on?,
            "memory" => self.memory = on?,
            "serialize" => match option.value.as_ref().map(|value| value.to_text().to_ascii_lowercase()).as_deref() {
                None | Some("text") => self.serialize = Some(CopyFormat::Text),
                Some("binary") => self.serialize = Some(CopyFormat::Binary),
                Some("none" | "off") => self.serialize = None,
                Some(_) => self.unknown = Some(option),
            },
            "distributed" => self.distributed = on?,
            "fast_paths" => self.fast_paths = on?,
            "format" => {
                let format = option.value.as_ref().map(|value| value.to_text().to_ascii_lowercase());
                match format.as_deref() {
                    Some("text") => self.format = ExplainFormat::Text,
                    Some("json") => self.format = ExplainFormat::Json,
                    Some("xml") => self.format = ExplainFormat::Xml,
                    Some("yaml") => self.format = ExplainFormat::Yaml,
                    _ => self.unknown = Some(option),
                }
            }
            _ => self.unknown = Some(option),
        }
        Ok(())
    }
}
