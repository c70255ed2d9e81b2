//! The simple query protocol.

use std::sync::Arc;
use std::time::Duration;

use env::Mono;

use super::answer::Answer;
use super::prepared::Prepared;
use super::run::{Place, TRIES_MAX};
use super::{Mark, Output, Session};
use catalog::Retry;
use catalog::SqlError;
use catalog::SqlResult;
use syntax::ParsedStatement;
use syntax::ast::{Statement, Utility};

/// Where in a message the transaction began that is open, and what the client knew then.
struct Beginning {
    at: usize,
    mark: Mark,
    reported: (u64, Vec<String>),
    since: Mono,
    tries: u32,
}

/// How long a message starts over for before the client hears of it; `statement_timeout` may be shorter.
const PATIENCE: Duration = Duration::from_secs(10);

/// A message of one statement.
const ALONE: Place = Place { alone: true, commits: true, in_message: false };

impl Session {
    /// A simple Query message: several statements, one after the other, in one implicit transaction block. After an
    /// error, which is returned and not written to `out`, the rest of the text is not run.
    pub async fn simple(&mut self, text: &str, out: &mut dyn Output) -> SqlResult<()> {
        self.watch.start_statement();
        // A simple query does away with the unnamed statement and portal.
        self.statements.remove("");
        self.portals.remove("");
        let result = self.simple_text(text, out).await;
        if result.is_err() {
            self.statement_failed().await;
            self.report(out)?;
        }
        result
    }

    async fn simple_text(&mut self, text: &str, out: &mut dyn Output) -> SqlResult<()> {
        if let Some(known) = self.server.texts.find(text, &[]) {
            return self.simple_statement(&known, out, ALONE).await;
        }
        let statements = syntax::parse(text)?;
        if statements.is_empty() {
            return out.empty_query();
        }
        let source: Arc<str> = text.into();
        let now = self.server.now_micros();
        let prepare = |parsed: ParsedStatement| {
            let mut prepared = Prepared::new(source.clone(), Some(parsed.statement), Vec::new(), now);
            prepared.parameter = parsed.parameter;
            Arc::new(prepared)
        };
        let statements: Vec<Arc<Prepared>> = statements.into_iter().map(prepare).collect();
        if let [prepared] = &statements[..] {
            self.server.texts.keep(prepared);
            return self.simple_statement(prepared, out, ALONE).await;
        }
        self.simple_statements(&statements, out).await
    }

    /// A transaction that lies within the message runs again as a whole when it met others, like a single statement does,
    /// as long as none of its answer has left.
    async fn simple_statements(&mut self, statements: &[Arc<Prepared>], out: &mut dyn Output) -> SqlResult<()> {
        let mut beginning: Option<Beginning> = None;
        let mut at = 0;
        while let Some(prepared) = statements.get(at) {
            if self.block.is_none() && beginning.as_ref().is_none_or(|from| from.at != at) {
                self.state.take_effects();
                let (reported, since) = (self.reported.clone(), self.server.config.env.now());
                beginning = Some(Beginning { at, mark: out.mark(), reported, since, tries: 0 });
            }
            let place = Place { alone: false, commits: at + 1 == statements.len(), in_message: true };
            let Err(error) = self.simple_statement(prepared, out, place).await else {
                at += 1;
                continue;
            };
            let Some(from) = &mut beginning else { return Err(error) };
            let patience = self.state.active().statement_timeout.map_or(PATIENCE, |timeout| timeout.min(PATIENCE));
            let may_repeat = error.0.retry == Retry::Transaction
                && from.tries < TRIES_MAX
                && self.server.config.env.now().since(from.since) < patience
                && !self.state.take_effects()
                && statements[from.at..=at].iter().all(|prepared| prepared.repeats());
            if !may_repeat || !out.rewind(from.mark) {
                return Err(error);
            }
            env::probe!("transaction_started_over");
            from.tries += 1;
            at = from.at;
            self.end_block_badly().await;
            self.state.take_notices();
            self.reported.clone_from(&from.reported);
            let pause = self.back_off(from.tries);
            self.limit().run(pause).await?;
        }
        Ok(())
    }

    async fn simple_statement(
        &mut self,
        prepared: &Arc<Prepared>,
        out: &mut dyn Output,
        place: Place,
    ) -> SqlResult<()> {
        self.watch.check()?;
        if prepared.parameter.is_some() {
            self.check_block(prepared)?;
            check_parameters(prepared)?;
        }
        self.run(prepared, None, &[], Answer::new(out, true), place).await.map(drop)
    }
}

/// 42P02 for a statement that names a parameter: nobody gives it one. PREPARE is followed by who does.
fn check_parameters(prepared: &Prepared) -> SqlResult<()> {
    let is_prepare = |statement: &Statement| matches!(statement, Statement::Utility(utility) if matches!(**utility, Utility::Prepare { .. }));
    match prepared.parameter {
        Some((number, at)) if !prepared.statement.as_ref().is_some_and(is_prepare) => {
            let position = syntax::position(&prepared.source, at);
            Err(SqlError::new(sqlstate::UNDEFINED_PARAMETER, format!("there is no parameter ${number}"))
                .at(Some(position)))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parameters_are_missed() {
        let missed = |source: &str| {
            let parsed = syntax::parse(source).unwrap().pop().unwrap();
            let mut prepared = Prepared::new(source.into(), Some(parsed.statement), Vec::new(), 0);
            prepared.parameter = parsed.parameter;
            check_parameters(&prepared).err().map(|error| (error.0.message, error.0.position))
        };
        let no = |number: &str, position: u32| Some((format!("there is no parameter ${number}"), Some(position)));
        assert_eq!(missed("select 'ä$1', $12 + $3"), no("12", 15));
        assert_eq!(missed("select 'ä'; select /* $1 */ a$1 from t where b = $2::int"), no("2", 50));
        assert_eq!(missed("select '$1', $$ $2 $$, a$3 -- $4"), None);
        assert_eq!(missed("prepare p as select $1"), None);
        assert_eq!(missed("execute p($1)"), no("1", 11));
    }
}
