//! Grammar of backups, restores, change feeds and job control. None of their words is a keyword.

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;

const ACTIONS: [(&str, JobAction); 3] =
    [("pause", JobAction::Pause), ("resume", JobAction::Resume), ("cancel", JobAction::Cancel)];

impl Parser<'_> {
    /// A statement whose first word is not one of PostgreSQL's keywords.
    pub(crate) fn job_statement(&mut self) -> SyntaxResult<JobStatement> {
        if self.take_words(&["backup", "protocol"]) {
            if self.text() != "$1" {
                return Err(self.unexpected());
            }
            self.expression()?;
            return Ok(JobStatement::BackupProtocol { system_time: self.system_time()? });
        }
        if self.take_words(&["backup", "to"]) {
            let (url, system_time) = (self.string()?, self.system_time()?);
            return Ok(JobStatement::Backup { url, system_time, options: self.with_options()? });
        }
        if self.take_words(&["restore"]) {
            let scope = self.restore_scope()?;
            self.expect_kw(Kw::From)?;
            let (url, system_time) = (self.string()?, self.system_time()?);
            return Ok(JobStatement::Restore { scope, url, system_time, options: self.with_options()? });
        }
        let verify = self.take_words(&["verify", "backups"]);
        if verify || self.take_words(&["list", "backups"]) {
            self.expect_kw(Kw::In)?;
            return Ok(JobStatement::ListBackups { url: self.string()?, verify, options: self.with_options()? });
        }
        match ACTIONS.into_iter().find(|(word, _)| self.take_words(&[*word, "job"])) {
            Some((_, action)) => Ok(JobStatement::Control { action, job: self.signed_integer()? }),
            None => Err(self.unexpected()),
        }
    }

    /// The statement from the word CHANGEFEED on.
    pub(crate) fn create_changefeed(&mut self) -> SyntaxResult<JobStatement> {
        self.advance();
        let tables = if self.take_kws(&[Kw::For, Kw::Table]) { self.list(Self::object_name)? } else { Vec::new() };
        let whole = |table| ChangefeedSource { table, targets: Vec::new(), filter: None };
        let mut sources: Vec<ChangefeedSource> = tables.into_iter().map(whole).collect();
        self.expect_kw(Kw::Into)?;
        let (url, system_time, options) = (self.string()?, self.system_time()?, self.with_options()?);
        if sources.is_empty() {
            sources.push(self.changefeed_query()?);
        }
        Ok(JobStatement::CreateChangefeed(Box::new(CreateChangefeed { sources, url, system_time, options })))
    }

    /// The statement from the word CHANGEFEED on.
    pub(crate) fn alter_changefeed(&mut self) -> SyntaxResult<JobStatement> {
        self.advance();
        let job = self.signed_integer()?;
        if self.is(Kw::Add) || self.is(Kw::Drop) {
            return Err(crate::SyntaxError::not_supported("changing the tables of a change feed"));
        }
        let owner = if self.take_kws(&[Kw::Owner, Kw::To]) { Some(self.role()?) } else { None };
        let url = if self.take_kw(Kw::Into) { Some(self.string()?) } else { None };
        let set = if self.take_kw(Kw::Set) { self.settings()? } else { Vec::new() };
        let reset = if self.take_kw(Kw::Reset) { self.settings()? } else { Vec::new() };
        let query = if self.is(Kw::As) { Some(self.changefeed_query()?) } else { None };
        if owner.is_none() && url.is_none() && set.is_empty() && reset.is_empty() && query.is_none() {
            return Err(self.unexpected());
        }
        Ok(JobStatement::AlterChangefeed(Box::new(AlterChangefeed { job, owner, url, set, reset, query })))
    }

    fn changefeed_query(&mut self) -> SyntaxResult<ChangefeedSource> {
        self.expect_kws(&[Kw::As, Kw::Select])?;
        let targets = self.targets()?;
        self.expect_kw(Kw::From)?;
        Ok(ChangefeedSource { table: self.object_name()?, targets, filter: self.where_clause()? })
    }

    fn restore_scope(&mut self) -> SyntaxResult<RestoreScope> {
        if self.take_kw(Kw::Database) {
            let name = self.name()?;
            let new_name = if self.take_kw(Kw::As) { Some(self.name()?) } else { None };
            return Ok(RestoreScope::Database { name, new_name });
        }
        if self.take_kw(Kw::Table) {
            let name = self.object_name()?;
            let new_name = if self.take_kw(Kw::As) { Some(self.object_name()?) } else { None };
            return Ok(RestoreScope::Table { name, new_name });
        }
        Ok(RestoreScope::Cluster)
    }

    /// Consumes all of these unquoted words in a row, or none.
    fn take_words(&mut self, words: &[&str]) -> bool {
        let found = words.iter().enumerate().all(|(ahead, word)| self.text_at(ahead).eq_ignore_ascii_case(word));
        if found {
            self.back_to(self.mark() + words.len());
        }
        found
    }
}
