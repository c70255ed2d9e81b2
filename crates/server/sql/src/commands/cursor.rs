//! DECLARE, FETCH, MOVE and CLOSE.

use sqlstate::{SqlError, SqlResult};
use syntax::ast::{DeclareCursor, Fetch, Name};

use crate::statement::cursor;
use crate::statement::cursor::state::CursorOptions;
use crate::statement::{Command, Execution, Request, StatementContext, transaction};

pub async fn declare(cx: &StatementContext, declare: &DeclareCursor, command: Command<'_>) -> SqlResult<Execution> {
    if !declare.hold {
        transaction::require_block(cx, "DECLARE CURSOR")?;
    }
    check_locking(declare)?;
    let prepared = command.prepared.query((*declare.query).clone());
    let options = CursorOptions { hold: declare.hold, scroll: declare.scroll, binary: declare.binary };
    cursor::open(cx, declare.name.as_str(), Request::new(&prepared, command.params), options).await?;
    Ok(Execution::done("DECLARE CURSOR"))
}

/// Row locks end with the transaction, and a row that is fetched again may not be the one that was locked.
fn check_locking(declare: &DeclareCursor) -> SqlResult<()> {
    let Some(locking) = declare.query.locking.first() else { return Ok(()) };
    let (cursor, which) = match (declare.hold, declare.scroll) {
        (true, _) => ("CURSOR WITH HOLD", "Holdable"),
        (false, Some(true)) => ("SCROLL CURSOR", "Scrollable"),
        _ => return Ok(()),
    };
    let error = SqlError::not_supported(format!("DECLARE {cursor} ... {}", locking.strength.sql()));
    Err(error.with_detail(format!("{which} cursors must be READ ONLY.")))
}

pub async fn fetch(cx: &StatementContext, fetch: &Fetch) -> SqlResult<Execution> {
    if fetch.is_move {
        let count = cursor::skip(cx, fetch.cursor.as_str(), fetch.direction).await?;
        return Ok(Execution::done(format!("MOVE {count}")));
    }
    let (fields, rows) = cursor::fetch(cx, fetch.cursor.as_str(), fetch.direction).await?;
    Ok(Execution::with_rows("FETCH", fields, rows))
}

pub fn close(cx: &StatementContext, name: Option<&Name>) -> SqlResult<Execution> {
    let Some(name) = name else {
        cursor::close_all(cx)?;
        return Ok(Execution::done("CLOSE CURSOR ALL"));
    };
    cursor::close(cx, name.as_str()).map(|()| Execution::done("CLOSE CURSOR"))
}
