//! COPY FROM: checks the target, plans the INSERT, and runs the load.

use std::sync::Arc;

use catalog::{Catalog, RelationKind, Table, TableUse, TriggerDescriptor, TriggerEvent, TriggerTiming};
use copy::{Load, Options, ParseScope, copied_columns, insert};
use executor::PlanRef;
use gateway::Effect;
use monitor::proto::Progress;
use session_functions::EvalScope;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{CopySource, CopyStatement};
use types::{EvalContext, Oid};

use super::channel::Peer;
use crate::commands::maintenance::require_rows;
use crate::statement::{Prepared, Request, StatementContext, runner, snapshot, transaction};

/// Returns the number of rows.
pub async fn run(
    cx: &StatementContext,
    copy: &CopyStatement,
    options: Options,
    within: &Prepared,
    peer: Peer<'_, '_>,
) -> SqlResult<u64> {
    let CopySource::Table { name, columns } = &copy.source else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "COPY FROM needs a table"));
    };
    let mut snapshot = snapshot::begin_statement(cx).await?;
    peer.authorize(cx, &snapshot.catalog, true)?;
    let (table, columns, invocation) = loop {
        let table = cx.find_table(&snapshot.catalog, name)?;
        check_target(cx, &snapshot.catalog, &table)?;
        let columns = copied_columns(&table, columns)?;
        let declared: Vec<Oid> = columns.iter().map(|column| column.ty.oid).collect();
        let prepared = Arc::new(
            Prepared::new(within.source.clone(), insert(name, &columns, copy.filter.as_ref()), declared)
                .with_varying_parameters(),
        );
        let invocation = runner::admit(cx, Request::new(&prepared, &[]), &mut snapshot).await?;
        // The table may have been altered while the statement waited for its lock.
        if cx.find_table(&snapshot.catalog, name)? == table {
            break (table, columns, invocation);
        }
    };
    transaction::materialize_portals(cx).await?;
    let (catalog, format, width) = (&snapshot.catalog, options.format, columns.len());
    let load = Load::new(catalog, &cx.search_path(catalog), &table, columns, &copy.options, options)?;
    let plan = PlanRef::within(invocation.planned.clone(), |planned| &planned.plan);
    let planned = invocation.planned.clone();
    let ctx = runner::executor_context(cx, &snapshot, invocation);
    let work = async {
        // The client does not send its data again, so the statements of triggers must restart by themselves.
        if matches!(peer, Peer::Client(_)) {
            // The referenced tables are locked while a change of one can still restart the COPY.
            for (table, how) in planned.tables.iter().filter(|(_, how)| *how == TableUse::Lock) {
                ctx.lock_table(table, *how).await?;
            }
            cx.state().note_effect(Effect::Irreversible);
        }
        let mut source = peer.source(cx, format, width).await?;
        let session = Loading { cx, table: table.oid };
        load.run(&ctx, plan, &mut source, &session).await
    };
    cx.guard(work).await
}

fn check_target(cx: &StatementContext, catalog: &Catalog, table: &Table) -> SqlResult<()> {
    let takes_inserts = |trigger: &TriggerDescriptor| {
        trigger.timing == TriggerTiming::InsteadOf && trigger.events.contains(&TriggerEvent::Insert)
    };
    if !table.triggers.iter().any(takes_inserts) {
        require_rows(table, "copy to").map_err(|error| match table.kind {
            RelationKind::View { .. } => {
                error.with_hint("To enable copying to a view, provide an INSTEAD OF INSERT trigger.")
            }
            _ => error,
        })?;
    }
    if cx.principal(catalog).is_subject_to_policies(table) {
        let error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY FROM not supported with row-level security");
        return Err(error.with_hint("Use INSERT statements instead."));
    }
    transaction::require_read_write(cx, "COPY FROM")
}

struct Loading<'a> {
    cx: &'a StatementContext,
    table: Oid,
}

struct Parsing(EvalScope);

impl copy::Session for Loading<'_> {
    fn parse_scope(&self) -> Box<dyn ParseScope> {
        Box::new(Parsing(self.cx.eval_scope()))
    }

    fn notifier(&self) -> Box<dyn Fn(Notice) + Send + Sync> {
        let state = self.cx.session().state.clone();
        Box::new(move |notice| state.notice(notice))
    }

    fn show_progress(&self, copy::Progress { bytes, rows, rows_excluded }: copy::Progress) {
        let (command, table) = ("COPY FROM".to_owned(), self.table.0);
        let progress = Progress { command, table, bytes, rows, rows_excluded, ..Progress::default() };
        self.cx.state().progress(|shown| *shown = Some(progress));
    }
}

impl ParseScope for Parsing {
    fn eval(&self) -> EvalContext<'_> {
        self.0.eval()
    }
}
