//! Waits for prepared transactions where no lock queue does so.

use std::time::Duration;

use keyspace::TxnId;
use sqlstate::SqlResult;
use txn::PreparedTxn;

use super::{StatementContext, locks};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for as long as `lock_timeout` allows.
pub(super) async fn until_decided(cx: &StatementContext, row: &PreparedTxn) -> SqlResult<()> {
    let ended = async {
        while cx.server().config.txn.find_prepared(&row.name).await?.is_some_and(|found| found.txn == row.txn) {
            cx.env().sleep(POLL_INTERVAL).await;
        }
        SqlResult::Ok(())
    };
    locks::within_lock_timeout(cx, ended).await
}

/// Returns at once if the transaction is not prepared.
pub(super) async fn if_prepared(cx: &StatementContext, txn: TxnId) -> SqlResult<()> {
    let prepared = cx.guard(cx.server().config.txn.list_prepared()).await?;
    let Some(row) = prepared.into_iter().find(|row| row.txn == txn.0) else { return Ok(()) };
    until_decided(cx, &row).await
}
