//! Runs the text of the console's SQL editor, as one Query message in a session of its own.

mod script;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use console::Denial;
use env::BoxFuture;
use gateway::Server;
use planner::plan::Field;
use serde_json::{Value, json};
use sql::session::{CopyFormat, Mark, Notice, Output, ResultRows, Session, Startup, TransactionStatus};
use sql::{SqlError, SqlResult};
use tokio::sync::oneshot;
use types::{Datum, EvalContext, TypeCategory};

use self::script::{End, Progress, Script};
use crate::Node;

/// The editor shows this many rows of a result. It uses further rows only for an export.
const ROWS_SHOWN: usize = 1_000;
/// Once the shown rows of all results have this size, further ones are counted, but not kept. The other rows have a
/// budget of the same size, so that a long result does not displace the results after it.
const BYTES_MAX: usize = 8 << 20;
/// Longer values and messages are truncated. No limit of the statement covers the response, and JSON can be six times
/// as long.
const VALUE_BYTES_MAX: usize = 1 << 20;
const MESSAGE_BYTES_MAX: usize = 4 << 10;
const STATEMENT_BYTES_MAX: usize = 200;
/// Further notices and results are only counted.
const ITEMS_MAX: usize = 1_000;

/// The session runs in a task of its own, so that it ends in order when the browser disconnects.
pub async fn run(node: &Node, startup: Startup, text: String) -> Result<Value, Denial> {
    let gateway = node.gateway().ok_or_else(|| Denial::Unavailable(node.ready().err().unwrap_or_default()))?;
    if node.has_lost_quorum() {
        return Err(Denial::Unavailable("statements cannot run without a quorum".into()));
    }
    let (mut sender, receiver) = oneshot::channel();
    let (env, server) = (node.env().clone(), gateway.server);
    node.env().spawn("console statement", async move {
        let (start, mut results) = (env.now(), Results::default());
        let running: BoxFuture<'_, _> = Box::pin(execute(&server, startup, &text, &mut results, &mut sender));
        let error = running.await.err();
        let script = Script::of(&text, &results.progress(error.as_ref()));
        let response = json!({
            "omitted_items": results.item_count - results.items.len(),
            "items": results.into_items(&script),
            "stretches": script.stretches(),
            "failed_statement": script.failed.map(|range| cut(&text[range], STATEMENT_BYTES_MAX)),
            "error": error.map(|error| report("ERROR", &error)),
            "elapsed_ms": env.now().since(start).as_secs_f64() * 1000.0,
        });
        let _browser_has_gone = sender.send(response);
    });
    receiver.await.map_err(|_| Denial::Unavailable("the session has failed".into()))
}

async fn execute(
    server: &Arc<Server>,
    startup: Startup,
    text: &str,
    results: &mut Results,
    browser: &mut oneshot::Sender<Value>,
) -> SqlResult<()> {
    if text.contains('\0') {
        let message = "invalid byte sequence for encoding \"UTF8\": 0x00";
        return Err(SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, message));
    }
    if let Some(limit) = startup.max_connections {
        server.gate.check_session_limit(&startup.user, server.session_count(), limit)?;
    }
    let mut session = Session::connect(server, startup).await?;
    let (id, key) = (session.id(), session.cancel_key());
    let outcome = match browser.is_closed() {
        true => Ok(()),
        false => {
            let mut running = pin!(session.simple(text, results));
            tokio::select! {
                biased;
                outcome = &mut running => outcome,
                () = browser.closed() => {
                    server.cancel_query(id, key).await;
                    running.await
                }
            }
        }
    };
    results.is_transaction_open = session.status() == TransactionStatus::InTransaction;
    if results.is_transaction_open {
        let message = "the transaction was rolled back, because the text ends without COMMIT";
        results.notice(&Notice::warning(sqlstate::WARNING, message))?;
    }
    session.close().await;
    outcome
}

fn report(severity: &str, error: &SqlError) -> Value {
    json!({
        "severity": severity,
        "sqlstate": error.state(),
        "message": cut(&error.0.message, MESSAGE_BYTES_MAX),
        "detail": error.0.detail.as_deref().map(|text| cut(text, MESSAGE_BYTES_MAX)),
        "hint": error.0.hint.as_deref().map(|text| cut(text, MESSAGE_BYTES_MAX)),
        "position": error.0.position,
    })
}

fn cut(text: &str, bytes_max: usize) -> String {
    let end = text.floor_char_boundary(bytes_max);
    format!("{}{}", &text[..end], if end < text.len() { "…" } else { "" })
}

/// The results and notices, in their order.
#[derive(Default)]
struct Results {
    items: Vec<Value>,
    /// It includes the items that were not kept.
    item_count: usize,
    /// For each statement that has completed, the position of its result among the items.
    completed: Vec<usize>,
    /// The number of results that the last rewind has removed, until another statement completes.
    withdrawn: usize,
    is_transaction_open: bool,
    /// The columns of the running statement, if it returns rows.
    columns: Option<Vec<Value>>,
    rows: Vec<Vec<Option<String>>>,
    row_count: usize,
    has_cut_values: bool,
    shown_bytes: usize,
    export_bytes: usize,
}

