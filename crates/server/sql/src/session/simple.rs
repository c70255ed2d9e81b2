//! The simple query protocol.

use std::sync::Arc;
use std::time::Duration;

use env::{BoxFuture, Mono};
use sqlstate::{Retry, SqlError, SqlResult};
use statement_cache::{Lookup, Prepared};
use syntax::ast::Utility;

use super::{Formats, Mark, Output, Reported, Session};
use crate::statement::retry::{Attempt, Unit, retry};
use crate::statement::{Placement, Request, ResultWriter, StatementContext, speculation};

/// How long a transaction within one message is retried, unless `statement_timeout` is shorter.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Output beyond this is sent before the next statement of a message runs.
const BUFFERED_BYTES_MAX: usize = 1 << 20;

const ALONE: Placement = Placement { is_alone: true, commits: true, in_message: false };

impl Session {
    /// Handles a Query message: its statements run in order, in one implicit transaction block. An error ends the message,
    /// and is returned instead of written to `out`.
    pub fn simple<'a>(&'a mut self, text: &'a str, out: &'a mut dyn Output) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.context.state.begin_message();
            self.context.statements.remove("");
            self.context.portals.close("");
            let result = self.run_text(text, out).await.map_err(|error| self.failed(error, text));
            if result.is_err() {
                self.fail().await;
                self.report(out)?;
            }
            result
        })
    }

    async fn run_text(&mut self, text: &str, out: &mut dyn Output) -> SqlResult<()> {
        let (prepared, literals) = match self.context.server.statements.lookup(text, &self.context.state.fast_paths)? {
            Lookup::Statement(prepared) => (prepared, None),
            Lookup::Template(template, literals) => (template, Some(literals)),
            Lookup::Script(statements) => return Box::pin(self.run_script(&statements, out)).await,
        };
        self.run_simple(Request { literals: literals.as_ref(), ..Request::new(&prepared, &[]) }, out, ALONE).await
    }

    async fn run_script(&mut self, mut statements: &[Arc<Prepared>], out: &mut dyn Output) -> SqlResult<()> {
        if statements.is_empty() {
            if !self.context.has_block() {
                self.context.portals.close_in_block();
            }
            return out.empty_query();
        }
        while !statements.is_empty() {
            let cx = self.statement_context(Placement::default());
            cx.state().take_effects();
            let timeout = cx.state().active().statement_timeout.map_or(RETRY_TIMEOUT, |it| it.min(RETRY_TIMEOUT));
            let start = (!self.context.has_block()).then(|| (out.mark(), self.reported.clone()));
            let deadline = cx.env().now() + timeout;
            let is_withheld = speculation::may_withhold(&cx, statements);
            let mut next = ScriptTransaction { session: self, out, statements, started: 0, start, deadline };
            next.withhold(is_withheld);
            let outcome = retry(&cx, Unit::Transaction, &mut next).await;
            // After a cancellation, for example, the rows of the earlier statements will never be validated.
            if next.withhold(false) && outcome.is_err() {
                next.discard_output();
            }
            outcome?;
            statements = &statements[next.started..];
        }
        Ok(())
    }

    async fn run_simple(&mut self, request: Request<'_>, out: &mut dyn Output, placement: Placement) -> SqlResult<()> {
        self.context.state.cancel.check()?;
        self.check_block(request.prepared)?;
        if request.prepared.parameter.is_some() {
            request.prepared.check_has_no_parameters()?;
        }
        out.set_formats(Formats::All(self.fetches_binary(request.prepared).into()));
        self.run(request, &mut ResultWriter::new(out, true), placement).await.map(drop)
    }

    /// True for a FETCH from a BINARY cursor. In the extended protocol, Bind chooses the formats instead.
    fn fetches_binary(&self, prepared: &Prepared) -> bool {
        let Some(Utility::Fetch(fetch)) = prepared.utility() else { return false };
        self.context.portals.with(fetch.cursor.as_str(), |portal| portal.is_binary()).unwrap_or(false)
    }
}

/// The statements of a message up to the end of the next transaction. They are retried as a whole, like a single
/// statement, as long as none of their results has been sent.
struct ScriptTransaction<'a> {
    session: &'a mut Session,
    out: &'a mut dyn Output,
    /// The rest of the message.
    statements: &'a [Arc<Prepared>],
    started: usize,
    /// The position of the output and the reported settings when the transaction began; `None` if it began in an earlier
    /// message.
    start: Option<(Mark, Reported)>,
    deadline: Mono,
}

impl Attempt for ScriptTransaction<'_> {
    type Output = ();

    async fn run(&mut self, _cx: &StatementContext) -> SqlResult<()> {
        self.started = 0;
        for prepared in self.statements {
            self.started += 1;
            let placement =
                Placement { is_alone: false, commits: self.started == self.statements.len(), in_message: true };
            self.session.run_simple(Request::new(prepared, &[]), self.out, placement).await?;
            if self.out.mark().waiting > BUFFERED_BYTES_MAX {
                let cx = self.session.statement_context(Placement::default());
                if cx.session().transaction().speculation.is_withheld {
                    // The general path streams a large result.
                    cx.session().forbid_speculation()?;
                    self.withhold(false);
                }
                cx.guard(self.out.flush()).await?;
            }
            if !self.session.context.has_block() {
                break;
            }
        }
        Ok(())
    }

    fn rewind(&mut self, error: &SqlError) -> bool {
        // A failed validation is no conflict that the client could have had on the general path, however late it comes.
        let was_speculative = self.withhold(false);
        let context = &self.session.context;
        let may_retry = error.0.retry == Retry::Transaction
            && (was_speculative || context.server.config.env.now() < self.deadline)
            && !context.state.take_effects()
            && self.statements[..self.started].iter().all(|prepared| prepared.is_repeatable());
        if was_speculative && !may_retry {
            self.discard_output();
        }
        self.withhold(was_speculative && may_retry && self.session.context.has_mispredicted());
        may_retry && self.discard_output()
    }
}

impl ScriptTransaction<'_> {
    /// Returns true if output that is not validated has been withheld until now.
    fn withhold(&mut self, is_withheld: bool) -> bool {
        self.out.withhold(is_withheld);
        let speculation = &mut self.session.context.transaction().speculation;
        std::mem::replace(&mut speculation.is_withheld, is_withheld) && speculation.has_unvalidated_output
    }

    /// Returns false if the client has already received some of it.
    fn discard_output(&mut self) -> bool {
        let Some((_, reported)) = self.start.as_ref().filter(|(mark, _)| self.out.rewind(*mark)) else { return false };
        self.session.reported.clone_from(reported);
        true
    }
}
