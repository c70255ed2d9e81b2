//! Statements that have no plan: transaction control, settings, cursors, COPY, EXPLAIN, maintenance, and the driver of DDL.

mod alter_system;
mod branch;
mod branch_oids;
mod branch_privileges;
mod call;
mod catalog_update;
mod cluster;
mod constraints;
mod copy;
mod create_as_execute;
mod cursor;
mod discard;
mod event_triggers;
mod explain;
mod extension;
mod fields;
mod incremental_view;
mod job;
mod lock_table;
mod maintenance;
mod named_arguments;
mod online_index;
mod online_rewrite;
mod placement_warning;
mod prepare;
mod resource_group;
mod schema_change;
mod schema_locks;
mod snapshot_import;
mod subscription;
mod tenants;
mod transaction_control;
mod variable;
pub(crate) mod vector_merge;

use std::sync::Arc;

use env::BoxFuture;
use executor::RoutineResult;
use executor::write::TriggerCall;
use planner::bind::CatalogColumn;
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use statement_cache::{Prepared, planned_part};
use syntax::ast::{DatabaseChange, Ddl, JobStatement, ObjectKind, Statement, Utility};
use types::{Datum, Row, SqlType};

pub use self::event_triggers::fire_login_triggers;
pub use self::incremental_view::recompute_view;
pub use self::online_rewrite::abandon_rewrite;
use crate::routines;
use crate::statement::{
    Command, Dispatch, Execution, ResultWriter, RoutineCall, StatementContext, audit, describe, newer_relations,
    transaction, two_phase,
};

/// Implements the statement runner's calls to commands and routines.
pub struct Dispatcher;

impl Dispatch for Dispatcher {
    fn run_command<'a>(
        &self,
        cx: &'a StatementContext,
        command: Command<'a>,
        client: Option<&'a mut ResultWriter<'_>>,
    ) -> BoxFuture<'a, SqlResult<Execution>> {
        Box::pin(async move {
            newer_relations::include_for_command(cx, command.prepared).await?;
            match &command.prepared.statement {
                Some(Statement::Utility(utility)) => run_utility(cx, utility, command, client).await,
                Some(Statement::Explain(statement)) => Box::pin(explain::run(cx, statement, command)).await,
                Some(Statement::Ddl(ddl)) => Box::pin(run_ddl(cx, ddl, command)).await,
                Some(Statement::NotSupported { what }) => Err(SqlError::not_supported(what)),
                _ => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the statement is not a command")),
            }
        })
    }

    fn update_catalog<'a>(
        &self,
        cx: &'a StatementContext,
        columns: &'a [CatalogColumn],
        query: Execution,
    ) -> BoxFuture<'a, SqlResult<usize>> {
        Box::pin(catalog_update::run(cx, columns, query))
    }

    fn end_temporary_tables<'a>(&self, cx: &'a StatementContext) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(
            async move { schema_change::run(cx, schema_change::Change::EndTransaction, None, None).await.map(drop) },
        )
    }

    fn call<'a>(&self, cx: &'a StatementContext, call: RoutineCall<'a>) -> BoxFuture<'a, SqlResult<Datum>> {
        Box::pin(routines::call(cx, call.routine, call.args, call.arg_types, call.ty))
    }

    fn call_set<'a>(&self, cx: &'a StatementContext, call: RoutineCall<'a>) -> BoxFuture<'a, SqlResult<RoutineResult>> {
        Box::pin(routines::call_set(cx, call.routine, call.args, call.arg_types, call.ty))
    }

    fn call_trigger<'a>(
        &self,
        cx: &'a StatementContext,
        call: &'a TriggerCall<'a>,
    ) -> BoxFuture<'a, SqlResult<Option<Row>>> {
        Box::pin(routines::call_trigger(cx, call))
    }
}