impl Results {
    fn push(&mut self, item: Value) {
        if self.items.len() < ITEMS_MAX {
            self.items.push(item);
        }
        self.item_count += 1;
    }

    fn progress(&self, error: Option<&SqlError>) -> Progress {
        let end = match error {
            Some(error) if error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN => End::UnknownCommit,
            Some(_) => End::Error,
            None if self.is_transaction_open => End::OpenTransaction,
            None => End::Success,
        };
        Progress { completed: self.completed.len(), withdrawn: self.withdrawn, end }
    }

    /// Each result gets the line and the fate of its statement.
    fn into_items(mut self, script: &Script) -> Vec<Value> {
        for (position, (line, fate)) in self.completed.iter().zip(&script.statements) {
            if let Some(result) = self.items.get_mut(*position) {
                (result["line"], result["fate"]) = (json!(line), json!(fate));
            }
        }
        self.items
    }
}

fn no_copy<T>() -> SqlResult<T> {
    Err(SqlError::not_supported("COPY in the console").with_hint("Use \\copy in `cairn sql` or psql."))
}

impl Output for Results {
    fn fields(&mut self, fields: &[Field]) -> SqlResult<()> {
        let column = |field: &Field| {
            let is = |category| field.ty.category() == category;
            json!({ "name": field.name, "is_number": is(TypeCategory::Numeric), "is_boolean": is(TypeCategory::Boolean) })
        };
        self.columns = Some(fields.iter().map(column).collect());
        Ok(())
    }

    fn rows(&mut self, fields: &[Field], rows: &mut ResultRows<'_>, ctx: &EvalContext<'_>) -> SqlResult<()> {
        self.row_count += rows.len();
        let bytes_max = VALUE_BYTES_MAX.min(BYTES_MAX / fields.len().max(1));
        for row in rows {
            let used = if self.rows.len() < ROWS_SHOWN { &mut self.shown_bytes } else { &mut self.export_bytes };
            if *used >= BYTES_MAX {
                break;
            }
            let text = |(field, value): (&Field, &Datum)| -> SqlResult<Option<String>> {
                let text = (!value.is_null()).then(|| value.text_form(field.ty, ctx)).transpose()?;
                self.has_cut_values |= text.as_ref().is_some_and(|text| text.len() > bytes_max);
                Ok(text.map(|text| cut(&text, bytes_max)))
            };
            let row: Vec<Option<String>> = fields.iter().zip(row).map(text).collect::<SqlResult<_>>()?;
            let size = |text: &Option<String>| size_of_val(text) + text.as_ref().map_or(0, String::len);
            *used += size_of_val(&row) + row.iter().map(size).sum::<usize>();
            self.rows.push(row);
        }
        Ok(())
    }

    fn complete(&mut self, tag: &str) -> SqlResult<()> {
        let (columns, rows) = (self.columns.take(), std::mem::take(&mut self.rows));
        let row_count = std::mem::take(&mut self.row_count);
        let has_cut_values = std::mem::take(&mut self.has_cut_values);
        self.completed.push(self.item_count);
        self.withdrawn = 0;
        self.push(json!({
            "tag": tag,
            "columns": columns,
            "rows": rows,
            "row_count": row_count,
            "has_cut_values": has_cut_values,
        }));
        Ok(())
    }

    fn notice(&mut self, notice: &Notice) -> SqlResult<()> {
        self.push(report(notice.severity, &notice.error));
        Ok(())
    }

    /// Marks are taken between statements, and nothing is sent before the end.
    fn mark(&self) -> Mark {
        Mark { sent: 0, waiting: self.item_count }
    }

    fn rewind(&mut self, mark: Mark) -> bool {
        self.items.truncate(mark.waiting);
        self.item_count = mark.waiting;
        let kept = self.completed.partition_point(|position| *position < mark.waiting);
        self.withdrawn = self.completed.drain(kept..).len();
        (self.columns, self.rows, self.row_count, self.has_cut_values) = (None, Vec::new(), 0, false);
        true
    }

    fn empty_query(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn suspended(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn parameter(&mut self, _: &str, _: &str) -> SqlResult<()> {
        Ok(())
    }

    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async { Ok(()) })
    }

    fn copy_in(&mut self, _: CopyFormat, _: usize) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async { no_copy() })
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        Box::pin(async { no_copy() })
    }

    fn copy_out(&mut self, _: CopyFormat, _: usize) -> SqlResult<()> {
        no_copy()
    }

    fn copy_out_data<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async { no_copy() })
    }

    fn copy_out_done(&mut self) -> SqlResult<()> {
        no_copy()
    }
}
