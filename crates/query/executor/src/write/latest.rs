//! Reads for constraint checks, which see the latest committed state and all of the transaction's own writes at every
//! isolation level (protocol rules 20 and 21).

use bytes::Bytes;
use keyspace::{Key, Span};
use sqlstate::SqlResult;
use txn::{LockMode, LockSpec, LockWait, ScanSpec};
use types::Row;

use crate::Context;
use crate::row_format::{TableFormat, decode_row};

/// Locks a key whether it exists or not, so that concurrent writers of one unique key wait for each other.
pub(super) const CLAIM: LockSpec = LockSpec { absent_too: true, ..row_lock(LockMode::Update) };

/// Like [`CLAIM`], but it lets foreign key checks lock a key that exists.
pub(super) const WEAK_CLAIM: LockSpec = LockSpec { absent_too: true, ..row_lock(LockMode::NoKeyUpdate) };

/// Locks a row if it exists, and waits for it if necessary.
pub(super) const fn row_lock(mode: LockMode) -> LockSpec {
    LockSpec { mode, wait: LockWait::Block { timeout: None }, absent_too: false }
}

pub(super) async fn get(ctx: &Context, keys: &[Key], lock: Option<LockSpec>) -> SqlResult<Vec<Option<Bytes>>> {
    Ok(ctx.txn().get_latest(ctx.snapshot().with_own_writes(), keys, lock).await?)
}

/// The rows with these primary keys that still exist, each with its key.
pub(super) async fn rows(
    ctx: &Context,
    format: &TableFormat,
    keys: &[Key],
    lock: Option<LockSpec>,
) -> SqlResult<Vec<(Key, Row)>> {
    ctx.yield_if_due().await?;
    // A key written before a TRUNCATE or a rewrite has another prefix, and names no row any more.
    let keys: Vec<Key> = keys.iter().filter(|key| key.starts_with(format.primary().prefix())).cloned().collect();
    let values = get(ctx, &keys, lock).await?;
    let layout = format.row_layout()?;
    let found = keys.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?)));
    found.map(|(key, value)| decode_row(layout, &key, &value).map(|row| (key, row))).collect()
}

pub(super) fn scan_spec(ctx: &Context, span: Span) -> ScanSpec {
    ScanSpec { untracked: true, ..ScanSpec::new(ctx.snapshot().with_own_writes(), span) }
}
