//! The interface through which routines run SQL.

use std::sync::Arc;

use executor::write::TransitionTable;
use executor::{Context, Scope};
use functions::Volatility;
use gateway::Effect;
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{FetchDirection, Utility};
use types::{Datum, Row};

use super::block::Block;
use super::cursor::state::CursorOptions;
use super::execution::Consumer;
use super::guard::EndingTransaction;
use super::retry::{Attempt, needs_own_retry, retry_alone};
use super::{
    Execution, Placement, Planned, Prepared, Request, SessionContext, StatementContext, commit, cursor, latest_schema,
    loops, planning, runner, snapshot, transaction,
};

const DEPTH_MAX: u16 = 1000;

impl StatementContext {
    /// The context of a function's body. The statements of a function that is not volatile read at the caller's snapshot.
    pub fn nested(&self, volatility: Volatility) -> SqlResult<StatementContext> {
        let is_read_only = volatility != Volatility::Volatile;
        Ok(StatementContext { is_read_only, may_commit: false, ..self.nested_procedure()? })
    }

    /// The context of a procedure's or a DO block's body, which may commit if its caller may.
    pub fn nested_procedure(&self) -> SqlResult<StatementContext> {
        if self.depth >= DEPTH_MAX {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_hint(format!("Routines can be nested {DEPTH_MAX} levels deep.")));
        }
        snapshot::keep_restart_point(self);
        let mut nested = self.clone();
        nested.depth += 1;
        nested.pace.get_or_insert_default();
        nested.placement = Placement { in_message: true, ..Placement::default() };
        Ok(nested)
    }

    /// Gives the statements of a trigger function the rows of its transition tables.
    pub fn with_transition_tables(mut self, tables: &[TransitionTable]) -> StatementContext {
        self.transition_tables = (!tables.is_empty()).then(|| tables.iter().map(|table| table.rows.clone()).collect());
        self
    }

    /// Lets the plans that run in `scope` read the transition tables.
    pub fn add_transition_tables(&self, scope: Scope) -> Scope {
        let tables = self.transition_tables.as_deref().unwrap_or_default().iter().enumerate();
        tables.fold(scope, |scope, (id, rows)| scope.with_rows(id, rows.clone()))
    }

    /// Starts any statement. One that writes has run to its end when this returns.
    pub async fn start(&self, prepared: &Arc<Prepared>, params: &[Datum]) -> SqlResult<Execution> {
        if let Some(pace) = &self.pace {
            pace.yield_if_due(self.env(), &self.state().cancel).await?;
        }
        let request = Request::new(prepared, params);
        let started = if self.mark_used() && needs_no_transaction(prepared) {
            Box::pin(self.run_before_transaction(request)).await
        } else if needs_own_retry(self) {
            Box::pin(retry_alone(self, Start(request))).await
        } else {
            runner::start(self, request, Consumer::Routine, None).await
        };
        // An exception handler can read the DETAIL. Only statements that write violate constraints.
        started.map_err(|error| self.session.hide_values(error))
    }

    /// Returns true if this is the first use of the transaction that a procedure's COMMIT or ROLLBACK has begun.
    fn mark_used(&self) -> bool {
        let is_first = |block: &mut Block| std::mem::take(&mut block.is_unused) && !block.has_savepoints();
        self.may_commit && self.session.block(is_first) == Some(true)
    }

    /// Runs a statement that may set the block's modes, and replaces the unused transaction by one that has them.
    async fn run_before_transaction(&self, request: Request<'_>) -> SqlResult<Execution> {
        if let Some(open) = transaction::reopen(&self.session) {
            open.rollback().await;
        }
        let started = runner::start(self, request, Consumer::Routine, None).await;
        self.begin_unused().await?;
        started
    }

    /// A procedure always has a transaction, because its expressions need one.
    async fn begin_unused(&self) -> SqlResult<()> {
        snapshot::begin_statement(self).await?;
        self.session.block(|block| block.is_unused = true);
        Ok(())
    }

    /// The statement's plan under the current catalog, without starting it. It fails if the role could not run it.
    pub fn plan(&self, prepared: &Prepared) -> SqlResult<Arc<Planned>> {
        let planned = planning::plan(self, prepared, &self.catalog())?;
        latest_schema::check_routines(self, &planned.routines);
        planned.check_privileges().map(|()| planned)
    }

    /// A context for expressions that read no table. It must be dropped before the transaction ends.
    pub fn evaluator(&self) -> SqlResult<Context> {
        self.mark_used();
        let open = self.session.open();
        let open = open.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a routine has no transaction"))?;
        Ok(snapshot::current(self, open).executor(self))
    }

    pub fn session_cache<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.session.cache()
    }

    pub async fn begin_subtransaction(&self) -> SqlResult<Subtransaction> {
        let depth = transaction::savepoint(self, None).await?;
        Ok(Subtransaction { session: self.session.clone(), depth })
    }

    /// Whether the running routine may end the transaction. PostgreSQL calls this a non-atomic context.
    pub fn may_commit(&self) -> bool {
        self.may_commit
    }

    /// COMMIT in a procedure. The only executions that outlive it are those of [`loops`].
    pub async fn commit(&self, chain: bool) -> SqlResult<()> {
        self.end_transaction(true, chain).await
    }

    pub async fn rollback(&self, chain: bool) -> SqlResult<()> {
        self.end_transaction(false, chain).await
    }

    async fn end_transaction(&self, commits: bool, chain: bool) -> SqlResult<()> {
        let invalid = |message: &str| SqlError::new(sqlstate::INVALID_TRANSACTION_TERMINATION, message);
        if !self.may_commit {
            return Err(invalid("invalid transaction termination"));
        }
        if self.session.block_is(|block| block.has_savepoints()) {
            let verb = if commits { "commit" } else { "roll back" };
            return Err(invalid(&format!("cannot {verb} while a subtransaction is active")));
        }
        loops::hold(self).await?;
        let modes = self.session.block(|block| block.chained_modes()).filter(|_| chain);
        self.state().note_effect(Effect::Irreversible);
        let ending = self.session_cache::<EndingTransaction>();
        ending.set(true);
        let ended = if commits {
            commit::commit(self).await
        } else {
            transaction::abort(&self.session).await;
            Ok(())
        };
        ending.set(false);
        transaction::begin(&self.session, false, modes);
        self.begin_unused().await?;
        ended
    }

    pub async fn open_cursor(
        &self,
        name: &str,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        scroll: Option<bool>,
    ) -> SqlResult<()> {
        let options = CursorOptions { scroll, ..CursorOptions::default() };
        let mut open = OpenCursor { name, request: Request::new(prepared, params), options };
        if needs_own_retry(self) { Box::pin(retry_alone(self, open)).await } else { open.run(self).await }
    }

    pub async fn fetch_cursor(&self, name: &str, direction: FetchDirection) -> SqlResult<(Vec<Field>, Vec<Row>)> {
        cursor::fetch(self, name, direction).await
    }

    pub async fn move_cursor(&self, name: &str, direction: FetchDirection) -> SqlResult<u64> {
        cursor::skip(self, name, direction).await
    }

    /// The plan of a cursor's query.
    pub fn cursor_plan(&self, name: &str) -> Option<Arc<Planned>> {
        self.session.portals.borrow(name)?.described.clone()
    }

    pub fn close_cursor(&self, name: &str) -> SqlResult<()> {
        cursor::close(self, name)
    }

    pub fn has_cursor(&self, name: &str) -> bool {
        self.session.portals.contains(name)
    }
}

