//! Has a [speculative](super::speculation) transaction validated and committed (protocol.md, rules 71 and 73).

use bytes::Bytes;
use catalog::TableUse;
use env::FastPath;
use peers::proto::{ForwardedStatement, UsedTable};
use prost::Message;
use sqlstate::SqlResult;

use super::block::{Block, Open};
use super::{StatementContext, forward};

/// Precedes the commit of a speculative transaction. Returns true if that has ended, and false if it is an ordinary one now.
pub(super) async fn validate(cx: &StatementContext) -> SqlResult<bool> {
    let Some(open) = cx.session.open() else { return Ok(false) };
    let needs_this_node =
        |block: &Block| !block.notifications.is_empty() || !block.audit.is_empty() || !block.after_commit.is_empty();
    let fenced = std::mem::take(&mut cx.session.transaction().speculation.fenced);
    cx.state().cancel.check()?;
    let paths = cx.fast_paths();
    let are_current =
        |storages| paths.is_enabled(FastPath::GlobalRead) && fenced.are_current(&storages, &cx.server().locks.tables);
    let has_ended = !cx.session.block_is(needs_this_node)
        && (open.txn.finish_if_current(are_current)
            // Like a commit, the request cannot be cancelled.
            || paths.is_enabled(FastPath::Speculation)
                && open.txn.commit_at_proxy(|speculation| encode(cx, &open, speculation)).await?);
    if !has_ended {
        cx.guard(open.txn.stop_speculating()).await?;
    }
    cx.state().sequences(|sequences| sequences.predictions.confirm());
    cx.session.transaction().speculation.has_unvalidated_output = false;
    Ok(has_ended)
}

fn encode(cx: &StatementContext, open: &Open, speculation: Bytes) -> Bytes {
    let used = |(table, how): (catalog::Table, TableUse)| UsedTable {
        oid: table.oid.0,
        is_written: how >= TableUse::Write,
        has_locked_rows: how == TableUse::Lock,
    };
    let statement = ForwardedStatement {
        session: forward::session_image(cx),
        catalog: open.txn.timestamp().catalog.0,
        started_at: cx.started_at,
        speculation: Some(speculation.into()),
        tables: open.used.uses().into_iter().map(used).collect(),
        ..ForwardedStatement::default()
    };
    statement.encode_to_vec().into()
}
