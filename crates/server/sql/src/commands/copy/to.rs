//! COPY TO STDOUT.

use std::sync::Arc;

use types::{Datum, EvalContext};

use super::channel::Peer;
use super::columns::{copied_columns, query};
use super::options::Options;
use super::{binary, csv, text};
use crate::commands::maintenance::require_rows;
use crate::monitor::proto::Progress;
use crate::statement::execution::Consumer;
use crate::statement::runner;
use crate::statement::{Prepared, Request, StatementContext, history, snapshot};
use catalog::Catalog;
use catalog::RelationKind;
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::CopyFormat;
use syntax::ast::{
    CopyHeader, CopySource, CopyStatement, Distinctness, Expr, ExprKind, Name, ObjectName, Query, QueryBody, Select,
    Statement, TableRef, Target,
};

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
    let names: Vec<String> = fields.iter().map(|field| field.name.clone()).collect();
    let force = options.force_quote.flags("FORCE_QUOTE", &names)?;
    let mut writer = Writer { options, fields: &fields, force, form: Vec::new() };
    // No row can be taken back, so a statement that may restart must have finished before the first is sent.
    let may_restart = invocation.planned.locks || invocation.planned.calls_volatile_routine;
    let consumer = if may_restart { Consumer::Portal { first: usize::MAX } } else { Consumer::Draining };
    let mut execution = runner::open(cx, &snapshot, invocation, consumer).await?;
    let (mut scope, mut styles) = (cx.eval_scope(), execution.take_styles());
    let work = async {
        let mut out = peer.sink(cx, options.format, fields.len()).await?;
        let mut piece = Piece { data: Vec::with_capacity(PIECE_BYTES), ends: Vec::new() };
        writer.begin(&mut piece)?;
        loop {
            cx.state().progress(|shown| *shown = Some(progress.clone()));
            let Some(rows) = execution.next(executor::BATCH_ROWS).await? else { break };
            scope.refresh();
            let eval = scope.eval();
            for row in rows.iter() {
                writer.put(&mut piece.data, row, &styles.take(1, eval).1)?;
                piece.end_message();
                progress.rows += 1;
                if piece.data.len() >= PIECE_BYTES {
                    progress.bytes += piece.data.len() as u64;
                    out.send(&piece.data, &piece.ends).await?;
                    piece.clear();
                }
            }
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
    let columns: Vec<Name> = copied_columns(&table, columns)?.into_iter().map(|column| column.name).collect();
    Ok(Statement::Query(Box::new(select(name, &columns, true))))
}

/// `SELECT columns FROM [ONLY] name`
pub(crate) fn select(name: &ObjectName, columns: &[Name], only: bool) -> Query {
    let target =
        |column: &Name| Target { expr: Expr::new(ExprKind::Column(vec![column.clone()]), column.at), alias: None };
    let select = Select {
        distinct: Distinctness::All,
        targets: columns.iter().map(target).collect(),
        from: vec![TableRef::Relation { name: name.clone(), only, alias: None, sampled: None }],
        ..Select::default()
    };
    query(QueryBody::Select(Box::new(select)))
}

/// Messages for the client, one for each row.
struct Piece {
    data: Vec<u8>,
    /// Where each of them ends.
    ends: Vec<usize>,
}

impl Piece {
    fn end_message(&mut self) {
        self.ends.push(self.data.len());
    }

    fn clear(&mut self) {
        self.data.clear();
        self.ends.clear();
    }
}

struct Writer<'a> {
    options: &'a Options,
    fields: &'a [Field],
    /// For CSV, whether each column is always quoted (FORCE_QUOTE).
    force: Vec<bool>,
    /// A value's text before it is escaped.
    form: Vec<u8>,
}

impl Writer<'_> {
    fn begin(&self, piece: &mut Piece) -> SqlResult<()> {
        let out = &mut piece.data;
        if self.options.format == CopyFormat::Binary {
            // As in PostgreSQL, the header shares the first row's message.
            binary::put_header(out);
        } else if self.options.header != CopyHeader::No {
            for (at, field) in self.fields.iter().enumerate() {
                if at > 0 {
                    out.push(self.options.delimiter);
                }
                match self.options.format {
                    CopyFormat::Csv => {
                        csv::put(out, field.name.as_bytes(), self.options, false, self.fields.len() == 1);
                    }
                    _ => text::put(out, field.name.as_bytes(), self.options.delimiter),
                }
            }
            out.push(b'\n');
            self.options.converter.encode(out, 0)?;
            piece.end_message();
        }
        Ok(())
    }

    fn put(&mut self, out: &mut Vec<u8>, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        match self.options.format {
            CopyFormat::Binary => self.put_binary(out, row, eval),
            _ => {
                let start = out.len();
                self.put_line(out, row, eval)?;
                Ok(self.options.converter.encode(out, start)?)
            }
        }
    }

    fn put_line(&mut self, out: &mut Vec<u8>, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        let form = &mut self.form;
        for (at, (field, value)) in self.fields.iter().zip(row).enumerate() {
            if at > 0 {
                out.push(self.options.delimiter);
            }
            if value.is_null() {
                out.extend_from_slice(&self.options.null);
                continue;
            }
            interrupt::reserve_encoded(out.len() + value.shallow_bytes())?;
            interrupt::checkpoint();
            let form = if let Datum::Text(text) = value {
                text.as_bytes()
            } else {
                form.clear();
                value.to_text_bytes(field.ty, eval, form)?;
                &form[..]
            };
            match self.options.format {
                CopyFormat::Csv => csv::put(out, form, self.options, self.force[at], self.fields.len() == 1),
                _ => text::put(out, form, self.options.delimiter),
            }
        }
        out.push(b'\n');
        Ok(())
    }

    fn put_binary(&self, out: &mut Vec<u8>, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        out.extend_from_slice(&binary::column_count(self.fields.len())?.to_be_bytes());
        for (field, value) in self.fields.iter().zip(row) {
            interrupt::reserve_encoded(out.len() + value.shallow_bytes())?;
            if value.is_null() {
                out.extend_from_slice(&(-1_i32).to_be_bytes());
                continue;
            }
            let at = out.len();
            out.extend_from_slice(&[0; 4]);
            value.to_binary(field.ty, eval, out)?;
            let length = (out.len() - at - 4) as i32;
            out[at..at + 4].copy_from_slice(&length.to_be_bytes());
        }
        Ok(())
    }

    fn end(&self, piece: &mut Piece) {
        if self.options.format == CopyFormat::Binary {
            binary::put_trailer(&mut piece.data);
            piece.end_message();
        }
    }
}
