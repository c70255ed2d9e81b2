//! Grammar of maintenance commands and the remaining utility statements.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

const VACUUM_OPTIONS_WITHOUT_EFFECT: &[&str] = &[
    "buffer_usage_limit",
    "disable_page_skipping",
    "freeze",
    "index_cleanup",
    "only_database_stats",
    "parallel",
    "process_main",
    "process_toast",
    "skip_database_stats",
    "skip_locked",
    "truncate",
];

impl Parser<'_> {
    pub(crate) fn maintenance(&mut self, keyword: Kw) -> SyntaxResult<Utility> {
        match keyword {
            Kw::Vacuum => self.vacuum(),
            Kw::Analyze | Kw::Analyse => self.analyze(),
            Kw::Cluster => self.cluster(),
            Kw::Lock => self.lock_table(),
            Kw::Check => {
                self.expect_kws(&[Kw::Check, Kw::Table])?;
                Ok(Utility::CheckTable(if self.could_be_name() { self.list(Self::object_name)? } else { Vec::new() }))
            }
            Kw::Checkpoint => {
                self.advance();
                Ok(Utility::Checkpoint)
            }
            Kw::Listen => {
                self.advance();
                Ok(Utility::Listen(self.name()?))
            }
            Kw::Unlisten => {
                self.advance();
                Ok(Utility::Unlisten(if self.take_operator("*") { None } else { Some(self.name()?) }))
            }
            Kw::Notify => {
                self.advance();
                let channel = self.name()?;
                let payload = if self.take(TokenKind::Comma) { Some(self.string()?) } else { None };
                Ok(Utility::Notify { channel, payload })
            }
            Kw::Discard => self.discard(),
            Kw::Do => self.do_block(),
            Kw::Call => {
                self.advance();
                let name = self.function_name()?;
                self.plain_call(name).map(Utility::Call)
            }
            Kw::Load => {
                self.advance();
                Ok(Utility::Load(self.string()?))
            }
            Kw::Security => self.security_label(),
            _ => Err(self.unexpected()),
        }
    }

    fn vacuum(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Vacuum)?;
        let (mut full, mut analyze, mut verbose) = (false, false, false);
        if self.peek() == TokenKind::LeftParen {
            for option in self.parenthesized(Self::explain_option)? {
                match option.name.as_str() {
                    "full" => full = option.is_on()?,
                    "analyze" | "analyse" => analyze = option.is_on()?,
                    "verbose" => verbose = option.is_on()?,
                    name if VACUUM_OPTIONS_WITHOUT_EFFECT.contains(&name) => {}
                    _ => return Err(self.unrecognized_option("VACUUM", &option)),
                }
            }
        } else {
            full = self.take_kw(Kw::Full);
            self.take_kw(Kw::Freeze);
            verbose = self.take_kw(Kw::Verbose);
            analyze = self.take_kw(Kw::Analyze) || self.take_kw(Kw::Analyse);
        }
        Ok(Utility::Vacuum { full, analyze, verbose, targets: self.maintenance_targets()? })
    }

    fn analyze(&mut self) -> SyntaxResult<Utility> {
        self.advance();
        let mut verbose = false;
        if self.peek() == TokenKind::LeftParen {
            for option in self.parenthesized(Self::explain_option)? {
                match option.name.as_str() {
                    "verbose" => verbose = option.is_on()?,
                    "buffer_usage_limit" | "skip_locked" => {}
                    _ => return Err(self.unrecognized_option("ANALYZE", &option)),
                }
            }
        } else {
            verbose = self.take_kw(Kw::Verbose);
        }
        Ok(Utility::Analyze { verbose, targets: self.maintenance_targets()? })
    }

    fn maintenance_targets(&mut self) -> SyntaxResult<Vec<MaintenanceTarget>> {
        if !self.could_be_name() && !self.is(Kw::Only) {
            return Ok(Vec::new());
        }
        self.list(|parser| {
            let (table, only) = parser.relation_name()?;
            let columns = parser.optional_names()?;
            Ok(MaintenanceTarget { table, only, columns })
        })
    }

    fn cluster(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Cluster)?;
        if self.peek() == TokenKind::LeftParen {
            let options = self.parenthesized(Self::explain_option)?;
            if let Some(option) = options.iter().find(|option| option.name.as_str() != "verbose") {
                return Err(self.unrecognized_option("CLUSTER", option));
            }
        }
        self.take_kw(Kw::Verbose);
        if !self.could_be_name() {
            return Ok(Utility::Cluster { table: None, index: None });
        }
        let mut table = self.object_name()?;
        let mut index = None;
        if self.take_kw(Kw::On) {
            // CLUSTER index ON table, the syntax before PostgreSQL 8.3.
            index = Some(std::mem::replace(&mut table, self.object_name()?).name);
        } else if self.take_kw(Kw::Using) {
            index = Some(self.name()?);
        }
        Ok(Utility::Cluster { table: Some(table), index })
    }

    fn lock_table(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Lock)?;
        self.take_kw(Kw::Table);
        let tables = self.list(Self::relation_name)?;
        let mut mode = TableLockMode::AccessExclusive;
        if self.take_kw(Kw::In) {
            mode = self.table_lock_mode()?;
            self.expect_kw(Kw::Mode)?;
        }
        Ok(Utility::LockTable { tables, mode, nowait: self.take_kw(Kw::Nowait) })
    }

    fn table_lock_mode(&mut self) -> SyntaxResult<TableLockMode> {
        let modes: [(&[Kw], TableLockMode); 8] = [
            (&[Kw::Access, Kw::Share], TableLockMode::AccessShare),
            (&[Kw::Row, Kw::Share], TableLockMode::RowShare),
            (&[Kw::Row, Kw::Exclusive], TableLockMode::RowExclusive),
            (&[Kw::Share, Kw::Update, Kw::Exclusive], TableLockMode::ShareUpdateExclusive),
            (&[Kw::Share, Kw::Row, Kw::Exclusive], TableLockMode::ShareRowExclusive),
            (&[Kw::Share], TableLockMode::Share),
            (&[Kw::Exclusive], TableLockMode::Exclusive),
            (&[Kw::Access, Kw::Exclusive], TableLockMode::AccessExclusive),
        ];
        self.choice(modes).ok_or_else(|| self.unexpected())
    }

    fn discard(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Discard)?;
        let what = match self.peek() {
            TokenKind::Keyword(Kw::All) => Discard::All,
            TokenKind::Keyword(Kw::Plans) => Discard::Plans,
            TokenKind::Keyword(Kw::Sequences) => Discard::Sequences,
            TokenKind::Keyword(Kw::Temp | Kw::Temporary) => Discard::Temporary,
            _ => return Err(self.unexpected()),
        };
        self.advance();
        Ok(Utility::Discard(what))
    }

    fn do_block(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Do)?;
        let (mut language, mut body) = (None, None);
        loop {
            let at = self.at();
            let is_repeated = if self.take_kw(Kw::Language) {
                language.replace(self.word_or_string()?).is_some()
            } else if self.token().is_string() {
                body.replace(self.string()?).is_some()
            } else {
                return match (body, language) {
                    (Some(body), language) => Ok(Utility::Do { language, body }),
                    (None, Some(_)) => Err(SyntaxError::new(sqlstate::SYNTAX_ERROR, "no inline code specified")),
                    (None, None) => Err(self.unexpected()),
                };
            };
            if is_repeated {
                return Err(self.error_at("conflicting or redundant options", at));
            }
        }
    }

    fn security_label(&mut self) -> SyntaxResult<Utility> {
        self.expect_kws(&[Kw::Security, Kw::Label])?;
        let provider = if self.take_kw(Kw::For) { Some(self.word_or_string()?.text) } else { None };
        self.expect_kw(Kw::On)?;
        let object = self.object_reference()?;
        self.expect_kw(Kw::Is)?;
        let label = if self.take_kw(Kw::Null) { None } else { Some(self.string()?) };
        Ok(Utility::SecurityLabel { provider, object, label })
    }
}
