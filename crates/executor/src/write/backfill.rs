//! Entries for rows that exist, in an index that is built while others write to the table (protocol.md, rule 36).

use keyspace::{IndexId, Key, Span, index_span};
use txn::{LockMode, LockSpec, LockWait, ScanSpec, Visible};

use super::Writer;
use crate::Context;
use crate::row_format::decode_row;
use catalog::SqlResult;
use catalog::Table;

/// A stretch of a table.
pub struct Batch {
    /// Its first row; `None` is the table's.
    pub from: Option<Key>,
    pub rows: u64,
    /// Who writes to these rows waits, instead of making the batch come to nothing.
    pub locks: bool,
}

/// Gives the rows of a batch their entries in the index. What there are already are those of who wrote to the rows since the
/// index is there. Gives where the next batch begins; `None`: nothing is left.
pub async fn backfill(ctx: &Context, table: &Table, index: IndexId, batch: &Batch) -> SqlResult<Option<Key>> {
    let writer = Writer::new(table, ctx)?;
    let layout = writer.format.row_layout()?;
    let all = index_span(table.storage().expect("an index is built on a table"), IndexId::PRIMARY);
    let lock = LockSpec { mode: LockMode::Share, wait: LockWait::Block { timeout: None }, absent_too: false };
    let mut scan = ctx.txn().scan(ScanSpec {
        span: Span::new(batch.from.clone().unwrap_or(all.start), all.end),
        reverse: false,
        rows_max: batch.rows,
        program: None,
        lock: batch.locks.then_some(lock),
        visible: Visible::Everything,
        untracked: false,
    });
    let (mut seen, mut last) = (0, None);
    loop {
        let page = scan.next_page().await?;
        if page.is_empty() {
            break;
        }
        ctx.breathe().await?;
        let rows = page.iter().map(|entry| decode_row(&layout, &entry.key, &entry.value));
        let rows = rows.collect::<SqlResult<Vec<_>>>()?;
        writer.add_to_index(ctx, index, &rows).await?;
        seen += page.len() as u64;
        last = page.into_iter().next_back().map(|entry| entry.key);
    }
    Ok(last.filter(|_| seen >= batch.rows).map(|key| key.successor()))
}
