//! COPY TO STDOUT.

use std::sync::Arc;

use catalog::{Catalog, RelationKind};
use copy::{Options, Piece, Writer, copied_columns, select};
use monitor::proto::Progress;
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CopySource, CopyStatement, Name, ObjectName, QueryBody, Statement};

use super::channel::Peer;
use crate::commands::maintenance::require_rows;
use crate::statement::execution::Consumer;
use crate::statement::{Prepared, Request, StatementContext, history, runner, snapshot};

/// The bytes that are buffered before they are sent.
const PIECE_BYTES: usize = 64 << 10;

/// Returns the number of rows.
pub async fn run(
    cx: &StatementContext,
    copy: &CopyStatement,
    options: &Options,
    within: &Prepared,
    peer: Peer<'_, '_>,
) -> SqlResult<u64> {
    let prepare = |statement| Arc::new(within.part(statement));
    let mut progress = Progress { command: "COPY TO".to_owned(), ..Progress::default() };
    let (prepared, mut snapshot) = match &copy.source {
        CopySource::Statement(statement) => {
            if let Statement::Query(query) = &**statement
                && matches!(&query.body, QueryBody::Select(select) if select.into.is_some())
            {
                return Err(SqlError::not_supported("COPY (SELECT INTO)"));
            }
            let prepared = prepare((**statement).clone());
            let snapshot = history::begin_prepared(cx, &prepared).await?;
            (prepared, snapshot)
        }
        CopySource::Table { name, columns } => {
            let snapshot = snapshot::begin_statement(cx).await?;
            progress.table = cx.find_table(&snapshot.catalog, name)?.oid.0;
            (prepare(table_query(cx, &snapshot.catalog, name, columns)?), snapshot)
        }
    };
    peer.authorize(cx, &snapshot.catalog, false)?;
    let invocation = runner::admit(cx, Request::new(&prepared, &[]), &mut snapshot).await?;
    let Some(fields) = invocation.planned.fields().map(<[Field]>::to_vec) else {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY query must have a RETURNING clause"));
    };
    let mut writer = Writer::new(options, &fields)?;
    // No row can be taken back, so a statement that may restart must have finished before the first is sent.
    let may_restart = invocation.planned.locks || invocation.planned.calls_volatile_routine;
    let consumer = if may_restart { Consumer::Portal { first: usize::MAX } } else { Consumer::Draining };
    let ctids = &cx.session().ctids;
    let _export = (!may_restart && !invocation.planned.writes).then(|| ctids.export());
    let mut execution = runner::open(cx, &snapshot, invocation, consumer).await?;
    let (mut scope, mut styles) = (cx.eval_scope(), execution.take_styles());
    let work = async {
        let mut out = peer.sink(cx, options.format, fields.len()).await?;
        let mut piece = Piece::with_capacity(PIECE_BYTES);
        writer.begin(&mut piece)?;
        loop {
            cx.state().progress(|shown| *shown = Some(progress.clone()));
            let Some(rows) = execution.next_batch(executor::BATCH_ROWS).await? else { break };
            scope.refresh();
            let mut next = 0;
            while next < rows.len() {
                let (count, eval) = styles.take(rows.len() - next, scope.eval());
                for position in next..next + count {
                    writer.put(&mut piece, rows.row(position), &eval)?;
                    if piece.data.len() >= PIECE_BYTES {
                        progress.bytes += piece.data.len() as u64;
                        out.send(&piece.data, &piece.ends).await?;
                        piece.clear();
                    }
                }
                next += count;
            }
            progress.rows += rows.len() as u64;
        }
        writer.end(&mut piece);
        out.send(&piece.data, &piece.ends).await?;
        out.finish_sending().map(|()| progress.rows)
    };
    cx.guard(work).await
}

/// The query of `COPY name (columns) TO`.
fn table_query(cx: &StatementContext, catalog: &Catalog, name: &ObjectName, columns: &[Name]) -> SqlResult<Statement> {
    let table = cx.find_table(catalog, name)?;
    let refused = |kind: &str| {
        SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot copy from {kind} \"{}\"", table.name))
            .with_hint("Try the COPY (SELECT ...) TO variant.")
    };
    match table.kind {
        RelationKind::View { .. } => return Err(refused("view")),
        RelationKind::Partitioned(_) => return Err(refused("partitioned table")),
        RelationKind::Virtual | RelationKind::MaterializedView { .. } => {}
        _ => require_rows(&table, "copy from")?,
    }
    let layout = catalog::builtin::layout_in(cx.state().active().server_version, &table);
    let columns: Vec<Name> = copied_columns(layout, columns)?.into_iter().map(|column| column.name).collect();
    Ok(Statement::Query(Box::new(select(name, &columns, true))))
}
