//! The steps that start a statement: its snapshot, its plan, its table locks and its operators.

use std::sync::Arc;

use env::FastPath;
use executor::{Context, OnNewer, Scope};
use planner::plan::Node;
use sqlstate::{SqlError, SqlResult};
use txn::Isolation;
use types::Datum;

use super::compiled::{Compiled, Opening, Operators};
use super::execution::{Consumer, Execution};
use super::parameters::ParameterInput;
use super::planning::Invocation;
use super::snapshot::{StatementSnapshot, begin_statement, catalog_at};
use super::{
    Command, Planned, Request, ResultWriter, StatementContext, cursor, describe, history, host, locks, newer_relations,
    restricted, speculation, transaction,
};

/// Starts any statement. `client` is where COPY exchanges its data.
pub async fn start(
    cx: &StatementContext,
    request: Request<'_>,
    consumer: Consumer<'_>,
    client: Option<&mut ResultWriter<'_>>,
) -> SqlResult<Execution> {
    if !request.prepared.is_planned() {
        if cx.is_read_only
            && let Some(name) = request.prepared.command_name()
        {
            return Err(not_volatile(&name));
        }
        restricted::check_command(&cx.session, request.prepared.statement.as_ref())?;
        if cx.session.is_speculative() {
            Box::pin(speculation::before_command(cx, request.prepared)).await?;
        }
        let params = match request.input {
            Some(input) => Some(Box::pin(command_parameters(cx, input)).await?),
            None => None,
        };
        let command = Command { prepared: request.prepared, params: params.as_deref().unwrap_or(request.params) };
        return cx.session.dispatch.run_command(cx, command, client).await;
    }
    let mut snapshot = history::begin_prepared(cx, request.prepared).await?;
    let mut invocation = admit(cx, request, &mut snapshot).await?;
    if !invocation.checks.is_empty() {
        let checks = std::mem::take(&mut invocation.checks);
        let check = async {
            let ctx = host::executor_context(cx, &snapshot, Some(&invocation.planned));
            cx.guard(ctx.run_postponed(checks)).await
        };
        Box::pin(check).await?;
    }
    open(cx, &snapshot, invocation, consumer).await
}

/// Reads and checks the parameters of a statement that has no plan.
async fn command_parameters(cx: &StatementContext, input: &ParameterInput) -> SqlResult<Vec<Datum>> {
    // A statement that begins its transaction may choose a past timestamp.
    let is_open = cx.session.open().is_some();
    let catalog = if is_open { begin_statement(cx).await?.catalog } else { describe::current_catalog(cx).await? };
    let (params, checks) = input.read(&cx.session, &catalog)?;
    if !checks.is_empty() {
        let ctx = begin_statement(cx).await?.executor(cx);
        cx.guard(ctx.run_postponed(checks)).await?;
    }
    Ok(params)
}

/// Plans a statement, checks that it may run, and takes its table locks. A wait for one moves the snapshot.
pub async fn admit(
    cx: &StatementContext,
    request: Request<'_>,
    snapshot: &mut StatementSnapshot,
) -> SqlResult<Invocation> {
    loop {
        // Under READ COMMITTED a nested statement reads at a timestamp of its own, and needs the schema of those rows.
        if cx.is_nested()
            && let Some(timestamp) = snapshot.open.txn.catalog_timestamp_of(snapshot.reads)
        {
            snapshot.catalog = Box::pin(catalog_at(cx, timestamp)).await?;
        }
        let mut invocation = newer_relations::plan(cx, request, snapshot).await?;
        let planned = &invocation.planned;
        if planned.locks && cx.is_read_only {
            return Err(not_volatile(planned.verb()));
        }
        if planned.locks && cx.session.block_is(|block| block.modes.read_only) {
            return Err(session_functions::read_only_error(planned.verb()));
        }
        planned.check_privileges()?;
        history::authorize(cx, planned, snapshot)?;
        if cx.is_nested() {
            cx.check_table_reads(planned)?;
            cx.check_conversion(planned)?;
        }
        if locks::lock_for_plan(cx, planned, snapshot).await? {
            if invocation.compiled.is_none() {
                request.check_result_type(planned)?;
            }
            if planned.shows_session {
                publish_session(cx);
            }
            if !planned.current_of.is_empty() {
                Box::pin(cursor::fill_current_of(cx, snapshot, &mut invocation)).await?;
            }
            return Ok(invocation);
        }
    }
}