async fn run_ddl(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<Execution> {
    if let Some(name) = ddl::needs_own_transaction(statement) {
        transaction::forbid_block(cx, name)?;
    }
    if let Ddl::Drop(drop) = statement
        && drop.kind == ObjectKind::Database
    {
        for name in &drop.names {
            two_phase::check_database_is_unused(cx, &name.name.text).await?;
        }
    }
    if let Ddl::AlterDatabase { name, change: DatabaseChange::ResetFromParent } = statement {
        two_phase::check_database_is_unused(cx, name.as_str()).await?;
    }
    if let Ddl::RefreshMaterializedView { name, with_data: true, .. } = statement
        && Box::pin(incremental_view::catch_up(cx, name)).await?
    {
        return Ok(Execution::done(ddl::command_tag(statement)));
    }
    let tag = match statement {
        Ddl::CreateIndex(create) if create.concurrently => online_index::create(cx, statement, command).await?,
        Ddl::Reindex(reindex) if reindex.concurrently => online_index::rebuild(cx, statement, command).await?,
        Ddl::Drop(drop) if drop.concurrently => online_index::remove(cx, statement, command).await?,
        Ddl::AlterTable(alter) if alter.concurrently => online_rewrite::run(cx, statement, command).await?,
        Ddl::CreateExtension { .. } | Ddl::UpdateExtension { .. } => {
            Box::pin(extension::run(cx, statement, command)).await?
        }
        Ddl::CreateTableAsExecute(create) => create_as_execute::run(cx, create, command).await?,
        _ if subscription::handles(statement) => Box::pin(subscription::run(cx, statement, command)).await?,
        _ => schema_change::run(cx, schema_change::Change::Statement(statement), Some(command), None).await?.tag,
    };
    Ok(Execution::done(tag))
}

/// The frequent statements come first, and the others are boxed to keep the future of BEGIN and COMMIT small.
async fn run_utility(
    cx: &StatementContext,
    utility: &Utility,
    command: Command<'_>,
    client: Option<&mut ResultWriter<'_>>,
) -> SqlResult<Execution> {
    if let Some(tag) = transaction_control::run(cx, utility).await? {
        return Ok(Execution::done(tag));
    }
    if changes_session(utility) {
        cx.state().note_transactional_change();
    }
    let done = Box::pin(async move {
        match utility {
            Utility::SetTransactionSnapshot(id) => snapshot_import::run(cx, id).await,
            Utility::SetConstraints { names, deferred } => constraints::set(cx, names, *deferred).await,
            Utility::Set(variable) => variable::set(cx, variable).await,
            Utility::Reset(name) => variable::reset(cx, name.as_deref()).await,
            Utility::Show(name) => variable::show(cx, name.as_deref()).await,
            Utility::AlterSystem(variable) => alter_system::run(cx, variable).await,
            Utility::Prepare { name, types, statement } => {
                prepare::prepare(cx, name.as_str(), types, statement, command.prepared).await
            }
            Utility::Execute { name, args } => prepare::execute(cx, name.as_str(), args, command).await,
            Utility::Deallocate(name) => prepare::deallocate(cx, name.as_ref()),
            Utility::DeclareCursor(declare) => cursor::declare(cx, declare, command).await,
            Utility::Fetch(fetch) => cursor::fetch(cx, fetch).await,
            Utility::CloseCursor(name) => cursor::close(cx, name.as_ref()),
            Utility::Discard(what) => discard::run(cx, *what).await,
            Utility::Copy(statement) => copy::run(cx, statement, command.prepared, client).await,
            Utility::Call(statement) => call::call(cx, statement, command).await,
            Utility::Do { language, body } => call::run_do(cx, language.as_ref(), body, &command.prepared.source).await,
            Utility::Job(statement) => job::run(cx, statement, command).await,
            Utility::LockTable { tables, mode, nowait } => lock_table::run(cx, tables, *mode, *nowait).await,
            _ => maintenance::run(cx, utility).await.map(Execution::done),
        }
    })
    .await?;
    if operates_cluster(utility) {
        audit::now(cx, audit::Event::Admin, &done.shape().tag(0), command.prepared.text());
    }
    Ok(done)
}

/// Whether the statement changes the session's state in a way that a rollback undoes.
fn changes_session(utility: &Utility) -> bool {
    matches!(
        utility,
        Utility::Set(_)
            | Utility::Reset(_)
            | Utility::SetConstraints { .. }
            | Utility::Listen(_)
            | Utility::Unlisten(_)
            | Utility::Notify { .. }
    )
}

fn operates_cluster(utility: &Utility) -> bool {
    match utility {
        Utility::Call(call) => cluster::is_procedure(call),
        // A client sends thousands of these for one backup.
        Utility::Job(JobStatement::BackupProtocol { .. }) => false,
        Utility::Job(_) | Utility::MoveLeader { .. } | Utility::AlterSystem(_) => true,
        _ => false,
    }
}

/// The result columns of a command, for Describe.
pub fn result_fields<'a>(
    cx: &'a StatementContext,
    prepared: &'a Prepared,
) -> BoxFuture<'a, SqlResult<Option<Vec<Field>>>> {
    Box::pin(async move {
        if let Some(Statement::Explain(statement)) = &prepared.statement {
            return Ok(Some(vec![explain::plan_field(statement)]));
        }
        let session = cx.session();
        Ok(match prepared.utility() {
            Some(Utility::Show(name)) => Some(variable::fields(cx, name.as_deref())?),
            Some(Utility::Fetch(fetch)) if !fetch.is_move => {
                session.portals.with(fetch.cursor.as_str(), |portal| portal.fields().map(<[Field]>::to_vec)).flatten()
            }
            Some(Utility::Execute { name, .. }) => {
                let described = session.statements.get(name.as_str()).ok().and_then(|statement| statement.described);
                described.and_then(|planned| planned.fields().map(<[Field]>::to_vec))
            }
            Some(Utility::Job(statement)) => job::fields(statement),
            Some(Utility::Call(statement)) => call::describe(cx, statement, prepared).await?.1,
            _ => None,
        })
    })
}

/// The parameter types of a command that has parameters, for Parse.
pub async fn parameter_types(cx: &StatementContext, prepared: &Prepared) -> SqlResult<Option<Arc<[SqlType]>>> {
    let statement = match (&prepared.statement, prepared.parameter) {
        (Some(Statement::Explain(explain)), Some(_)) => &explain.statement,
        (Some(statement), Some(_)) if !prepared.is_planned() => statement,
        _ => return Ok(None),
    };
    if let Some(Utility::Call(statement)) = prepared.utility() {
        return Ok(Some(call::describe(cx, statement, prepared).await?.0.into()));
    }
    if let Some(Utility::Job(_)) = prepared.utility() {
        return Ok(Some([SqlType::BYTEA].into()));
    }
    let Some(inner) = planned_part(statement) else { return Ok(None) };
    let planned = describe::describe(cx, &Arc::new(prepared.part(inner)), false).await?;
    Ok(planned.map(|planned| planned.params.as_slice().into()))
}