/// True if the statement changes only the session or its block, so that SET TRANSACTION may follow it.
fn needs_no_transaction(prepared: &Prepared) -> bool {
    matches!(
        prepared.utility(),
        Some(
            Utility::SetTransaction { system_time: None, .. }
                | Utility::Set(_)
                | Utility::Reset(_)
                | Utility::SetSessionCharacteristics { .. }
                | Utility::SetConstraints { .. }
                | Utility::Listen(_)
                | Utility::Unlisten(_)
                | Utility::Notify { .. }
        )
    )
}

struct Start<'a>(Request<'a>);

impl Attempt for Start<'_> {
    type Output = Execution;

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Execution> {
        runner::start(cx, self.0, Consumer::IrreversibleRoutine, None).await
    }
}

struct OpenCursor<'a> {
    name: &'a str,
    request: Request<'a>,
    options: CursorOptions,
}

impl Attempt for OpenCursor<'_> {
    type Output = ();

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<()> {
        cursor::open(cx, self.name, self.request, self.options).await
    }
}

/// An unnamed savepoint. Dropping it releases it.
#[must_use]
pub struct Subtransaction {
    session: Arc<SessionContext>,
    /// The number of savepoints before this one.
    depth: usize,
}

impl Subtransaction {
    pub async fn rollback(self) -> SqlResult<()> {
        transaction::rollback_to(&self.session, self.depth).await?;
        // An interrupted wait for an advisory lock has left the session's edge in the waits-for graph reversed.
        transaction::resume_statement(&self.session);
        Ok(())
    }
}

impl Drop for Subtransaction {
    fn drop(&mut self) {
        transaction::release(&self.session, self.depth);
    }
}