/// Opens the operators of an admitted plan.
pub async fn open(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    invocation: Invocation,
    consumer: Consumer<'_>,
) -> SqlResult<Execution> {
    let Invocation { planned, slots, compiled, .. } = invocation;
    speculation::check_plan(cx, &snapshot.open.txn, &planned, matches!(consumer, Consumer::Portal { .. }))?;
    if planned.writes || planned.calls_volatile_routine {
        transaction::materialize_portals(cx).await?;
    }
    let isolation = snapshot.open.txn.isolation();
    let consumer = match consumer {
        Consumer::IrreversibleRoutine if planned.locks && !planned.writes => Consumer::Portal { first: 1 },
        Consumer::IrreversibleRoutine => Consumer::Routine,
        other => other,
    };
    // Under READ COMMITTED a newer row version must not be an error. A portal cannot restart for one, so it rechecks such
    // rows one by one. If its plan does not allow that, it locks all rows before the first is sent, unless that would run
    // a volatile function for them.
    let (rechecks, prefetch) = match consumer {
        Consumer::Portal { first } if planned.locks && first < usize::MAX && isolation == Isolation::ReadCommitted => {
            if executor::rechecks_all(&planned.plan) {
                (true, first)
            } else if planned.plan.nodes().any(Node::is_volatile) {
                (false, first)
            } else {
                (false, usize::MAX)
            }
        }
        Consumer::Portal { first } if planned.locks || planned.calls_volatile_routine => (false, first),
        Consumer::Routine if planned.writes => (false, usize::MAX),
        _ => (false, 0),
    };
    let on_newer = match OnNewer::after(cx.session.transaction().retries.restarts, isolation) {
        _ if rechecks => OnNewer::Recheck,
        // The function may rule out a restart. Rows must then be rechecked, which a scan that locks them cannot do.
        OnNewer::Restart
            if planned.writes && planned.calls_volatile_routine && isolation == Isolation::ReadCommitted =>
        {
            OnNewer::LockTheRest
        }
        on_newer => on_newer,
    };
    let opening = Opening { on_newer, is_demanded: matches!(consumer, Consumer::Portal { .. } | Consumer::Routine) };
    let open_in = |scope| {
        let ctx = host::executor_context(cx, snapshot, Some(&planned));
        Operators::open(&planned, opening, cx.add_transition_tables(scope), ctx)
    };
    let may_keep = cx.transition_tables.is_none() && !matches!(consumer, Consumer::Profiling(_));
    let compiled = if may_keep { compiled.or_else(|| compile(cx, snapshot, &planned)) } else { None };
    let mut operators = match (consumer, compiled) {
        (Consumer::Profiling(profile), _) => open_in(Scope::profiled(profile))?,
        (_, Some(compiled)) => {
            let mut operators = match compiled.take_operators(&snapshot.catalog, opening) {
                Some(mut kept) => {
                    cx.fast_paths().count(FastPath::CompiledStatement);
                    host::resume(&mut kept.ctx, cx, snapshot);
                    kept
                }
                None => open_in(Scope::default())?,
            };
            operators.keep_for(compiled);
            operators
        }
        (_, None) => open_in(Scope::default())?,
    };
    operators.ctx.params = slots;
    if !planned.catalog_columns.is_empty() {
        return Box::pin(update_catalog(cx, planned, operators)).await;
    }
    let mut execution = Execution::of_plan(planned, operators);
    if prefetch > 0 {
        Box::pin(cx.guard(execution.prefetch(prefetch))).await?;
    }
    Ok(execution)
}

/// Runs an UPDATE of a system catalog to its end.
async fn update_catalog(cx: &StatementContext, planned: Arc<Planned>, operators: Operators) -> SqlResult<Execution> {
    if cx.is_read_only {
        return Err(not_volatile("UPDATE"));
    }
    if cx.session.is_restricted() {
        return Err(SqlError::permission_denied("cannot change the schema within security-restricted operation"));
    }
    let query = Execution::of_plan(planned.clone(), operators);
    let count = cx.session.dispatch.update_catalog(cx, &planned.catalog_columns, query).await?;
    Ok(Execution::of_finished(planned, count, Vec::new()))
}

/// Counts a run of the plan, and compiles it if it has run often enough.
fn compile(cx: &StatementContext, snapshot: &StatementSnapshot, planned: &Arc<Planned>) -> Option<Arc<Compiled>> {
    let paths = cx.fast_paths();
    if !paths.allow(FastPath::CompiledStatement, planned.count_run()) || !paths.is_enabled(FastPath::PlanCache) {
        return None;
    }
    cx.session.compiled.compile(cx.session.conditions(&snapshot.catalog), &snapshot.catalog, planned)
}

/// The context in which an admitted plan runs.
pub fn executor_context(cx: &StatementContext, snapshot: &StatementSnapshot, invocation: Invocation) -> Context {
    let ctx = host::executor_context(cx, snapshot, Some(&invocation.planned));
    Context { params: invocation.slots, ..ctx }
}

fn not_volatile(what: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not allowed in a non-volatile function"))
}

/// Makes the session's statements and cursors available to `pg_prepared_statements` and `pg_cursors`.
fn publish_session(cx: &StatementContext) {
    let (prepared, cursors) = (cx.session.statements.rows(), cx.session.portals.cursor_rows());
    cx.state().lists(|lists| (lists.prepared, lists.cursors) = (prepared, cursors));
}
